"""Secrets providers: what they read, when, and that no error shows a value."""

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.tool_result import ExitCodeError
from nyl.project.config import SecretsConfig, SecretsProviderKind
from nyl.project.secret_formats import secret_values
from nyl.project.secrets import RunProgram, SecretsProvider, read_sops, secrets_provider
from nyl.units.admission import admit_unit
from nyl.units.remedies import remedy
from tests.project.repositories import commit_all, new_repository

CANARY = "c4nary-value"


def provider(directory: Path, config: SecretsConfig, run: RunProgram | None = None, **environ: str) -> SecretsProvider:
    def no_program(argv: Sequence[str], timeout: float) -> bytes:
        raise AssertionError(f"nothing may be run: {argv}")

    return secrets_provider(config, directory, environ, run or no_program, new_repository(directory))


def refusal(found: SecretsProvider) -> str:
    with pytest.raises(NylError) as caught:
        found.get(["a"])
    assert caught.value.diagnostic.code is Code.SECRET_UNAVAILABLE
    assert caught.value.diagnostic.fix
    assert CANARY not in caught.value.diagnostic.message
    return caught.value.diagnostic.message


def test_variables_hold_secrets(tmp_path: Path) -> None:
    found = provider(tmp_path, SecretsConfig(), NYL_SECRET_DB_PASSWORD="x", db="y")
    assert found.get(["db-password", "db"]) == {"db-password": "x"}


def test_an_ignored_file_holds_secrets(tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("*.secret\n")
    (tmp_path / "my.secret").write_text("a: x\nb: {c: y}\nd: 7\ne: true\nf: null\n")
    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.FILE, "my.secret"))
    assert found.get(["a", "b.c", "d", "e", "f", "g"]) == {"a": "x", "b.c": "y", "d": "7", "e": "true"}


def test_a_file_that_git_does_not_ignore_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "secrets.yaml").write_text(f"a: {CANARY}\n")
    message = refusal(provider(tmp_path, SecretsConfig(SecretsProviderKind.FILE, "secrets.yaml")))
    assert "is not ignored by Git" in message


def test_a_tracked_file_is_rejected_although_a_pattern_ignores_it(tmp_path: Path) -> None:
    (tmp_path / "secrets.yaml").write_text(f"a: {CANARY}\n")
    commit_all(new_repository(tmp_path))
    (tmp_path / ".gitignore").write_text("secrets.yaml\n")
    refusal(provider(tmp_path, SecretsConfig(SecretsProviderKind.FILE, "secrets.yaml")))


def test_a_file_outside_the_repository_may_hold_secrets(tmp_path: Path) -> None:
    (tmp_path / "secrets.yaml").write_text("a: x\n")
    found = provider(tmp_path / "repository", SecretsConfig(SecretsProviderKind.FILE, "../secrets.yaml"))
    assert found.get(["a"]) == {"a": "x"}


def test_a_missing_file_is_reported(tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("secrets.yaml\n")
    assert "secrets.yaml" in refusal(provider(tmp_path, SecretsConfig(SecretsProviderKind.FILE, "secrets.yaml")))


@pytest.mark.parametrize("text", [f"a: [{CANARY}", f"- {CANARY}", f"a: {CANARY}\na: {CANARY}", "a='open", f"{CANARY}"])
def test_a_malformed_text_is_rejected_without_showing_it(text: str) -> None:
    with pytest.raises(NylError) as caught:
        secret_values(text.encode(), "the file")
    shown = f"{caught.value.diagnostic.message} {caught.value.diagnostic.fix}"
    assert CANARY not in shown
    assert "1.10" not in shown


@pytest.mark.parametrize("text", ["a=b\n", "a: b\n", '{"a": "b"}'])
def test_secrets_are_utf8_with_an_optional_byte_order_mark(text: str) -> None:
    assert secret_values(text.encode("utf-8-sig"), "the file") == {"a": "b"}
    with pytest.raises(NylError, match="not UTF-8"):
        secret_values(text.encode("utf-16"), "the file")


def test_a_command_is_run_once_and_only_when_a_secret_is_needed(tmp_path: Path) -> None:
    ran: list[Sequence[str]] = []

    def run(argv: Sequence[str], timeout: float) -> bytes:
        ran.append(argv)
        return b'{"a": "x"}'

    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.COMMAND, command=("pass", "show")), run)
    assert (found.get([]), ran) == ({}, [])
    assert (found.get(["a"]), found.get(["a", "b"])) == ({"a": "x"}, {"a": "x"})
    assert ran == [("pass", "show")]


def test_invalid_output_of_a_command_names_the_command(tmp_path):
    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.COMMAND, command=("pass",)), lambda *_: b"[1]")

    assert "Cannot read secrets: the output of pass must be a single mapping" in refusal(found)


@pytest.mark.parametrize(("value", "kind"), [(b"4711.5", "a floating-point number"), (b"[4711]", "a list")])
def test_a_value_that_is_not_text_fails_only_its_readers_and_advises_quotes(tmp_path, value, kind):
    (tmp_path / "enc.yaml").write_text("a: ENC[x]\n")
    config = SecretsConfig(SecretsProviderKind.SOPS, "enc.yaml")
    found = provider(tmp_path, config, lambda *_: b'{"a": %s, "b": "x"}' % value)

    with pytest.raises(NylError, match=f"the value of a is read as {kind}") as caught:
        found.get(["a"])

    assert "in quotes" in caught.value.diagnostic.fix
    assert "4711" not in caught.value.diagnostic.message
    assert found.get(["b"]) == {"b": "x"}


def test_sops_decrypts_the_file(tmp_path: Path) -> None:
    (tmp_path / "enc.yaml").write_text("a: ENC[x]\n")

    def run(argv: Sequence[str], timeout: float) -> bytes:
        assert argv == ("sops", "--decrypt", "--output-type", "json", str(tmp_path / "enc.yaml"))
        return b'{"a": "x"}'

    assert provider(tmp_path, SecretsConfig(SecretsProviderKind.SOPS, "enc.yaml"), run).get(["a"]) == {"a": "x"}


@pytest.mark.parametrize(
    ("error", "step"), [(FileNotFoundError(), "install the program"), (ExitCodeError("sops", 51), "make the secrets")]
)
def test_the_step_after_a_failure_of_sops_fits_its_cause(tmp_path: Path, error: OSError, step: str) -> None:
    (tmp_path / "enc.yaml").write_text("a: ENC[x]\n")
    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.SOPS, "enc.yaml"), Mock(side_effect=error))
    assert remedy(refusal(found), "credentials").startswith(step)


@pytest.mark.parametrize(
    ("name", "text", "exit_code", "cause"),
    [
        ("s.yaml", "a: ENC[x]", 128, "no usable key for s.yaml"),
        ("s.yaml", "a: ENC[x]", 51, "without sops (MAC mismatch)"),
        ("s.env", "<<<<<<< HEAD\na=ENC[x]\n=======\n>>>>>>> main\n", 1, "without sops (conflict markers)"),
        ("s.yaml", f"a: {CANARY}", 1, "s.yaml is not encrypted"),
        (".env.dev", "a=ENC[x]", 1, "format of .env.dev from its suffix"),
        ("s.json.enc", '{"a": "ENC[x]"', 1, "exited with code 1"),
        ("s.env", "a=ENC[x]", 1, "`sops --decrypt s.env > /dev/null`"),
    ],
)
def test_a_failure_of_sops_names_its_cause(tmp_path: Path, name: str, text: str, exit_code: int, cause: str) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(NylError) as caught:
        read_sops(tmp_path / name, Mock(side_effect=ExitCodeError("sops", exit_code)), name)
    printed = f"{caught.value.diagnostic.message} {caught.value.diagnostic.fix}"
    assert cause in printed
    assert CANARY not in printed
    assert ("SOPS_AGE_KEY" in printed) == (exit_code == 128)


@pytest.mark.parametrize("path", ["./scripts/secrets.sh", "../my secrets (dev)/a,b.sh"])
@pytest.mark.parametrize("output", [b"{}", b'{"a": ""}'])
def test_the_step_for_a_missing_secret_has_the_whole_path(tmp_path: Path, path: str, output: bytes) -> None:
    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.COMMAND, command=(path,)), Mock(return_value=output))
    missing = admit_unit({"env": {"secrets": {"A": "a", "B": "b"}}}, {}, found).missing
    steps = remedy("; ".join(missing)).removeprefix("set ").split(" and ")
    assert sorted(steps) == [f"`a` in the output of {path}", f"`b` in the output of {path}"]


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (FileNotFoundError(2, "No such file"), "not found on PATH"),
        (TimeoutError(), "timed out"),
        (ChildProcessError("exit code 3"), "exit code 3"),
    ],
)
def test_a_program_that_fails_is_reported_and_not_run_again(tmp_path: Path, error: OSError, said: str) -> None:
    ran = []

    def run(argv: Sequence[str], timeout: float) -> bytes:
        ran.append(argv)
        raise error

    found = provider(tmp_path, SecretsConfig(SecretsProviderKind.COMMAND, command=("pass",)), run)
    assert said in refusal(found)
    assert "pass" in refusal(found)
    assert len(ran) == 1


@pytest.mark.parametrize(
    ("written", "value"),
    [
        (r'"foo\bar\a\f\v\$\'"', r"foo\bar\a\f\v\$\'"),
        (r'"a\n\r\t\"\\n" # "comment"', 'a\n\r\t"\\n'),
        (r"'a\\b\n\'c'", r"a\\b\n'c"),
        (r'a\n="b\t"', r'a\n="b\t"'),
        ('"two\nlines"', "two\nlines"),
        ('""', ""),
    ],
)
def test_a_backslash_in_a_dotenv_file_is_literal_outside_the_documented_escapes(written: str, value: str) -> None:
    assert secret_values(f"# a='b'\n\nexport A = {written}\nB=b\n".encode(), "the file") == {"A": value, "B": "b"}
