# OpenTofu roots: servers, a reader of their remote state, and two services. All cases were added for coverage.
singles:
- name: remove-server
  edit: [[fleet/main.tf, '"c",', '']]
  destroys: ['terraform_data.web["c"]']
  loses: {terraform_data.record: ip-c}
- name: shorten-allowlist
  edit: [[fleet/main.tf, ', branch = "198.51.100.0/24"', '']]
  loses: {terraform_data.firewall: 198.51.100.0}
  known_stop: an output loses a key although no resource is deleted, so its reader waits
- name: redeploy-with-plantimestamp
  edit: [[api/main.tf, 'api:1', 'api:2']]
  gains: {terraform_data.api: 'api:2'}
- name: move-into-module
  edit:
  - - worker/main.tf
    - resource "terraform_data" "queue" { input = "jobs" }
    - |
      module "queue" { source = "../modules/queue" }
      moved {
        from = terraform_data.queue
        to   = module.queue.terraform_data.this
      }
  write: {modules/queue/main.tf: 'resource "terraform_data" "this" { input = "jobs" }'}
  gains: {module.queue.terraform_data.this: jobs}

pairs:
- - name: add-server
    edit: [[fleet/main.tf, '"c",', '"c", "d",']]
    gains: {terraform_data.record: ip-d}
  - name: remove-other-server
    edit: [[fleet/main.tf, '"a",', '']]
    destroys: ['terraform_data.web["a"]']
    loses: {terraform_data.record: ip-a}
- - name: extend-allowlist
    edit: [[fleet/main.tf, ', branch =', ', vpn = "203.0.113.0/24", branch =']]
    gains: {terraform_data.firewall: 203.0.113.0}
  - name: edit-reader
    edit: [[edge/main.tf, ttl = 300, ttl = 60]]
    gains: {terraform_data.record: '"ttl": 60'}
- - name: rename-servers
    edit: [[fleet/main.tf, '"web"', '"frontend"'], [fleet/main.tf, .web, .frontend]]
    write:
      fleet/moved.tf: |
        moved {
          from = terraform_data.web
          to   = terraform_data.frontend
        }
    gains: {'terraform_data.frontend["a"]': ip-a}
  - name: resize-servers
    edit: [[fleet/main.tf, small, large]]
    gains: {'terraform_data.frontend["a"]': large}
- - name: replace-task-for-image
    edit: [[worker/main.tf, 'worker:1', 'worker:2']]
    destroys: [terraform_data.task]
    gains: {terraform_data.task: 'worker:2'}
  - name: replace-task-for-memory
    edit: [[worker/main.tf, 1GB, 2GB]]
    destroys: [terraform_data.task]
    gains: {terraform_data.task: 2GB}
    known_stop: the plan showed the replacement with the old image, so the merge does not approve it
    is_unforeseeable: true

files:
  units/fleet.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: fleet}
    spec:
      source: {path: fleet}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/fleet.tfstate'}
      env: {optional: $TOOL_VARIABLES}
  fleet/main.tf: |
    resource "terraform_data" "web" {
      for_each = toset([
        "a",
        "b",
        "c",
      ])
      input = { ip = "ip-${each.key}", size = "small" }
    }
    output "ips" { value = { for name, server in terraform_data.web : name => server.output.ip } }
    output "offices" { value = { main = "192.0.2.0/24", branch = "198.51.100.0/24" } }
  units/edge.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: edge}
    spec:
      source: {path: edge}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/edge.tfstate'}
      env: {optional: $TOOL_VARIABLES}
      variables: {environment: '$ENVIRONMENT'}
  edge/main.tf: |
    variable "environment" {}
    data "terraform_remote_state" "fleet" {
      backend = "local"
      config  = { path = "$CLOUD/${var.environment}/fleet.tfstate" }
    }
    resource "terraform_data" "record" {
      input = { ips = values(data.terraform_remote_state.fleet.outputs.ips), ttl = 300 }
    }
    resource "terraform_data" "firewall" { input = values(data.terraform_remote_state.fleet.outputs.offices) }
  units/api.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: api}
    spec:
      source: {path: api}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/api.tfstate'}
      env: {optional: $TOOL_VARIABLES}
  api/main.tf: |
    resource "terraform_data" "api" { input = { image = "api:1", redeployment = plantimestamp() } }
  units/worker.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OpenTofu
    metadata: {name: worker}
    spec:
      source: {path: worker}
      backendType: local
      backend: {path: '$CLOUD/$ENVIRONMENT/worker.tfstate'}
      env: {optional: $TOOL_VARIABLES}
  worker/main.tf: |
    resource "terraform_data" "queue" { input = "jobs" }
    resource "terraform_data" "task" {
      triggers_replace = {
        image  = "worker:1"
        cpu    = 1
        memory = "1GB"
      }
    }
    resource "terraform_data" "service" { input = terraform_data.task.id }
