"""Read Terragrunt configurations without running Terragrunt."""
