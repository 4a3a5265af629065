"""Run Terraform units through Terragrunt."""
