# Terragrunt units with shared modules, lock files and a dependency. The commits are from rust-lang/simpleinfra.
singles:
- name: switch-firewall-mode
  commit: '7fad21f4'
  edit: [[modules/cdn/main.tf, observe, enforce]]
  gains: {terraform_data.firewall: enforce}
- name: migrate-resource-type
  commit: 'e8b4c474'
  edit:
  - [live/*/monitoring/.terraform.lock.hcl, 1.0.0, 1.1.0]
  - [modules/monitoring/main.tf, 1.0.0, 1.1.0]
  - [modules/monitoring/main.tf, random_pet, random_uuid]
  destroys: [random_pet.integration]
  gains: {random_uuid.integration: result}
- name: bump-provider-and-constraint
  commit: '78285278'
  edit:
  - [live/*/monitoring/.terraform.lock.hcl, 1.0.0, 2.0.0]
  - [modules/monitoring/main.tf, 1.0.0, 2.0.0]
  - [modules/monitoring/main.tf, '>= 1.5', '>= 1.6']
- name: remove-user
  commit: '428014f1'
  edit: [[live/prod/access/terragrunt.hcl, 'support = "read"', '']]
  destroys: ['terraform_data.user["support"]']
- name: bump-provider
  commit: '5658cb56'
  edit: [[live/*/monitoring/.terraform.lock.hcl, 1.0.0, 2.0.0], [modules/monitoring/main.tf, 1.0.0, 2.0.0]]
- name: extend-shared-module
  commit: '5cca7569'
  edit: [[modules/cdn/main.tf, '["compress"]', '["compress", local.error_page]']]
  write: {modules/cdn/locals.tf: 'locals { error_page = "try-later" }'}
  gains: {terraform_data.cdn: try-later}

pairs:
- - name: remove-administrator
    edit: [[live/*/access/terragrunt.hcl, 'release = "admin"', '']]
    destroys: ['terraform_data.user["release"]']
    loses: {terraform_data.cdn: release}
  - name: remove-other-user
    edit: [[live/*/access/terragrunt.hcl, 'support = "read"', '']]
    destroys: ['terraform_data.user["support"]']

files:
  root.hcl: |
    terraform_binary = "tofu"
    terraform { source = "${get_repo_root()}/modules/${basename(path_relative_to_include())}" }
    remote_state {
      backend  = "local"
      generate = { path = "backend.tf", if_exists = "overwrite" }
      config   = { path = "$CLOUD/${trimprefix(path_relative_to_include(), "live/")}.tfstate" }
    }
  units/access.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: access}
    spec: {source: {path: 'live/$ENVIRONMENT/access'}, terragrunt: true, env: {optional: $TOOL_VARIABLES}}
  live/$EACH/access/terragrunt.hcl: |
    include "root" { path = find_in_parent_folders("root.hcl") }
    inputs = {
      users = {
        release = "admin"
        on_call = "admin"
        support = "read"
      }
    }
  modules/access/main.tf: |
    variable "users" { type = map(string) }
    resource "terraform_data" "user" {
      for_each = var.users
      input    = each.value
    }
    output "admins" { value = { for name, user in terraform_data.user : name => user.id if user.input == "admin" } }
  units/cdn.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: cdn}
    spec: {source: {path: 'live/$ENVIRONMENT/cdn'}, terragrunt: true, env: {optional: $TOOL_VARIABLES}}
  live/$EACH/cdn/terragrunt.hcl: |
    include "root" { path = find_in_parent_folders("root.hcl") }
    dependency "access" { config_path = "../access" }
    inputs = { admins = dependency.access.outputs.admins }
  modules/cdn/main.tf: |
    variable "admins" { type = map(string) }
    resource "terraform_data" "firewall" { input = "observe" }
    resource "terraform_data" "cdn" { input = { admins = var.admins, rules = ["compress"] } }
  units/monitoring.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: monitoring}
    spec: {source: {path: 'live/$ENVIRONMENT/monitoring'}, terragrunt: true, env: {optional: $TOOL_VARIABLES}}
  live/$EACH/monitoring/terragrunt.hcl: |
    include "root" { path = find_in_parent_folders("root.hcl") }
  live/$EACH/monitoring/.terraform.lock.hcl: ''
  modules/monitoring/main.tf: |
    terraform {
      required_version = ">= 1.5"
      required_providers {
        random = { source = "hashicorp/random", version = "1.0.0" }
      }
    }
    resource "random_pet" "integration" {}
    resource "terraform_data" "role" { input = random_pet.integration.id }
