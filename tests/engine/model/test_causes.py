"""The table of causes is complete, and can be read with a name from a JSON document."""

import pytest

from nyl.engine.model.causes import CAUSES, CauseTraits, cause_traits
from nyl.engine.model.stops import Cause


def test_every_cause_has_a_row():
    assert set(CAUSES) == set(Cause)


def test_a_name_from_a_document_finds_its_row():
    assert cause_traits("unseen") is CAUSES[Cause.UNSEEN]


@pytest.mark.parametrize("cause", [None, "from-a-later-release"])
def test_a_missing_or_unknown_cause_has_no_traits(cause):
    assert cause_traits(cause) == CauseTraits()
