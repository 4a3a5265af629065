# terraform_data simulates a cloud resource, so the example needs no cloud account.
terraform {
  backend "local" {}
}

variable "cidr" {
  type = string
}

resource "terraform_data" "network" {
  input            = var.cidr
  triggers_replace = var.cidr
}

output "id" {
  value = "net-${terraform_data.network.id}"
}
