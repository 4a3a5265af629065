"""Worlds for the tests of the Action's decisions."""

from tests.cli.conftest import world

__all__ = ["world"]
