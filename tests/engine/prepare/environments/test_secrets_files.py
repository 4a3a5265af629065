"""The checkout's SOPS file is compared with other commits. That needs neither sops nor a key."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.secrets_files import SecretsFile, check_recorded_secrets
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.sops_files import SopsFile
from tests.engine.builders import StillClock, codes, desired, observed, receipt, snapshot
from tests.engine.projects import refusal
from tests.engine.rules.tables import table
from tests.git.named_commits import NamedCommits

TOKEN = ["token"]


def settings(file, provider="sops"):
    return {"infra/nyl.toml": f'[secrets]\nprovider = "{provider}"\nfile = "{file}"\n'}


def secrets(letter, path="secrets.env", more=""):
    return {path: f"token=ENC[AES256_GCM,data:x,iv:{letter * 6},tag:x,type:str]\n{more}"}


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    """The project is in `infra`. A commit with a one-letter name has that version of the secret."""
    project = settings("../secrets.env")
    rotations = {"start": project, "A: start": secrets("A"), "B: A": secrets("B"), "C: B": secrets("C")}
    branches = {
        "hotfix: A": {},
        "release: A": secrets("R"),
        "adds-key: A": secrets("A", more="added=x\n"),
        "moves-file: A": settings("moved.env") | secrets("B", "infra/moved.env") | {"secrets.env": None},
        "keeps-old-file: A": settings("moved.env") | secrets("B", "infra/moved.env"),
        "outside: A": settings("../../secrets.env"),
        "unencrypted: A": settings("../secrets.env", "file"),
        "directory: A": settings("moved.env") | {"infra/moved.env/file": ""},
        "unrelated": project | secrets("U"),
    }
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(rotations | branches)


@pytest.fixture
def checkout(commits, tmp_path):
    def checkout(head, main="B", branch=None, *, is_clone=False):
        root = commits.repository(tmp_path / "origin", {"main": main, "trunk": head})
        if is_clone:
            root = commits.clone(root, "--depth=1", "--branch=trunk")
        commits.switch(root, head, branch)
        return Workspace.open(root / "infra", commits.environ, StillClock(), lambda _: None)

    return checkout


def deployed(letter):
    """Return the documents of a unit without a receipt, and of one that ran with a version of the secret."""
    return [observed("new"), observed(receipt=receipt(secret_versions={"token": letter * 6}))]


def fix_of(check, *arguments):
    """Return the fix for an outdated file, or None if the check passes."""
    try:
        check(*arguments)
    except NylError as error:
        if error.diagnostic.code is not Code.SECRET_OUTDATED:
            raise
        return error.diagnostic.fix
    return None


@table(
    "head, source, stops",
    {
        "a rollback": ("B", "A", False),
        "a newer commit": ("A", "B", True),
        "a rollback to before a move": ("moves-file", "A", False),
        "a newer commit that has moved the file": ("A", "moves-file", True),
        "an unrelated history": ("A", "unrelated", True),
    },
)
def test_source_commit_may_have_older_but_not_newer_secrets(commits, checkout, head, source, stops):
    file = SecretsFile(checkout(head), "dev")
    assert bool(fix_of(file.check_source, Source(commits[source]), TOKEN)) is stops


@pytest.mark.parametrize(("source", "advice"), [("B", "`git switch main`"), ("release", "`git merge ")])
def test_fix_leads_to_the_secrets_of_the_source_commit(commits, checkout, source, advice):
    assert advice in fix_of(SecretsFile(checkout("A"), "dev").check_source, Source(commits[source]), TOKEN)


@table(
    "head, main, version, stops",
    {
        "the rotation is not deployed": ("A", "B", "A", False),
        "the rotation is deployed": ("A", "B", "B", True),
        "one of two rotations is deployed": ("A", "C", "B", True),
        "the checkout has the rotation": ("B", "B", "A", False),
        "a hotfix": ("hotfix", "B", "B", True),
        "a release branch rotates its own secret": ("release", "B", "A", False),
    },
)
def test_checkout_behind_a_rotation_stops_once_it_is_deployed(checkout, head, main, version, stops):
    file = SecretsFile(checkout(head, main), "dev")
    assert bool(fix_of(file.check_deployed, deployed(version), TOKEN)) is stops


def test_rotation_that_the_clone_has_not_fetched_stops_a_run(checkout):
    assert fix_of(SecretsFile(checkout("A", is_clone=True), "dev").check_deployed, deployed("B"), TOKEN)


def test_checkout_without_commits_is_not_outdated(commits, checkout):
    workspace = checkout("A")
    commits.git(workspace.root, "checkout", "-q", "--orphan", "empty")
    assert SecretsFile(workspace, "dev").replaced_keys(Source(commits["B"])) == set()


def test_uncommitted_rotation_is_not_outdated(checkout):
    workspace = checkout("B")
    (workspace.root / "secrets.env").write_text("token=mine\n")
    SecretsFile(workspace, "dev").check_deployed(deployed("B"), TOKEN)


def test_release_branch_is_not_behind_the_default_branch(checkout):
    assert SecretsFile(checkout("release"), "dev").upstream_warnings(TOKEN) == []


def test_newer_value_of_an_unused_key_does_not_stop_a_run(commits, checkout):
    file = SecretsFile(checkout("A"), "dev")
    file.check_source(Source(commits["B"]), ["other"])
    file.check_deployed(deployed("B"), ["other"])
    assert file.upstream_warnings(["other"]) == []
    assert file.replaced_keys(Source(commits["B"])) == {"token"}


@table(
    "head, main, branch, advice",
    {
        "an older branch": ("A", "B", "hotfix", "`git checkout "),
        "a tag": ("A", "B", None, "`git checkout "),
        "a detached hotfix": ("hotfix", "B", None, "`git checkout "),
        "the branch has added a secret": ("adds-key", "B", "hotfix", "`sops edit`"),
        "the file has moved": ("hotfix", "moves-file", "hotfix", "`sops edit`"),
        "the old file is still there": ("hotfix", "keeps-old-file", "hotfix", "`sops edit`"),
    },
)
def test_fix_takes_only_the_newer_secrets_from_another_branch(checkout, head, main, branch, advice):
    assert advice in fix_of(SecretsFile(checkout(head, main, branch), "dev").check_deployed, deployed("B"), TOKEN)


@pytest.mark.parametrize(("branch", "advice"), [(None, "checkout"), ("release", "checkout"), ("main", "pull")])
def test_warning_about_an_undeployed_secret_adds_no_unreleased_code(checkout, branch, advice):
    (warning,) = SecretsFile(checkout("A", branch=branch, is_clone=True), "dev").upstream_warnings(TOKEN)
    assert f"`git {advice} " in warning.fix


@table(
    "head, main, source, is_merged",
    {
        "on the default branch": ("B", "B", "A", True),
        "in the source commit": ("release", "A", "release", True),
        "only on another branch": ("release", "A", "A", False),
        "already replaced": ("B", "C", "B", False),
    },
)
def test_only_the_newest_reviewed_value_counts_as_merged(commits, checkout, head, main, source, is_merged):
    assert bool(SecretsFile(checkout(head, main), "dev").merged_keys(Source(commits[source]), TOKEN)) is is_merged


def test_fix_pulls_the_branch_of_the_checkout(checkout):
    file = SecretsFile(checkout("A", branch="main", is_clone=True), "dev")
    assert "`git pull " in fix_of(file.check_deployed, deployed("B"), TOKEN)


def test_fix_does_not_overwrite_an_uncommitted_edit(checkout):
    workspace = checkout("hotfix")
    (workspace.root / "secrets.env").write_text(secrets("A", more="# note\n")["secrets.env"])
    assert "`sops edit`" in fix_of(SecretsFile(workspace, "dev").check_deployed, deployed("B"), TOKEN)


@pytest.mark.parametrize("commit", ["lost", "start", "outside", "directory"])
def test_commit_without_the_file_has_no_secrets(commits, checkout, commit):
    assert SecretsFile(checkout("A"), "dev").at(commits[commit]) == SopsFile()


def test_file_outside_the_repository_has_no_uncommitted_changes(checkout):
    workspace = checkout("outside")
    (workspace.folder / "notes.txt").touch()
    assert list(SecretsFile(workspace, "dev").uncommitted_warnings()) == []


def test_shallow_clone_fetches_the_file_of_an_earlier_commit(commits, checkout):
    file = SecretsFile(checkout("B", is_clone=True), "dev")
    file.fetch([commits["A"]])
    assert file.at(commits["A"]).versions(TOKEN) == {"token": "AAAAAA"}


READER = desired(spec={"env": {"secrets": {"TOKEN": "token"}}})


def test_command_without_a_source_commit_checks_the_recorded_keys(checkout):
    workspace = checkout("A")
    assert codes(check_recorded_secrets(workspace, snapshot((READER, None)), ["db"])) == [Code.SECRET_OUTDATED.value]
    state = snapshot((READER, deployed("B")[1]))
    refusal(lambda: check_recorded_secrets(workspace, state, ["db"]), Code.SECRET_OUTDATED)


@pytest.mark.parametrize(("head", "unit"), [("A", "unrecorded"), ("unencrypted", "db")])
def test_file_is_not_checked_unless_a_unit_reads_it_with_sops(checkout, head, unit):
    workspace = checkout(head)
    (workspace.root / "secrets.env").write_text("token=mine\n")
    assert check_recorded_secrets(workspace, snapshot((READER, None)), [unit]) == []
