"""A fixed sample of histories. `scripts/soak histories` runs all of them."""

from operator import attrgetter

import pytest

from tests.scenarios.histories.changes import CHANGES
from tests.scenarios.histories.enumeration import (
    FAULTS,
    FOLLOW_UPS,
    History,
    claims_selection,
    pipeline_histories,
    selection,
    single_histories,
)
from tests.scenarios.histories.runner import Runner
from tests.support import tools
from tests.support.environment import IS_EXHAUSTIVE

_PIPELINES = (
    "idempotent/edit-below-test/db/none/ship+reconcile",
    "idempotent/add-producer/cache/none/ship+hotfix+revert",
    "idempotent/add-and-retain/app/none/rollback+fix",
    "idempotent/add-one-off/charge/none/ship+hotfix+fix",
    "once/replace-script/release/none/ship+rollback+fix",
    "claimed/take-over/cdn/none/ship+reconcile",
    "claimed/reuse-name/cdn/none/ship+rollback+fix",
)
_BY_NAME = {str(history): history for history in pipeline_histories()}
_TOFU_LAST = sorted(selection()[::4], key=lambda history: history.style == "tofu")
_ONE_PER_CHANGE = {history.change: history for history in _TOFU_LAST}
_SAMPLE = selection() if IS_EXHAUSTIVE else tuple(_ONE_PER_CHANGE.values())
_CLAIMS_AND_PIPELINES = (*claims_selection(), *(_BY_NAME[f"pipeline/{name}"] for name in _PIPELINES))
_LONG = [pytest.param(history, marks=pytest.mark.long) for history in _CLAIMS_AND_PIPELINES]


@pytest.fixture(scope="session")
def runner(tmp_path_factory: pytest.TempPathFactory) -> Runner:
    return Runner(tmp_path_factory.mktemp("histories"))


@pytest.mark.parametrize("history", [*_SAMPLE, *_LONG], ids=str)
def test_a_history_harms_no_resource_and_converges(runner: Runner, history: History) -> None:
    if history.style == "tofu" or history.change == "change-kind":
        tools.tofu()
    result = runner.run(history)
    assert not result.violation, f"{result}\nTo repeat it: scripts/soak histories --trace --only {history}"


@pytest.mark.parametrize("fields", [("change", "fault"), ("change", "follow_up"), ("fault", "follow_up")], ids="-".join)
def test_the_selection_contains_every_pair(fields: tuple[str, str]) -> None:
    pair = attrgetter(*fields)
    assert set(map(pair, selection())) == set(map(pair, single_histories()))


def test_every_change_fault_and_follow_up_is_selected_with_opentofu() -> None:
    histories = [history for history in selection() if history.style == "tofu"]
    assert {history.change for history in histories} == set(CHANGES)
    assert {history.fault for history in histories} == set(FAULTS)
    assert {history.follow_up for history in histories} == set(FOLLOW_UPS)


@pytest.mark.parametrize("field", ["style", "change", "fault", "follow_up"])
def test_the_sample_contains_every_value(field: str) -> None:
    value = attrgetter(field)
    assert set(map(value, _SAMPLE)) == set(map(value, selection()))


def test_the_sample_contains_every_fault_with_opentofu() -> None:
    assert {history.fault for history in _SAMPLE if history.style == "tofu"} == set(FAULTS)
