"""The cautions in a fix that would undo a rollback or a hotfix."""

from types import SimpleNamespace

import pytest

from nyl.core.sentences import CommandLine, Phrase, Sentence, command
from nyl.engine.rules.rollbacks.cautions import DeployedVersion, lacks_caution
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import SourceOverride

FOLLOWING = SimpleNamespace(name="dev", source=EnvironmentSource())
PROMOTED = SimpleNamespace(name="dev", source=EnvironmentSource(promotion_path="release"))
ROLLBACK = SourceOverride("v2", pause=SimpleNamespace(promotion_sequence=1))
RECONCILE = Sentence(command("reconcile", "dev"))


def deployed(environment, override, promotion=None):
    recorded = {"web": SimpleNamespace(source_commit="hotfix"), "db": SimpleNamespace(source_commit="v1")}
    return DeployedVersion(environment, override, promotion, recorded, lambda commit: commit != "hotfix")


def test_an_ordinary_version_needs_no_caution():
    assert deployed(FOLLOWING, None).safe_fix(RECONCILE) == RECONCILE


@pytest.mark.parametrize(
    ("environment", "commit", "partial", "options", "advice"),
    [
        (FOLLOWING, "hotfix", False, {}, "so merge it first"),
        (PROMOTED, "hotfix", True, {}, "so merge and promote it first"),
        (PROMOTED, "hotfix", None, {}, "keep it with `nyl reconcile -e dev --source hotfix`"),
        (FOLLOWING, "hotfix", False, {"unit": "web", "reapply": True}, "replaces commit hotfix"),
        (FOLLOWING, "hotfix", False, {"unit": "db", "reapply": True}, None),
        (PROMOTED, "hotfix", False, {"source": "hotfix"}, None),
        (FOLLOWING, "v2", False, {}, None),
    ],
)
def test_a_repair_warns_if_it_replaces_a_hotfix(environment, commit, partial, options, advice):
    repair = Sentence(command("reconcile", "dev", **options))
    fix = deployed(environment, SourceOverride(commit, partial=partial)).safe_fix(repair)
    assert advice in fix if advice else fix == repair


@pytest.mark.parametrize(
    ("part", "has_caution"),
    [
        (command("reconcile", "dev", approve="db"), True),
        (CommandLine("reconcile", ("qa", "dev")), True),
        (Phrase(RECONCILE, in_workflow=""), True),
        (command("reconcile", "dev", source="v2"), False),
        (command("reconcile", "qa"), False),
        (command("plan", "dev"), False),
        ("a tool printed `nyl reconcile -e dev`", False),
    ],
)
def test_only_a_plain_reconcile_gets_the_caution_of_a_rollback(part, has_caution):
    fix = deployed(FOLLOWING, ROLLBACK).safe_fix(Sentence(part))
    assert fix.endswith(str(part))
    assert fix.startswith("a plain reconcile stops at the rollback of dev") is has_caution
    assert lacks_caution(Sentence(part), "dev") is has_caution
    assert not lacks_caution(fix, "dev")


def test_the_promotion_that_was_rolled_back_keeps_its_caution():
    version = deployed(PROMOTED, ROLLBACK, SimpleNamespace(sequence=1, rollback=False))
    assert version.safe_fix(RECONCILE).startswith("a plain reconcile stops at the rollback of dev")


@pytest.mark.parametrize(("is_rollback", "option"), [(False, ""), (True, " --no-destroy")])
def test_a_promotion_after_the_pause_needs_no_caution(is_rollback, option):
    version = deployed(PROMOTED, ROLLBACK, SimpleNamespace(sequence=2, rollback=is_rollback))
    assert version.safe_fix(RECONCILE) == f"`nyl reconcile -e dev{option}`"
    assert version.safe_fix(Sentence(command("reconcile", "qa"))) == "`nyl reconcile -e qa`"
