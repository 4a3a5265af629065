"""Mistakes in a SOPS file are found without a key."""

from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.commands.project.validate import validate
from nyl.engine.model.requests import Selection, ValidateRequest
from nyl.engine.prepare.environments.secrets_checks import SecretRequest, file_warnings
from nyl.engine.prepare.repository.secret_providers import project_secrets
from nyl.project.secret_formats import secret_values
from nyl.project.sops_files import FileForm, SopsFile, parse_sops_file
from tests.engine.projects import workspace
from tests.engine.rules.tables import table
from tests.support.tools import tool
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, sops, use_sops

MISSING = Code.SECRET_MISSING
UNENCRYPTED = Code.SECRET_UNENCRYPTED
TOKEN = [SecretRequest("web", "token")]
ENCRYPTED = "token: ENC[x]\n"
TEMPLATE = {"ttl": "1h", "unitSelector": {"matchLabels": {"in": "review"}}}


def messages(world, at=None):
    return [each.message for each in validate(workspace(world), ValidateRequest(Selection(), at=at)).all_diagnostics]


@pytest.fixture
def project(world):
    world.environment().environment("prod").unit("web", env={"secrets": {"TOKEN": "token"}})
    return use_sops(world).write("secrets/dev.yaml", ENCRYPTED).write("secrets/prod.yaml", ENCRYPTED)


@table(
    "form, entries, requests, codes",
    {
        "present": (FileForm.ENCRYPTED, {"token": "ENC[x]"}, TOKEN, []),
        "missing": (FileForm.ENCRYPTED, {}, TOKEN, [MISSING]),
        "missing for two units": (FileForm.ENCRYPTED, {}, [*TOKEN, SecretRequest("db", "token")], [MISSING]),
        "a mapping": (FileForm.ENCRYPTED, {"token.id": "ENC[x]"}, TOKEN, [MISSING]),
        "empty": (FileForm.ENCRYPTED, {"token": ""}, TOKEN, [MISSING]),
        "empty on purpose": (FileForm.ENCRYPTED, {"token": ""}, [SecretRequest("web", "token", True)], []),
        "unknown keys": (FileForm.OPAQUE, {}, TOKEN, []),
        "a merge conflict": (FileForm.CONFLICTED, {}, TOKEN, [MISSING]),
        "blank": (FileForm.BLANK, {}, TOKEN, [MISSING]),
        "blank and unused": (FileForm.BLANK, {}, [], []),
        "absent": (FileForm.ABSENT, {}, TOKEN, [MISSING]),
        "absent and unused": (FileForm.ABSENT, {}, [], []),
        "unencrypted": (FileForm.UNENCRYPTED, {"c4nary": "c4nary"}, [], [UNENCRYPTED]),
        "edited manually": (FileForm.PARTLY_ENCRYPTED, {"token": "c4nary"}, TOKEN, [UNENCRYPTED]),
    },
)
def test_warnings_about_a_file(form, entries, requests, codes):
    warnings = list(file_warnings("secrets/prod.yaml", SopsFile(entries, form=form), requests))
    assert [each.code for each in warnings] == codes
    assert "c4nary" not in repr(warnings)


def test_validate_names_the_one_file_that_lacks_a_key(project):
    commit = project.write("secrets/prod.yaml", "other: ENC[x]\n").commit(push=False)
    assert messages(project.write("secrets/prod.yaml", ENCRYPTED)) == []
    assert messages(project, commit) == ["secrets/prod.yaml has no value for token, which these units request: web"]


def test_shared_file_is_reported_once(project):
    assert messages(use_sops(project, "all.env").write("all.env", "token=clear")) == ["all.env is not encrypted."]


@pytest.mark.parametrize(("file", "count"), [("absent.yaml", 1), ("ignored.yaml", 0), ("../../outside.yaml", 0)])
def test_absent_file_is_reported_only_if_git_would_track_it(project, file, count):
    assert len(messages(use_sops(project, file).write(".gitignore", ".nyl/\nignored.yaml\n"))) == count


def test_drivers_own_secrets_are_checked(project):
    spec = {"context": {"path": "."}, "repository": "example.com/app", "buildSecrets": {"npm": "npm-token"}}
    project.write("image.yaml", resource("units.gitops.nyl/v1", "OciImage", "image", spec))
    assert "secrets/dev.yaml has no value for npm-token, which these units request: image" in messages(project)


def test_template_is_checked_against_its_own_file_except_for_the_keys_of_one_preview(project):
    project.remove("environments/dev.yaml").remove("environments/prod.yaml")
    secrets = {"A": "shared", "B": "{{ environment.metadata.name }}-token"}
    project.unit("web", labels={"in": "review"}, env={"secrets": secrets})
    project.write("review.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", "review", TEMPLATE))
    (message,) = messages(project.write("secrets/review.yaml", ENCRYPTED))
    assert "secrets/review.yaml has no value for shared" in message


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "text", "options"),
    [
        ("s.yaml", "db: {password: a, port: 5, none: ''}\nlist: [a]\nx_unencrypted: {y: z}\n", ()),
        ("s.yaml", "# note\ndb: {password: a, host: b}\n", ("--encrypted-regex", "^password$")),
        ("s.yaml", "base: &base {a: b}\ndb: {<<: *base, password: a}\n", ()),
        ("s.json", '{"db": {"password": "a", "on": true}, "host_clear": "b"}', ("--unencrypted-suffix", "_clear")),
        ("s.env", "# note\nA=a=b\nEMPTY=\nB_unencrypted=b\n", ()),
        ("s.ini", 'top=1\n[db]\n; note\npassword: a\nnone =\npem_unencrypted = """a\n[b]\nc=d"""\nuser = b\n', ()),
    ],
)
def test_file_that_sops_decrypts_causes_no_warning(world, name, text, options):
    encrypt(use_sops(world, name), name, text, *options)
    data = (world.project / name).read_bytes()
    decrypted = secret_values(sops(world, "--decrypt", "--output-type", "json", name).encode(), name)
    requests = [SecretRequest("web", key, allows_empty=True) for key in decrypted]
    for variant in (data, data.replace(b"\n", b"\r\n"), b"\xef\xbb\xbf" + data):
        assert list(file_warnings(name, parse_sops_file(variant, name), requests)) == []


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "edit", "cause"),
    [
        ("s.env", lambda text: text.partition("\n")[2], "MAC mismatch"),
        ("s.env", lambda text: f"C=c4nary\n{text}", "edited or merged without sops"),
        ("s.env", lambda text: "A=c4nary\n", "is not encrypted"),
        (".env.dev", str, "from its suffix"),
        ("s.env", None, "no usable key"),
    ],
)
def test_failure_of_sops_names_its_cause(world, name, edit, cause):
    encrypt(use_sops(world, name), "s.env", "A=a\nB=b\n")
    if edit:
        world.write(name, edit((world.project / "s.env").read_text()))
    else:
        del world.environ["SOPS_AGE_KEY_FILE"]
    world.environ["PATH"] += f":{Path(tool('sops')).parent}"
    with pytest.raises(NylError, match=cause) as caught:
        project_secrets(workspace(world)).get(["A"])
    assert "c4nary" not in repr(caught.value.diagnostic)
