"""Identifiers: time-ordered ids of runs and incarnations, and random nonces."""

import os
lazy import uuid


def new_id() -> str:
    """Return a UUIDv7, so that run and incarnation IDs sort by creation time."""
    return str(uuid.uuid7())


def new_nonce() -> str:
    """Return 32 random hexadecimal digits, which make each lease commit unique."""
    return os.urandom(16).hex()
