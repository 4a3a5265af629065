"""Promotions into a target with several paths, and in repositories with an unusual default branch."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.engine.model.requests import PromotionChoice, Selection
from nyl.engine.promotion.promote import _commit_id, assume_promotion, promote
from nyl.engine.promotion.search import PromoteRequest
from nyl.engine.promotion.target_check import _required_types
from tests.engine.projects import reconciled, refusal, workspace
from tests.support.kubernetes.project import PROJECT, RELEASE, TARGET
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.pipeline import IMAGE, PATH, declare_path
from tests.support.worlds.world import World

IN_STAGING = {"in": "staging"}
STAGING = Selection(("staging",))


@pytest.fixture
def pending(tmp_path) -> World:
    """`v1` (HEAD^) is promoted, and `v2` (HEAD) has settled in dev."""
    return copied(tmp_path, pipeline.pending)


def errors(world, path=PATH):
    """Return the codes that a dry run reports."""
    return [each.code for each in promote(workspace(world), PromoteRequest(path, dry_run=True)).all_diagnostics]


def staging(world, **spec):
    return world.environment("staging", unitSelector={"matchLabels": IN_STAGING}, **spec)


def other_path(world):
    """Declare the path `other` into staging, which has no promotion yet."""
    spec = {"from": {"environment": "dev"}, "to": {"environment": "staging"}, "values": IMAGE}
    return world.write("other.yaml", resource("gitops.nyl/v1", "PromotionPath", "other", spec))


def test_values_are_promoted_before_the_path_that_delivers_the_source_commit(pending):
    staging(other_path(pending), source={"fromPromotion": {"path": "other"}}).commit()
    assert errors(pending) == []


@pytest.mark.slow
def test_values_are_checked_at_the_source_commit_that_another_path_has_delivered(pending):
    other_path(pending).unit("deploy", labels=IN_STAGING, timeout="soon").commit()
    reconciled(pending)
    assert (errors(pending), errors(pending, "other")) == ([Code.PROMOTION_INVALID], [])


def test_each_value_is_checked_only_when_its_own_path_is_promoted(pending):
    mapping = {"outputs": {"select": {"unit": "build", "input": "/outputs"}}}
    own = {"fromPromotion": {"path": PATH, "value": "outputs"}}
    waiting = {"image": {"fromPromotion": {"path": "other", "value": "image"}}}
    staging(other_path(declare_path(pending, values=mapping)))
    pending.unit("deploy", labels=IN_STAGING, values=own).unit("waits", labels=IN_STAGING, values=waiting).commit()
    assert errors(pending) == []
    assert "--reason" not in str(assume_promotion(workspace(pending), PromotionChoice("other"), STAGING).command)


def test_a_promoted_value_must_have_the_type_of_its_release_input(pending):
    inputs = "spec: {inputs: {replicas: {type: integer}}}\n---\n"
    binding = "  releaseInputs: {platform/web: {replicas: {fromPromotion: {value: image}}}}\n"
    publication = resource("units.gitops.nyl/v1", "KubernetesPublication", "kubernetes", {"target": "prod"}, IN_STAGING)
    files = {
        **PROJECT,
        "repository.yaml": resource("gitops.nyl/v1", "GitRepository", "deploy", {"repoURL": pending.origin.as_uri()}),
        "target.yaml": TARGET + binding,
        "applications/platform/web.yaml": RELEASE.replace("---\n", inputs),
        "kubernetes.yaml": publication,
    }
    for path, text in files.items():
        pending.write(path, text)
    staging(pending).commit()
    (error,) = promote(workspace(pending), PromoteRequest(PATH, dry_run=True)).all_diagnostics
    assert 'must be an integer, not "app:v2"' in error.message


def test_a_field_with_a_boolean_schema_accepts_any_promoted_value():
    schema = {"properties": {"anything": True, "settings": {"type": "object"}}}
    unit = SimpleNamespace(name="app", driver=SimpleNamespace(schema=lambda: schema))
    types = _required_types(SimpleNamespace(rendered=SimpleNamespace(expansions={})), unit)
    assert "/anything" not in types
    assert types["/settings"] == "object"


def test_an_unreachable_source_of_a_unit_does_not_make_the_promotion_invalid(pending):
    source = {"repository": {"repoURL": (pending.tmp / "gone.git").as_uri()}, "revision": "main", "path": "app"}
    staging(pending).write("db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", {"source": source}, IN_STAGING))
    pending.commit()
    assert errors(pending) == [Code.REMOTE_UNAVAILABLE]


def test_a_commit_id_is_not_taken_for_missing_if_the_remote_is_unreachable(world):
    world.git("remote", "set-url", "origin", str(world.tmp / "gone.git"))
    refusal(lambda: _commit_id(workspace(world), "f" * 40), Code.REMOTE_UNAVAILABLE)


def test_a_plan_of_a_named_state_does_not_waive_an_invalid_path(pending):
    pending.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    declare_path(pending, evidence="attested").commit()
    choice = PromotionChoice(PATH, "HEAD^")
    refusal(lambda: assume_promotion(workspace(pending), choice, STAGING), Code.ATTESTATIONS_UNSUPPORTED)


def test_the_checkout_decides_the_rules_of_a_path_if_there_is_no_default_branch(pending):
    staging(pending, allowUnprotectedSource=True).commit(branch="feature")
    pending.git("update-ref", "-d", "refs/heads/main", cwd=pending.origin)
    assert errors(pending) == []


def test_a_default_branch_with_unrelated_history_still_decides_the_rules_of_a_path(pending):
    staging(pending, allowUnprotectedSource=True).commit(branch="feature")
    declare_path(pending, requiredSoakTime="1s").commit(push=False)
    squashed = pending.git("commit-tree", "HEAD^{tree}", "-m", "Squash")
    pending.git("push", "-qf", "origin", f"{squashed}:refs/heads/main")
    pending.git("reset", "-q", "--hard", "HEAD^")
    assert errors(pending) == [Code.SOURCE_SUPERSEDED]
