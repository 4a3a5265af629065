"""Names of the refs of a state."""

from nyl.project.resources import StateLocation
from nyl.state.model.refs import RunRefKind, StateRefs


def test_refs_lead_back_to_their_run() -> None:
    refs = StateRefs("dev", StateLocation(desired_ref="refs/heads/d", observed_ref="refs/heads/o"))
    assert refs.parse_run(refs.run("01a1")) == (RunRefKind.RUNS, "01a1")
    assert refs.parse_run(refs.signals("01a1")) == (RunRefKind.SIGNALS, "01a1")
    assert refs.parse_run(refs.lease) is None
    assert refs.parse_run("refs/nyl/dev2/runs/01a1") is None
    assert refs.parse_run("refs/nyl/dev/runs/01a1/x") is None
