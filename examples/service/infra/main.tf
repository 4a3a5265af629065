terraform {
  backend "local" {}
}

variable "name" { type = string }
variable "cloud" { type = string }
variable "image" { type = string }

# As in ECS, a new image replaces the task definition and updates the service.
resource "terraform_data" "task_definition" {
  input            = var.image
  triggers_replace = var.image
}

resource "terraform_data" "service" {
  input = terraform_data.task_definition.output
}

# The archive contains timestamps, so its own hash would change with every build.
locals {
  sources     = "${path.module}/../function"
  file_hashes = { for name in fileset(local.sources, "**") : name => filesha256("${local.sources}/${name}") }
  source_hash = sha256(jsonencode(local.file_hashes))
}

resource "terraform_data" "function" {
  input            = "${var.cloud}/${var.name}.zip"
  triggers_replace = local.source_hash

  provisioner "local-exec" {
    command = "cp ${path.module}/../dist/function.zip '${self.input}'"
  }
}

output "image" { value = terraform_data.service.output }
output "function" { value = terraform_data.function.output }
