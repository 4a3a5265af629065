"""`nyl attest` records external results for exactly the deployed version."""

import pytest

from tests.support.faults.crashes import die_in, open_gate, start_until, waits
from tests.support.process.forks import KILLED, Faults
from tests.support.process.warm import run_warm
from tests.support.worlds.world import World

ATTESTATIONS = [{"name": "smoke"}, {"name": "review", "from": "external"}]
PASS = ("attest", "-e", "dev", "--result", "pass")
QA = ("--name", "qa")
REVIEW = ("--unit", "web", "--name", "review")


@pytest.fixture
def deployed(world: World) -> World:
    world.environment(attestations=["qa", "load"]).unit("web", attestations=ATTESTATIONS).initialise().reconcile()
    return world.forget()


def refusal(world: World, *arguments: str, exits: int = 2) -> str:
    return str(world.report(*PASS, *arguments, exits=exits).json["diagnostics"][0]["code"])


def test_a_result_is_one_observed_commit_and_a_repeat_is_none(deployed):
    desired, observed, head = deployed.state("desired"), deployed.state(), deployed.git("rev-parse", "--short", "HEAD")
    deployed.nyl(*PASS, *REVIEW, "--reason", "a: b\n# c", "--approved-by", "qa-team", "--expect-revision", head)
    assert deployed.report(*PASS, *REVIEW, "--expect-revision", "HEAD").json["details"]["outcome"] == "unchanged"
    assert (deployed.state("desired"), deployed.git("rev-parse", f"{deployed.state()}^")) == (desired, observed)
    stored = deployed.stored("observed/units/web/attestations.yaml")["results"]["review"]
    assert (stored["result"], stored["source"], stored["reason"]) == ("pass", "qa-team", "a: b\n# c")
    assert "web/review=pass" in deployed.nyl("get", "states", "-e", "dev").stdout
    assert "web/review=pass" in deployed.nyl("history", "-e", "dev", "--unit", "web").stdout
    deployed.nyl("state", "check", "-e", "dev")


def test_undeclared_names_and_stale_subjects_are_rejected(deployed):
    before = deployed.state_refs()
    assert refusal(deployed, "--name", "review", exits=1) == "NYL-ATTESTATION-UNDECLARED"
    assert refusal(deployed, "--unit", "web", "--name", "smoke", exits=1) == "NYL-ATTESTATION-UNDECLARED"
    assert refusal(deployed, "--unit", "wbe", *QA, exits=1) == "NYL-UNIT-UNKNOWN"
    assert refusal(deployed, "--unit", "", *QA, exits=1) in ("NYL-UNIT-UNKNOWN", "NYL-USAGE")
    broken = deployed.unit("web", script="exit 1", attestations=ATTESTATIONS).commit()
    assert refusal(deployed, *QA, "--expect-revision", broken) == "NYL-ATTESTATION-STALE"
    assert deployed.state_refs() == before
    deployed.reconcile(exits=3)
    assert refusal(deployed, *QA) == refusal(deployed, *REVIEW) == "NYL-ATTESTATION-STALE"


@pytest.mark.parametrize("point", ["after push of lease", "before push of conclusion"])
def test_a_crash_before_the_push_records_nothing(deployed, point):
    before = deployed.state()
    die_in(deployed, point, *PASS, *QA)
    assert deployed.state() == before
    assert refusal(deployed, "--name", "undeclared") == "NYL-LEASE-BROKEN"
    deployed.nyl("recover", "-e", "dev")
    assert deployed.report(*PASS, *QA).json["details"]["outcome"] == "recorded"


def test_a_crash_after_the_push_leaves_the_result_and_no_lease(deployed):
    faults = Faults(die_at="after push of conclusion #1")
    run_warm((*PASS, *QA), cwd=deployed.project, environ=deployed.environ, exits=[KILLED], timeout=60, faults=faults)
    assert deployed.report(*PASS, *QA).json["details"]["outcome"] == "unchanged"


def test_concurrent_attesters_keep_both_results(deployed):
    clones = {name: deployed.clone(name, "--depth=1") for name in ("qa", "load")}
    for process in [deployed.start(*PASS, "--name", name, "--wait-lease", "1m", cwd=clones[name]) for name in clones]:
        process.communicate(timeout=90)
    assert deployed.stored("observed/attestations.yaml")["results"].keys() == clones.keys()


def test_a_result_is_not_recorded_for_a_version_deployed_while_waiting(deployed):
    tested = deployed.git("rev-parse", "HEAD")
    deployed.unit("web", script=waits(deployed)).commit()
    run = start_until(deployed, ["web"])
    assert refusal(deployed, *QA) == "NYL-LEASE-HELD"
    waiting = deployed.start(*PASS, *QA, "--expect-revision", tested, "--wait-lease", "1m")
    open_gate(deployed)
    run.communicate(timeout=60)
    assert "NYL-ATTESTATION-STALE" in waiting.communicate(timeout=90)[1]
