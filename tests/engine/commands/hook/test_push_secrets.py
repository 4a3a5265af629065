"""The pre-push hook rejects a push that would publish a SOPS file in clear text, and no other."""

import pytest

from nyl.core.codes import Code
from nyl.engine.commands.hook.pre_push import Push, check_push
from nyl.git.refs import PushedRef
from tests.engine.rules.tables import table
from tests.git.named_commits import NamedCommits
from tests.support.worlds.declarations import environment, resource
from tests.support.worlds.sops import use_sops

FILE = "secrets/dev.env"
CLEAR = {FILE: "token=clear\n"}
ENCRYPTED = {FILE: "token=ENC[x]\nsops_unencrypted_suffix=_unencrypted\n"}
TEMPLATE = {"ttl": "1h", "unitSelector": {"matchLabels": {"in": "review"}}}


def settings(provider="sops", file="../secrets/{{ environment.metadata.name }}.env"):
    return {"infra/nyl.toml": f'[secrets]\nprovider = "{provider}"\nfile = "{file}"\n'}


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    """The project is in `infra`, so a change to its secrets alone does not change the project."""
    template = {"infra/review.yaml": resource("gitops.nyl/v1", "EnvironmentTemplate", "review", TEMPLATE)}
    history = {
        "start": settings() | {"infra/dev.yaml": environment("dev")},
        "clear: start": CLEAR,
        "repaired: clear": ENCRYPTED,
        "deleted: clear": {FILE: None},
        "unrelated: clear": {"README": ""},
        "edited: repaired": {FILE: ENCRYPTED[FILE] + "added=clear\n"},
        "side: start": {"README": ""},
        "merged: side clear": CLEAR,
        "discarded: side clear": {},
        "blank: start": {FILE: ""},
        "example: start": {"secrets/example.env": "token=clear\n"},
        "file-provider: clear": settings("file"),
        "shared: clear": settings(file=f"../{FILE}"),
        "preview: start": template | {"secrets/review.env": "token=clear\n"},
        "root": settings() | {"infra/dev.yaml": environment("dev")} | CLEAR,
    }
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(history)


@table(
    "old, new, exposing",
    {
        "a new file": ("start", "clear", "clear"),
        "encrypted in a later commit": ("start", "repaired", "clear"),
        "deleted in a later commit": ("start", "deleted", "clear"),
        "discarded by a merge": ("side", "discarded", "clear"),
        "a value added manually": ("repaired", "edited", "edited"),
        "a file for all environments": ("start", "shared", "clear"),
        "a template's file": ("start", "preview", "preview"),
        "the first commit": (None, "root", "root"),
        "a repair": ("clear", "repaired", None),
        "a published file": ("clear", "unrelated", None),
        "a merge of a published file": ("clear", "merged", None),
        "a blank file": ("start", "blank", None),
        "no environment's file": ("start", "example", None),
        "the file provider": ("start", "file-provider", None),
    },
)
def test_push_is_rejected_if_a_new_commit_has_clear_text(commits, tmp_path, old, new, exposing):
    repository = commits.open(commits.repository(tmp_path, {}))
    push = Push("origin", "", [PushedRef("refs/heads/main", commits[new], commits.get(old))])
    found = [(each.code, each.message.split()[-1]) for each in check_push(repository, push).problems]
    assert found == ([(Code.SECRET_UNENCRYPTED, commits[exposing][:12])] if exposing else [])


def test_file_that_another_remote_has_is_already_published(commits, tmp_path):
    repository = commits.open(commits.repository(tmp_path, {"refs/remotes/upstream/main": "clear"}))
    push = Push("fork", "", [PushedRef("refs/heads/topic", commits["unrelated"], None)])
    assert check_push(repository, push).problems == ()


@pytest.mark.slow
def test_hook_checks_the_target_of_a_link_and_accepts_the_amended_commit(world):
    use_sops(world.environment(), "link.env").write(FILE, CLEAR[FILE]).nyl("hooks", "install")
    (world.project / "link.env").symlink_to(FILE)
    world.commit(push=False)
    assert f"{FILE} has unencrypted secrets" in world.nyl("hooks", "pre-commit-push", exits=1).stderr
    world.write(FILE, ENCRYPTED[FILE]).git("commit", "-qa", "--amend", "--no-edit")
    world.git("push", "-q", "origin", "HEAD:main")
