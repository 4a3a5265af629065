"""Propose units and environments for Terraform root modules that the project does not declare yet."""
