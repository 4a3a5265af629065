"""Derive the commands of the `nyl-operate` workflow."""
