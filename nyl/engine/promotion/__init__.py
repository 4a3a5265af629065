"""Attest deployed versions and promote them between environments."""
