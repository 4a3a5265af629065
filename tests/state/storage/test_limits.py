"""Whatever nyl writes to the state, it can read back."""

from functools import reduce
from typing import Any

import pytest

from nyl.core.yaml import io as yamlio
from nyl.core.yaml.limits import DEPTH_LIMIT, exceeded_limit
from nyl.core.yaml.scalars import STORED_DEPTH_LIMIT
from tests.state.worlds import World


def nested(levels: int) -> Any:
    return reduce(lambda value, _: {"a": value}, range(levels), 0)


def test_writer_accepts_only_what_the_reader_accepts() -> None:
    deepest = nested(STORED_DEPTH_LIMIT - 1)
    assert yamlio.load_stored(yamlio.dump(deepest).encode(), "file") == deepest
    with pytest.raises(ValueError, match="nested"):
        yamlio.dump([deepest])


def test_spec_limits_match_those_of_a_file() -> None:
    assert exceeded_limit(nested(DEPTH_LIMIT)) is None
    assert exceeded_limit(nested(DEPTH_LIMIT + 1)) == "is nested more than 200 levels deep"
    assert exceeded_limit([[0] * 340_000] * 3) == "has more than 1,000,000 YAML nodes"


@pytest.mark.slow
def test_state_beyond_the_limits_of_a_file_opens(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(yamlio, "NODE_LIMIT", 10)
    outputs = {"deep": nested(300), "long": [0] * 1000, "digits": -(10**4000)}
    world.initialised().reconcile("database", **outputs)
    receipt = world.runner("bob").store.read().observed["database"].receipt
    assert receipt
    assert receipt.outputs == outputs
