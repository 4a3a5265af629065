"""Undeclared results and drift in the evidence of a state."""

from datetime import timedelta

from nyl.engine.promotion.requirements import Requirements, missing_evidence
from nyl.project.resources import EvidenceLevel
from tests.engine.promotion.histories import History, hour, unit
from tests.engine.rules.tables import table


@table(
    "history, missing",
    {
        "an undeclared failure": (History().deploy("v1").attest("fail", "other"), ""),
        "drift after the soak time": (History().deploy("v1").verify("clean", "clean", "drifted"), ""),
        "drift that lasts": (History().deploy("v1").verify("drifted"), "drift was recorded at 1970-01-01T02:00:00Z"),
        "drift that a release keeps": (
            History().deploy("v1").verify("drifted").deploy("v2", web=unit(version="v1"), api=unit("api")),
            "drift was recorded at 1970-01-01T02:00:00Z",
        ),
        "drift that was cleared": (
            History().deploy("v1").verify("drifted", "clean"),
            "the soak time of 3h ends at 1970-01-01T06:00:00Z",
        ),
    },
)
def test_a_state_needs_its_soak_time_without_drift(history, missing):
    state = history.states.current
    clauses = missing_evidence(state, Requirements(EvidenceLevel.PUBLISHED, timedelta(hours=3)), hour(5), state.drifts)
    assert "".join(clauses).partition(",")[0] == missing
