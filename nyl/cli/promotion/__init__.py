"""The commands that record attestations and promotions."""
