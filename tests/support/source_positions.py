"""A small commit graph, and an environment's position in it after some deployments."""

from nyl.core.clock import Instant
from nyl.engine.rules.rollbacks.pauses import Move, SourcePosition, override_after

PARENTS = {"v2": "v1", "v3": "v2", "v4": "v3", "hotfix": "v1", "feature": "v4"}


class Ancestry:
    def is_older(self, commit, other):
        return other in PARENTS and (PARENTS[other] == commit or self.is_older(commit, PARENTS[other]))

    def is_merged(self, commit):
        return commit.startswith("v")

    def is_tip(self, commit):
        return commit == "v4"


def position_after(history):
    """Play steps such as `v1:source:unit`. Each run is named after its index, and follows a promotion."""
    position = SourcePosition()
    for index, step in enumerate(history.split()):
        commit, *options = step.split(":")
        flags = {"is_chosen": "source" in options, "is_pinned": "pin" in options, "is_partial": "unit" in options}
        move = Move(commit, str(index), "operator", Instant(0), promotion_sequence=index, **flags)
        position = SourcePosition(commit, override_after(position, move, Ancestry()))
    return position


def pause_after(history):
    return position_after(history).pause
