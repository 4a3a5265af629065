"""Warn about mistakes in a SOPS file before a unit fails on them. SOPS encrypts no names, so this needs no key."""

import shlex
from collections.abc import Iterable, Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.secrets_files import SecretsFile
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.resources import Environment
from nyl.project.secrets import could_be_committed
from nyl.project.sops_files import FileForm, SopsFile
from nyl.units.admission import secret_keys


class SecretRequest(Struct, frozen=True):
    """A secret that a unit or its driver reads."""

    unit: str
    key: str
    allows_empty: bool = False


def secret_requests(units: Iterable[CheckedUnit]) -> Iterator[SecretRequest]:
    """Yield the secrets without which these units cannot start."""
    for unit in units:
        spec = unit.rendered.spec
        may_be_empty = spec.get("env", {}).get("allowEmptySecrets", ())
        for key in (*unit.rendered.secrets.values(), *secret_keys(unit.driver, spec)):
            yield SecretRequest(unit.name, key, key in may_be_empty)


def prepared_sops_warnings(
    workspace: Workspace, prepared: PreparedEnvironment, commit: str | None = None
) -> list[Diagnostic]:
    """Check the units of an environment's source commit against the file in the working tree, or at `commit`."""
    return sops_warnings(workspace, prepared.environment, secret_requests(prepared.units.values()), commit)


def sops_warnings(
    workspace: Workspace, environment: Environment, requests: Iterable[SecretRequest], commit: str | None
) -> list[Diagnostic]:
    """Check an environment's SOPS file in the working tree, or at `commit`."""
    config = (workspace.config_at(commit) if commit else workspace.config).secrets
    if not config.uses_sops:
        return []
    scope = environment.template or environment.name
    name = config.of(scope).file or ""
    file = SecretsFile(workspace, scope, commit).current
    if file.form is FileForm.ABSENT:
        # The deployment may supply a file that Git does not track, and a commit lacks the files of a submodule.
        path = workspace.folder / name
        if path.exists() or not could_be_committed(path, workspace.repository):
            return []
    return [replace(warning, environment=environment.name) for warning in file_warnings(name, file, requests)]


def file_warnings(name: str, file: SopsFile, requests: Iterable[SecretRequest]) -> Iterator[Diagnostic]:
    """Warn if a file has clear text, or lacks a requested secret. The warnings quote nothing from the file."""
    quoted = shlex.quote(name)
    if file.form is FileForm.UNENCRYPTED:
        fix = f"run `sops --encrypt --in-place {quoted}`, and rotate its secrets if you have pushed it"
        yield _warning(Code.SECRET_UNENCRYPTED, f"{name} is not encrypted.", fix)
    elif file.form is FileForm.PARTLY_ENCRYPTED:
        fix = f"undo the manual edit, repeat it with `sops edit {quoted}`, and rotate the secret if you have pushed it"
        yield _warning(Code.SECRET_UNENCRYPTED, f"{name} has a value that is not encrypted.", fix)
    elif file.form is FileForm.CONFLICTED:
        fix = f"restore one side's version from Git, and repeat the other side's change with `sops edit {quoted}`"
        yield _warning(Code.SECRET_MISSING, f"{name} has a merge conflict, so sops cannot decrypt it.", fix)
    elif file.form is FileForm.ABSENT:
        if units := sorted({request.unit for request in requests}):
            message = f"{name} was not found, but these units request secrets: {enumerated(units)}"
            fix = f"create it with `sops edit {quoted}`, or correct `secrets.file` in nyl.toml"
            yield _warning(Code.SECRET_MISSING, message, fix)
    elif file.form is not FileForm.OPAQUE:
        for key, units in _unmet(file, requests).items():
            message = f"{name} has no value for {key}, which these units request: {enumerated(units)}"
            yield _warning(Code.SECRET_MISSING, message, f"set it with `sops edit {quoted}`")


def _unmet(file: SopsFile, requests: Iterable[SecretRequest]) -> dict[str, list[str]]:
    """Return the keys without a usable value, each with the units that request it."""
    unmet: dict[str, set[str]] = {}
    for request in requests:
        value = file.entries.get(request.key)
        if value is None or (value == "" and not request.allows_empty):
            unmet.setdefault(request.key, set()).add(request.unit)
    return {key: sorted(unmet[key]) for key in sorted(unmet)}


def _warning(code: Code, message: str, fix: str) -> Diagnostic:
    return Diagnostic(code, message, fix, Severity.WARNING)
