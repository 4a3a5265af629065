"""Keep a rollback, a hotfix or --source from restoring a secret that may have been revoked.

Suppose that `web` decrypts its own `secrets.yaml`, as with Terragrunt's `sops_decrypt_file`, and that a password in it
was rotated after v1. Unlike `env.secrets`, the file belongs to the commit, so a rollback to v1 would deploy the old
password. `web` therefore waits for a person, and keeps its receipt, which its consumers read.
`engine/source_commit/older_secrets.py` reads the files.
"""

from collections.abc import Collection, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.rules.executions.rollback_holds import resume_after_fix
from nyl.engine.rules.plans.approvals import approval_stop
from nyl.project.sops_files import WHOLE_FILE, EncryptedValues
lazy from nyl.engine.rules.plans.lost_resources import data_losses, unlisted_losses


class OlderFile(Struct, frozen=True):
    """A SOPS file from which a unit would get earlier values. `keys` is empty if they are unknown."""

    name: str
    keys: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{enumerated(self.keys) or 'a secret'} in {self.name}"


def older_file(
    name: str,
    source: EncryptedValues,
    deployed: EncryptedValues | None,
    *,
    base: EncryptedValues,
    supplied: Collection[str],
) -> OlderFile | None:
    """Compare a file with its `deployed` version, which is None if that is unavailable.

    `base` is the file from which a hotfix has started. `supplied` has the keys that nyl itself reads from this file for
    the unit, and takes from the working tree.
    """
    if deployed is None:
        return OlderFile(name)
    if any(WHOLE_FILE in each.versions for each in (source, deployed)):
        source, deployed, base = source.without_keys(), deployed.without_keys(), base.without_keys()
    keys = source.replaced_keys(deployed).difference(supplied)
    # A newer file is a hotfix's own rotation. But one that only rotates `token` still has the old `password`.
    if source.modified and deployed.modified and source.modified > deployed.modified:
        keys = {key for key in keys if source.versions[key] == base.versions.get(key)}
    return OlderFile(name, tuple(sorted(keys - {WHOLE_FILE}))) if keys else None


def older_secret_stop(files: Sequence[OlderFile], *, is_older_script: bool) -> Stop:
    """Return the stop of a unit that would get earlier values from these files."""
    why = f"it would restore an earlier value of {enumerated(files)}, which may have been revoked"
    if is_older_script:  # One approval lifts both stops, so the person must read both.
        why += "; it is also an older version of a script that may be a migration"
    return approval_stop(Cause.OLDER_SECRET, why)


def held_secret_warning(environment: str, unit: str, files: Sequence[OlderFile]) -> Diagnostic:
    """Warn that a rolled-back unit keeps the earlier values of these files, which the source has rotated."""
    message = (
        f"unit {unit} of {environment} keeps the earlier value of {enumerated(files)}, which may have been revoked: "
        "the rotation waits until the unit is resumed"
    )
    fix = Sentence(resume_after_fix(environment, unit), "; a revert that keeps the new secret counts as a fix")
    return Diagnostic(Code.SECRET_HELD, message, fix, Severity.WARNING, environment, unit)


def with_hidden_losses(row: UnitReport) -> UnitReport:
    """Name the losses in the plan of a unit that waits for an older secret, because its digest approves them too."""
    if row.cause is not Cause.OLDER_SECRET:
        return row
    deletions = (f"delete or replace {each}" for each in unlisted_losses(row))
    lost = enumerated([*data_losses(row.kind, row.resources or ()), *deletions])
    if not lost:
        return row
    return replace(row, reason=Clauses(row.reason, f"it would also {lost}, which can lose data"))
