"""Which rollbacks one form ends together."""

import pytest

from nyl.action.stages.shared_pauses import has_undone
from tests.support.source_positions import Ancestry, pause_after


@pytest.mark.parametrize(
    ("commit", "is_undone"), [("v1", False), ("v2", True), ("v3", True), ("v4", False), ("hotfix", False)]
)
def test_a_rollback_undoes_only_the_releases_that_it_removes(commit, is_undone):
    assert has_undone(pause_after("v3 v1:source"), commit, Ancestry()) is is_undone
