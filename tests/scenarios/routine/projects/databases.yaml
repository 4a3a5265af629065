# OpenTofu roots with a variable file per environment. The commits are from alphagov/govuk-infrastructure.
singles:
- name: add-database
  commit: '04d7e55a'
  edit: [[data/prod.tfvars, 'databases = {', "databases = {\n  reviews = { size = 10 }"]]
  gains: {'terraform_data.database["reviews"]': reviews, terraform_data.connections: reviews.db}
- name: unset-optional-attribute
  commit: '1ea22f74'
  edit: [[data/*.tfvars, ', snapshot = "first-import"', '']]
  loses: {'terraform_data.database["users"]': first-import}
- name: bump-test-service
  commit: '6efb338c'
  edit: [[.github/actions/search/action.yml, 'search:1.0', 'search:1.1']]
- name: rewrite-number
  commit: 'dec8e325'
  edit: [[data/main.tf, weight = 1, weight = 1.0]]
- name: unpin-workflow
  commit: 'abe684b8'
  edit: [[.github/workflows/lint.yml, '@v1', '@main']]
- name: remove-replica
  commit: 'd9b7454f'
  edit: [[data/prod.tfvars, ', replica = true', '']]
  destroys: ['terraform_data.replica["orders"]']
  loses: {terraform_data.connections: orders.replica}

pairs:
- - name: upgrade-engine
    commit: '3f76b523'
    edit: [[data/prod.tfvars, search-1, search-2]]
    gains: {terraform_data.search: search-2}
  - name: add-dns-record
    commit: 'ae499093'
    edit: [[apps/prod.tfvars, '"admin", ', '"admin", "reviews", ']]
    gains: {'terraform_data.record["reviews"]': reviews}

files:
  units/data.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: data}
    spec:
      source: {path: data}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/data.tfstate'}
      env: {optional: $TOOL_VARIABLES}
      varFiles: ['data/$ENVIRONMENT.tfvars']
  data/$EACH.tfvars: |
    engine = "search-1"
    databases = {
      orders = { size = 50, replica = true }
      users  = { size = 20, snapshot = "first-import" }
    }
  data/main.tf: |
    variable "engine" {}
    variable "databases" {
      type = map(object({ size = number, replica = optional(bool, false), snapshot = optional(string) }))
    }
    resource "terraform_data" "search" { input = { engine = var.engine, weight = 1 } }
    resource "terraform_data" "database" {
      for_each = var.databases
      input    = { host = "${each.key}.db", size = each.value.size, snapshot = each.value.snapshot }
    }
    resource "terraform_data" "replica" {
      for_each = { for name, database in var.databases : name => database if database.replica }
      input    = "${each.key}.replica"
    }
    output "hosts" { value = { for name, database in terraform_data.database : name => database.output.host } }
    output "replicas" { value = { for name, replica in terraform_data.replica : name => replica.output } }
  units/apps.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: apps}
    spec:
      source: {path: apps}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/apps.tfstate'}
      env: {optional: $TOOL_VARIABLES}
      varFiles: ['apps/$ENVIRONMENT.tfvars']
  apps/$EACH.tfvars: |
    environment = "$EACH"
    records     = ["admin", "www"]
  apps/main.tf: |
    variable "environment" {}
    variable "records" {}
    data "terraform_remote_state" "data" {
      backend = "local"
      config  = { path = "$CLOUD/${var.environment}/data.tfstate" }
    }
    resource "terraform_data" "connections" {
      input = [data.terraform_remote_state.data.outputs.hosts, data.terraform_remote_state.data.outputs.replicas]
    }
    resource "terraform_data" "record" {
      for_each = toset(var.records)
      input    = each.key
    }
  .github/actions/search/action.yml: |
    runs: {using: docker, image: 'docker://registry.example.com/search:1.0'}
  .github/workflows/lint.yml: |
    on: pull_request
    jobs: {lint: {uses: acme/checks/.github/workflows/lint.yml@v1}}
