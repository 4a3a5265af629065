"""Which version `nyl rollback --unit` restores, and when it refuses."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.rollbacks.unit_choice import PastVersion, UnitSituation, choose_version, followers
from nyl.state.model.documents import Hold, LifecycleState, Provenance
from tests.engine.builders import NOW, desired, failed, observed


def version(number, name="mailer", **fields):
    spec = {"command": [f"deploy-{number}"]}
    fields = {"source_commit": f"v{number}", "spec": spec, "resolved_spec": spec} | fields
    return desired(name, f"key-{number}", **fields)


def held(document, restores=None):
    return apply_hold(document, Hold("Ann", NOW, "Broken", restores=restores))


def reading(number, image, environment=None, **fields):
    origin = Provenance("build", "uid", "key", environment=environment)
    return version(number, resolved_spec={"image": image}, provenance={"/image": origin}, **fields)


def choose(*runs, revision=None, undone=None, condition=None):
    """Choose among `runs`, oldest first. Each is a document or a tuple of them, and the last is deployed."""
    versions = []
    for index, run in enumerate(runs):
        documents = {each.unit.name: each for each in (run if isinstance(run, tuple) else [run])}
        commit = max(each.source_commit for each in documents.values())
        is_held = any(each.hold for each in documents.values())
        versions.insert(0, PastVersion(f"state-{index}", commit, NOW, documents, is_held))
    results = {"mailer": observed("mailer", condition=condition)}
    situation = UnitSituation("prod", versions[0].documents, results, lambda: iter(versions))
    return choose_version(situation, revision, undone).commit


def refusal(*runs, **options):
    with pytest.raises(NylError) as raised:
        choose(*runs, **options)
    return f"{raised.value.diagnostic.message} {raised.value.diagnostic.fix}"


V0, V1, V2, V3 = map(version, range(4))


def test_releases_that_left_the_unit_alone_are_skipped():
    assert choose(V0, V1, V2, V2) == "v1"


def test_a_revision_selects_an_older_version():
    assert choose(V0, V1, V2, revision="v0") == "v0"


def choose_past(revision, *runs, undone=None):
    """Choose among triples of an environment's commit, a document and its origin, oldest first."""
    versions = [
        PastVersion(commit, commit, NOW, {"mailer": document}, origins=frozenset({origin}))
        for commit, document, origin in reversed(runs)
    ]
    situation = UnitSituation("prod", versions[0].documents, {}, lambda: iter(versions))
    return choose_version(situation, revision, undone).commit


@pytest.mark.parametrize("revision", [None, "v1", "later", "origin"])
def test_a_version_has_the_units_own_commit_however_it_is_selected(revision):
    assert choose_past(revision, ("v1", V1, "origin"), ("later", V1, "origin"), ("v2", V2, "v2")) == "v1"


def test_a_commit_that_introduced_one_version_and_ran_another_is_refused():
    with pytest.raises(NylError) as raised:
        choose_past("built", ("built", V0, "v0"), ("v1", V1, "built"), ("v2", V2, "v2"))
    assert all(f"--revision {each}..v2`" in raised.value.diagnostic.fix for each in ("v0", "v1"))


def test_a_commit_that_is_one_versions_own_and_anothers_origin_is_accepted_only_in_a_range():
    runs = ("v0", V0, "v0"), ("v1", V1, "v0"), ("v2", V2, "v2")
    with pytest.raises(NylError, match="could mean 2 versions"):
        choose_past("v0", *runs)
    assert choose_past("v0", *runs, undone="v2") == "v0"


def test_the_origin_of_the_present_version_restores_an_earlier_one_only_in_a_range():
    runs = ("v0", V0, "v0"), ("v1", V1, "v0"), ("v1", version(2, source_commit="v1"), "v1")
    with pytest.raises(NylError, match="the present version of mailer or an earlier one") as raised:
        choose_past("v1", *runs)
    assert "--revision v1..v1`" in raised.value.diagnostic.fix
    assert choose_past("v1", *runs, undone="v1") == "v1"


def test_a_commit_that_only_deployed_the_present_version_restores_the_earlier_one():
    assert choose_past("v1", ("v1", V1, "v0"), ("v1", version(2, source_commit="v1"), "built")) == "v1"


def test_versions_that_differ_only_in_an_output_are_one_version():
    first, second = reading(0, "db-a"), reading(1, "db-b", spec=V0.spec)
    assert choose_past("v0", ("v0", first, "v0"), ("v1", second, "v0"), ("v2", V2, "v2")) == "v0"


def test_a_revision_that_would_restore_only_an_output_leads_to_its_producer():
    assert "--unit build --revision v0`" in refusal(reading(0, "a"), reading(1, "b", spec=V0.spec), revision="v0")


def test_a_repeated_rollback_goes_no_further_back():
    assert choose(V0, V1, V2, held(V1, "state-1")) == "v1"


def test_a_bad_fix_returns_to_the_restored_version():
    assert choose(V1, V2, held(V1, "state-0"), V3) == "v1"


def test_a_broken_version_that_was_deployed_again_is_undone_again():
    assert choose(V1, V2, held(V1, "state-0"), V2) == "v1"


def test_a_range_expires_with_a_new_version():
    assert choose(V1, V2, revision="v1", undone="v2") == "v1"
    assert "expired" in refusal(V1, V2, V3, revision="v1", undone="v2")


def test_a_rerun_for_a_dependency_is_no_version():
    rerun = replace(V2, execution_key="rerun", resolved_spec={**V2.resolved_spec, "dependsOn": ["db"]})
    assert choose(V1, V2, rerun) == "v1"


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ([V1], "no earlier version"),
        ([V1, V2, V1], "was a revert"),
        ([V0, V1, V2, held(V0, "state-0"), V0], "was rolled back"),
        ([V1, held(V2)], "nyl resume -e prod --unit mailer"),
        ([V1, version(2, spec={"forwardOnly": True})], "forward-only"),
        ([V1, replace(V2, lifecycle=LifecycleState.RETAINED)], "has been removed"),
    ],
)
def test_an_unclear_or_unsafe_choice_is_refused(runs, expected):
    assert expected in refusal(*runs)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"revision": "v9"}, "no successful deployment"),
        ({"revision": "v2"}, "already has"),
        ({"condition": failed(key="key-2")}, "--retry"),
        ({"condition": replace(failed(retryable=True, key="key-3"), unstarted=True)}, "nyl hold -e prod --unit mailer"),
    ],
)
def test_a_wrong_revision_or_a_failure_is_refused(options, expected):
    assert expected in refusal(V1, V2, **options)


def test_several_units_must_come_from_one_release():
    old, new = version(0, "portal"), version(1, "portal")
    assert choose((V0, old), (V0, new), (V1, new)) == "v0"
    assert "`nyl rollback -e prod --unit mailer`" in refusal((V0, old), (V1, new), (V2, new))


def test_a_unit_that_is_already_rolled_back_does_not_return_to_its_bug():
    old, new = version(1, "portal"), version(2, "portal")
    assert "`nyl rollback -e prod --unit portal`" in refusal((V1, old), (V2, new), (held(V1, "state-0"), new))


def test_a_changed_output_names_its_producer():
    assert "`nyl rollback -e prod --unit build`" in refusal(reading(1, "a", spec={}), reading(2, "b", spec={}))
    assert "--unit build --unit mailer`" in refusal(reading(1, "a"), reading(2, "b"))
    assert "-e shared --unit build`" in refusal(reading(1, "a", "shared"), reading(2, "b", "shared"))
    assert choose(reading(1, "a"), reading(2, "a")) == "v1"


def test_readers_follow_and_only_a_migration_that_reads_a_value_is_held():
    migration = {"spec": {"forwardOnly": True}}
    reads = {"/image": Provenance("build", "uid", "key")}
    documents = [
        desired("migrate", provenance=reads, **migration),
        desired("seed", **migration),
        held(desired("repaired")),
        *map(desired, ("mailer", "smoke", "portal")),
    ]
    recorded = {each.unit.name: each for each in documents}
    needs = dict.fromkeys(recorded, ("build",)) | {"smoke": ["mailer"], "portal": ["migrate"]}
    assert followers(list(recorded), needs, recorded, ["build"]) == (["mailer", "smoke"], ["migrate"])
