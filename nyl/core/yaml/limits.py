"""Limit the size and nesting of YAML files, and check a value against those limits."""

from collections.abc import Mapping
from typing import Any

NODE_LIMIT = 1_000_000
"""The maximum number of nodes per file, after expanding aliases."""

DEPTH_LIMIT = 200
"""The maximum nesting of a file."""


def exceeded_limit(value: Any) -> str | None:
    """Describe the limit that a value would exceed as a YAML file, or return None."""
    layer = [value]  # the values at one nesting level
    nodes = 1
    for _ in range(DEPTH_LIMIT + 1):
        mappings = [node for node in layer if isinstance(node, Mapping)]
        sequences = [node for node in layer if isinstance(node, list | tuple)]
        if not mappings and not sequences:
            return None
        nodes += 2 * sum(map(len, mappings)) + sum(map(len, sequences))  # a key and its value are two nodes
        if nodes > NODE_LIMIT:
            return f"has more than {NODE_LIMIT:,} YAML nodes"
        layer = []
        for children in (*sequences, *(mapping.values() for mapping in mappings)):
            layer += [child for child in children if not isinstance(child, str | int | float)]
    return f"is nested more than {DEPTH_LIMIT} levels deep"
