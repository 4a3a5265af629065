"""Read the dependencies of Terragrunt units from the project's commits."""
