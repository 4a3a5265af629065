"""Derive dependencies between units from the facts that their drivers read in the source."""
