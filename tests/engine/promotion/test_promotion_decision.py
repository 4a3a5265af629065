"""Qualification, selectors and the order of the decision table, on in-memory states."""

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from nyl.core.clock import Instant
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.engine.promotion.decision import decide
from nyl.engine.promotion.requirements import Requirements, missing_evidence
from nyl.engine.promotion.search import PromoteRequest, Search
from nyl.engine.promotion.values import select_values
from nyl.project.resources import UNITS, EvidenceLevel, PromotionPath, ValueSelector
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.documents import Settled
from nyl.state.model.promotions import IgnoredAttestation

ATTESTED, PUBLISHED, HOUR = EvidenceLevel.ATTESTED, EvidenceLevel.PUBLISHED, timedelta(hours=1)
PATH = PromotionPath("path", "dev", "staging", ATTESTED, None, {}, Location("path.yaml"))
IGNORED = (IgnoredAttestation("web", "smoke", "flaky"),)
START, NOW = Instant(0), Instant(0) + 3 * HOUR


def state(result: str, position: int = 0, until: Instant = NOW, ended_at: Instant | None = None) -> Any:
    """A state that settled at 00:00 and was attested at 01:00. Positions 0 and 1 share a source commit."""
    results = {"smoke": Attestation(AttestationResult(result), START + HOUR, "")} if result in ("pass", "fail") else {}
    receipt = SimpleNamespace(outputs={"db": {"port": None}, "key": "x"}, artifacts={"image": ""}, execution_key="")
    desired = SimpleNamespace(
        unit=SimpleNamespace(api_version=UNITS, kind="Command"),
        spec={"outputs": {"key": {"sensitive": True}}},
        resolved_spec={"values": {"tags": [7]}},
    )
    return SimpleNamespace(
        settled=Settled(f"c{position // 2}", "", START),
        desired_commit=f"d{position}",
        position=position,
        declared={} if result == "undeclared" else {"web": ("smoke",)},
        unit_attestations={},
        results={"web": results},
        ended_at=ended_at,
        soaked_until=lambda _now: ended_at or until,
        desired={"web": desired}.get,
        observed={"web": SimpleNamespace(receipt=receipt, unit=SimpleNamespace(uid="uid"))}.get,
        artifact=lambda _unit, _name: {"reference": "app@1"},
    )


class History(list[Any]):
    @property
    def current(self):
        return self[0]

    def named(self, commit):
        return next((entry for entry in self if entry.desired_commit == commit), None)


@pytest.mark.parametrize(
    ("subject", "requirements", "missing"),
    [
        (state("pending"), Requirements(PUBLISHED), ""),
        (state("fail"), Requirements(PUBLISHED), "web/smoke failed"),
        (state("fail"), Requirements(ATTESTED, None, IGNORED), ""),
        (state("pending"), Requirements(ATTESTED, None, IGNORED), "web/smoke is pending"),
        (state("pass"), Requirements(ATTESTED, 2 * HOUR), ""),
        (state("pass"), Requirements(PUBLISHED, 3 * HOUR), ""),
        (state("pass"), Requirements(ATTESTED, 3 * HOUR), "ends at 1970-01-01T04:00:00Z"),
        (state("pass", ended_at=START + 2 * HOUR), Requirements(ATTESTED, HOUR), ""),
        (state("pass", ended_at=START + 2 * HOUR), Requirements(ATTESTED, 2 * HOUR), "deployment ended"),
        (state("pass", until=START + 2 * HOUR), Requirements(ATTESTED, 2 * HOUR), "unimported run"),
    ],
)
def test_qualification(subject, requirements, missing):
    assert [missing in clause for clause in missing_evidence(subject, requirements, NOW)] == [True] * bool(missing)


@pytest.mark.parametrize(
    ("history", "options", "expected"),
    [
        ("fail pass pass", {}, "d1"),
        ("fail* pass", {"expect_sequence": 1}, "unchanged"),
        ("pass pass fail! pass", {"revision": "c1"}, "unchanged"),
        ("pass pass*", {"revision": "c0", "expect_sequence": 6}, "d0"),
        ("pass+", {}, "d0"),
        ("pass* fail", {"state_revision": "d1", "expect_sequence": 2}, "NYL-PROMOTE-STALE"),
        ("pass* fail", {"state_revision": "d1"}, "NYL-PROMOTE-ROLLBACK"),
        ("pass* fail", {"state_revision": "d1", "reason": "r"}, "NYL-PROMOTE-NO-EVIDENCE"),
        ("pass* pass fail pass", {"revision": "c1", "reason": "r"}, "d3 rollback"),
        ("pass pass!", {"reason": "r"}, "NYL-PROMOTE-ROLLBACK"),
        ("pass pass!", {"state_revision": "d0"}, "NYL-PROMOTE-ROLLBACK"),
        ("pass pass!", {"state_revision": "d0", "reason": "r"}, "d0"),
        ("fail pass* pass", {}, "NYL-PROMOTE-NO-EVIDENCE"),
        ("pass", {"revision": "unknown"}, "NYL-PROMOTE-NO-EVIDENCE"),
        ("fail pending", {"waives_evidence": True}, "d1"),
        ("undeclared", {}, "NYL-PROMOTE-NO-EVIDENCE"),
        pytest.param("fail " * 99 + "pass", {}, "d99", id="last-searched"),
        pytest.param("fail " * 100 + "pass", {}, "NYL-PROMOTE-NO-EVIDENCE", id="too-old"),
        pytest.param("fail " * 100 + "pass", {"revision": "c50"}, "d100", id="any-age"),
    ],
)
def test_the_first_applicable_row_decides(history, options, expected):
    """Newest first. The record's state is marked `*`, or `!` for a rollback, or `+` if it had other values."""
    states: Any = History()
    records: Any = {"other": SimpleNamespace(sequence=5)}
    for position, word in enumerate(history.split()):
        states.append(state(word.rstrip("*!+"), position))
        if not word.isalpha():
            values = {"old": SimpleNamespace(value=1)} if "+" in word else {}
            rollback = {"rollback": "!" in word, "undoes_deployment": "!" in word, "withdraws": False}
            records["path"] = SimpleNamespace(sequence=1, state=states[-1], values=values, **rollback)
    try:
        promotion = decide(Search(PATH, PromoteRequest("path", **options), states, records, NOW, records.keys()))
        outcome = promotion.state.desired_commit + " rollback" * promotion.rollback if promotion else "unchanged"
    except NylError as error:
        outcome = error.diagnostic.code.value
    assert outcome == expected


def test_selectors_read_outputs_artifacts_and_inputs():
    selectors = {
        "port": ValueSelector("web", output="db", pointer="/port"),
        "image": ValueSelector("web", artifact="image", pointer="/reference"),
        "tag": ValueSelector("web", input="/values/tags", pointer="/0"),
    }
    values = select_values(replace(PATH, values=selectors), state("pass"), {})
    assert {name: promoted.value for name, promoted in values.items()} == {"port": None, "image": "app@1", "tag": 7}


@pytest.mark.parametrize(
    ("selector", "problem"),
    [
        (ValueSelector("web", output="key"), "is sensitive"),
        (ValueSelector("web", output="other"), "no output other"),
        (ValueSelector("web", artifact="other"), "no artifact other"),
        (ValueSelector("other", output="db"), "no unit other"),
    ],
)
def test_a_selector_without_a_public_value_is_invalid(selector, problem):
    with pytest.raises(NylError, match=f"NYL-PROMOTION-INVALID.*{problem}"):
        select_values(replace(PATH, values={"value": selector}), state("pass"), {})
