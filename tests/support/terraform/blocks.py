"""Texts of Terraform and Terragrunt blocks."""

ENCRYPTED = """
variable "passphrase" {}
variable "states" {}
terraform {
  backend "local" { workspace_dir = var.states }
  encryption {
    key_provider "pbkdf2" "key" {
      passphrase = var.passphrase
      iterations = 200000
    }
    method "aes_gcm" "aes" { keys = key_provider.pbkdf2.key }
    state { method = method.aes_gcm.aes }
    plan { method = method.aes_gcm.aes }
  }
}
"""
HTTP = 'terraform {\n  backend "http" {}\n}\n'
ENCRYPTION = """
key_provider "pbkdf2" "key" {
  passphrase = "a passphrase for tests"
  iterations = 200000
}
method "aes_gcm" "aes" { keys = key_provider.pbkdf2.key }
state { method = method.aes_gcm.aes }
plan { method = method.aes_gcm.aes }
"""
ONLY_PLANS = 'mock_outputs_allowed_terraform_commands = ["plan"]'
USES_ID = "inputs = { size = dependency.net.outputs.id }"


def output(expression: str) -> str:
    return f'output "o" {{\n  value = {expression}\n}}\n'


def terraform(kind: str, *lines: str) -> str:
    return f'terraform {{\n{kind} "x" {{\n' + "\n".join(lines) + "\n}\n}\n"


def dependency(*lines: str) -> str:
    mocks = 'mock_outputs = { id = "mock", tags = { new = "mock" } }'
    return "\n".join(['dependency "net" {', 'config_path = "../net"', mocks, *lines, "}\n"])
