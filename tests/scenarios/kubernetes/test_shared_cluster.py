"""Targets that reach the same cluster do not define or delete each other's Applications and objects."""

import pytest

from tests.support.worlds.rollouts import claim, deployment, resource
from tests.support.worlds.shared_cluster import PER_TARGET, SharedCluster

TAKEN, MOVED, IN_USE = "NYL-OBJECT-TAKEN", "NYL-OBJECT-MOVED", "NYL-NAMESPACE-IN-USE"
IMAGE = {"inputs": {"image": {"type": "string"}}}
FROM_UNIT = {"shop/db": {"image": {"fromUnit": {"unit": "image", "output": "url"}}}}


@pytest.fixture
def shared(world):
    return SharedCluster(world, ("prod", "staging")).release("shop", "db", claim())


def fixes(report):
    return {found["code"]: found["fix"] for found in report.diagnostics}


def abandon_teardown(world):
    world.report("recover", "-e", "staging", "--unit", "kubernetes", "--abandon-teardown", "--reason", "Shared")


def test_a_copied_target_is_rejected_until_it_follows_the_fixes(shared, world):
    shared.group("shop")
    assert set(world.report("validate").codes) == {"NYL-APPLICATION-TAKEN", TAKEN}
    assert set(shared.publish("prod").codes) == {"NYL-APPLICATION-TAKEN", TAKEN}

    rejected = shared.publish("staging", exits=1)
    assert all("applications/shop/db.yaml:" in found["message"] for found in rejected.diagnostics)
    assert "refs/heads/deploy/staging" not in world.refs()
    for fix in fixes(rejected).values():
        shared.follow(fix, "shop")
    assert not world.report("validate").codes
    assert not shared.publish("staging").codes
    assert shared.publish("prod").json["details"]["changed"] == []


def test_clusters_with_their_own_argocd_may_have_the_same_objects(shared, world):
    shared.group("shop").target("staging", "other")
    assert not [*world.report("validate").codes, *shared.publish("prod").codes, *shared.publish("staging").codes]


def test_targets_with_one_cluster_resource_are_invalid(shared, world):
    shared.group("shop").target("staging", "other", clusterRef={"name": "prod"})
    assert world.report("validate", exits=1).codes == {"NYL-APPLICATION-TAKEN", TAKEN}


def test_clusters_with_one_context_name_keep_publishing_once_they_overlap(shared, world):
    shared.group("shop").target("staging", "other").publish("prod")
    shared.publish("staging")
    shared.target("staging", "shared").release("shop", "db", claim(), deployment())
    for report in (shared.publish("staging"), shared.publish("prod"), world.report("validate")):
        assert report.codes == {"NYL-APPLICATION-TAKEN", TAKEN}
        assert all("both have `live.context: shared`" in found["message"] for found in report.diagnostics)
        assert all(fix.startswith("if they are different clusters, rename") for fix in fixes(report).values())


def test_the_fix_for_a_new_object_leaves_deployed_volumes_in_their_namespace(shared):
    shared.group("shop", "prod").group("tools", "staging", namespace={"policy": "Retain"})
    shared.release("shop", "db", deployment()).release("tools", "web", claim()).publish("prod")
    shared.publish("staging")
    rejected = shared.release("tools", "web", claim(), deployment()).publish("staging", exits=1)
    assert "destinationNamespace" not in fixes(rejected)[TAKEN]


@pytest.mark.long
def test_renaming_a_context_permits_the_teardown_of_a_separate_cluster(shared, world):
    shared.group("shop").target("prod", "other")
    world.initialise("prod", "staging").reconcile("-e", "prod", "-e", "staging")
    shared.target("prod", "shared").release("shop", "db", claim(), deployment())
    world.commit()
    world.reconcile("-e", "prod", "-e", "staging")
    teardown = ("teardown", "-e", "staging", "--unit", "kubernetes")
    assert "rename the context in Cluster staging" in world.report(*teardown, exits=None).stdout

    abandon_teardown(world)
    shared.target("staging", "renamed")
    world.commit()
    world.reconcile("-e", "staging")
    world.report(*teardown, exits=2)


@pytest.mark.parametrize(("first", "second"), [("prod", "staging"), ("staging", "prod")])
@pytest.mark.parametrize(("policy", "exits"), [("Foreground", 1), ("Orphan", 0)])
def test_a_volume_moves_in_either_order_only_if_the_move_is_prepared(shared, first, second, policy, exits):
    settings = {"applicationDeletionPolicy": policy, "namespace": {"policy": "Automatic"}}
    shared.group("shop", "staging", **settings).publish("staging")
    shared.group("shop", "prod", **settings)
    errors = [found["message"] for found in shared.publish(first, exits).diagnostics if found["code"] == MOVED]
    assert len(errors) == exits
    assert all("of DeploymentTarget prod" in each and "shop/data" in each and "Namespace" in each for each in errors)
    shared.publish(second, exits)


def test_a_release_that_needs_a_units_output_is_compared_by_its_name(shared):
    shared.group("shop", "staging").publish("staging")
    shared.group("shop", "prod").release("shop", "db", claim(), **IMAGE).target(
        "prod", "shared", releaseInputs=FROM_UNIT
    )
    assert MOVED in shared.publish("staging", exits=1).codes


@pytest.mark.long
def test_a_broken_or_unreachable_target_blocks_only_its_own_objects(shared, world):
    shared.group("shop", "prod").group("tools", "staging").release("tools", "web", deployment()).publish("prod")
    shared.group("shop", "prod", outputPath="{{ values.missing }}")
    assert not shared.publish("staging").codes
    assert shared.release("tools", "web", deployment(), claim()).publish("staging", exits=1).codes == {TAKEN}

    gone = {"revision": "deploy", "repository": {"repoURL": f"file://{world.tmp}/gone.git"}}
    shared.target("prod", "shared", publication=gone).release("tools", "web", deployment("web:2"))
    assert shared.publish("staging").codes == {"NYL-REMOTE-UNAVAILABLE"}


def test_objects_without_a_known_scope_belong_to_their_releases_namespace(shared):
    shared.release("shop", "db", resource("Widget", "one", {}, "example.com/v1"))
    shared.group("shop", applicationNameTemplate=PER_TARGET, destinationNamespace="{{ target.metadata.name }}")
    assert TAKEN not in [*shared.publish("prod").codes, *shared.publish("staging").codes]
    shared.release("shop", "db", resource("PersistentVolume", "one", {}, "v1")).publish("prod")
    assert shared.publish("staging", exits=1).codes == {TAKEN}


@pytest.mark.parametrize(("policy", "exits"), [("Automatic", 1), ("Confirm", 0)])
def test_a_removal_keeps_a_namespace_that_another_target_uses(shared, policy, exits):
    shared.group("shop", "prod").group("tools", "staging", namespace={"policy": policy})
    shared.release("tools", "web", deployment())
    assert not [*shared.publish("prod").codes, *shared.publish("staging").codes]
    shared.group("tools", "staging", enabled=False)
    found = fixes(shared.publish("staging", exits=exits))
    assert "rename the context" in found[IN_USE]
    assert "deletion-approved" not in str(found)


@pytest.mark.long
def test_a_teardown_keeps_the_namespace_of_a_target_that_was_declared_later(shared, world):
    world.remove("targets/prod.yaml")
    shared.group("tools", "staging").release("tools", "web", deployment())
    world.initialise("staging").reconcile("-e", "staging")
    shared.target("prod", "shared").group("shop", "prod").publish("prod")
    before = world.refs()["refs/heads/deploy/staging"]
    assert IN_USE in world.report("teardown", "-e", "staging", "--unit", "kubernetes", exits=None).stdout
    assert world.refs()["refs/heads/deploy/staging"] == before

    abandon_teardown(world)
    shared.group("tools", "staging", namespace={"policy": "Retain"})
    world.commit()
    assert world.reconcile("-e", "staging").verdicts("staging") == {"kubernetes": "executed"}
    world.report("teardown", "-e", "staging", "--unit", "kubernetes", exits=2)


@pytest.mark.long
def test_targets_that_already_share_objects_can_be_separated(shared, world):
    shared.group("shop", applicationNameTemplate=PER_TARGET, namespace={"policy": "Retain"}).target("staging", "other")
    world.initialise("prod", "staging").reconcile("-e", "prod", "-e", "staging")
    shared.target("staging", "shared").target("prod", "shared", values={"changed": True})
    world.commit()
    assert TAKEN in world.reconcile("-e", "staging").codes
    assert (
        "would delete 1 object" in world.report("teardown", "-e", "staging", "--unit", "kubernetes", exits=None).stdout
    )

    abandon_teardown(world)
    kept = claim()
    kept["metadata"]["annotations"] = {"argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
    shared.release("shop", "db", kept)
    world.commit()
    shared.follow(fixes(world.reconcile("-e", "staging"))[TAKEN], "shop")
    world.commit()
    assert not world.reconcile("-e", "staging").codes


@pytest.mark.long
def test_a_rollback_in_a_shallow_clone_does_not_take_what_a_later_commit_published(shared, world):
    shared.group("shop", "prod")
    older = world.initialise("prod").git("rev-parse", "HEAD")
    shared.group("shop", "staging").publish("staging")
    for _ in range(5):
        world.commit()
    clone = world.clone("ci", "--depth=1")
    assert TAKEN in world.reconcile("-e", "prod", "--source", older, cwd=clone, exits=None).stdout
    assert "refs/heads/deploy/prod" not in world.refs()
