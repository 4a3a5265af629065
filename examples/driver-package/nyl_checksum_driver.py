"""An example driver: `Checksum` computes the SHA-256 of a directory and can publish it to a file.

apiVersion: checksum.example.com/v1
kind: Checksum
metadata: {name: assets}
spec:
  folder: assets
  publish: /srv/checksums/assets
  outputs: {sha256: {type: string}}
"""

import hashlib
import sys
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

from nyl.api import (
    AwaitingApproval,
    Capability,
    Driver,
    ExecutionContext,
    Failed,
    FailureCategory,
    InputFiles,
    Inputs,
    Outcome,
    Planned,
    PlanOutcome,
    ReceiptFacts,
    RecoveryPolicy,
    Removed,
    ResolvedUnit,
    Succeeded,
    TeardownOrder,
    TeardownOutcome,
    Verified,
    VerifyOutcome,
)

_LOOKED_AFTER = frozenset({Capability.PLAN, Capability.DIGEST, Capability.VERIFY, Capability.TEARDOWN})


class Checksum:
    """Writes one file as a whole, so running it again is always safe."""

    api_version = "checksum.example.com/v1"
    kind = "Checksum"
    behavior_version = 1
    default_timeout = timedelta(minutes=5)
    reference_fields: tuple[str, ...] = ("/publish",)
    neutral_fields: tuple[str, ...] = ()

    def schema(self) -> Mapping[str, Any]:
        """Return the schema of this kind's fields. nyl adds the common ones."""
        folder = {"type": "string", "pattern": "^[^/.][^/]*(/[^/.][^/]*)*$"}
        publish = {"type": "string", "pattern": "^/", "description": "A file to write the checksum to."}
        return {"type": "object", "properties": {"folder": folder, "publish": publish}, "required": ["folder"]}

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        """Support plans, drift checks and teardown only if the checksum is published."""
        return _LOOKED_AFTER if "publish" in spec else frozenset()

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """An interrupted execution may simply run again."""
        return RecoveryPolicy.CONVERGE

    def teardown_recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """An interrupted teardown is also safe to repeat."""
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        """Declare the files in the execution key. With `private`, only these and nyl.toml are checked out."""
        return Inputs(files=(InputFiles((spec["folder"],)),), private=True)

    def plan(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Describe the change to the published file, if any."""
        checksum = _checksum(unit, context)
        return checksum if isinstance(checksum, Failed) else _change(Path(unit.spec["publish"]), checksum)

    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        """Compute the checksum and publish it, unless a different change was approved."""
        checksum = _checksum(unit, context)
        if isinstance(checksum, Failed):
            return checksum
        known = {"sha256": checksum}
        outputs = {name: value for name, value in known.items() if name in unit.outputs}
        if "publish" not in unit.spec:
            return Succeeded(outputs)
        path = Path(unit.spec["publish"])
        change = _change(path, checksum)
        if isinstance(change, Failed):
            return change
        if context.approved_digest not in (None, change.digest):
            return AwaitingApproval(change.digest)
        try:
            _replace(path, checksum)
        except OSError as error:
            return Failed(FailureCategory.EXECUTION, True, f"the checksum could not be published: {error}")
        return Succeeded(outputs, {"published": {"apiVersion": self.api_version, "kind": "PublishedChecksum", **known}})

    def verify(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
        """Check the file for drift. An unreadable file is a failure, not drift."""
        path = Path(unit.spec["publish"])
        found = _published(path)
        if isinstance(found, Failed):
            return found
        if found is None:
            return Verified(True, f"{path} is gone")
        if found != receipt.artifacts["published"]["sha256"]:
            return Verified(True, f"{path} holds another checksum")
        return Verified(False)

    def plan_teardown(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Describe the file that would be deleted."""
        return _planned(f"- {unit.spec['publish']}")

    def teardown(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, order: TeardownOrder
    ) -> TeardownOutcome:
        """Delete the file if it exists."""
        change = _planned(f"- {unit.spec['publish']}")
        if context.approved_digest not in (None, change.digest):
            return AwaitingApproval(change.digest)
        try:
            Path(unit.spec["publish"]).unlink(missing_ok=True)
        except OSError as error:
            return Failed(FailureCategory.EXECUTION, True, f"the checksum could not be removed: {error}")
        return Removed()


def _checksum(unit: ResolvedUnit, context: ExecutionContext) -> str | Failed:
    """Hash the directory's file names and contents. The tool only reads, so a failure has no effects."""
    folder = context.checkout / unit.spec["folder"]
    names = sorted(str(each.relative_to(folder)) for each in folder.rglob("*") if each.is_file())
    if not names:
        return Failed(FailureCategory.EXECUTION, False, f"there is no file below {unit.spec['folder']}")
    tool = ["shasum", "--algorithm", "256"] if sys.platform == "darwin" else ["sha256sum"]
    result = context.run([*tool, "--", *names], cwd=folder, capture_stdout=True)
    if result.exit_code != 0:
        category = FailureCategory.START if result.start_error else FailureCategory.EXECUTION
        return Failed(category, True, result.start_error or result.last_line or f"{tool[0]} failed")
    # The checksum is defined by the output of `sha256sum --zero`, an option that shasum lacks.
    return hashlib.sha256(result.stdout.replace(b"\n", b"\0")).hexdigest()


def _change(path: Path, checksum: str) -> Planned | Failed:
    found = _published(path)
    if isinstance(found, Failed):
        return found
    return _planned("" if found == checksum else f"~ {path}: {found or 'nothing'} -> {checksum}")


def _planned(text: str) -> Planned:
    return Planned(text, f"sha256:{hashlib.sha256(text.encode()).hexdigest()}")


def _published(path: Path) -> str | Failed | None:
    """Return the published checksum, or None if the file does not exist."""
    try:
        return path.read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        return None
    except (OSError, UnicodeError) as error:
        return Failed(FailureCategory.EXECUTION, True, f"{path} could not be read: {error}")


def _replace(path: Path, text: str) -> None:
    """Write the file atomically."""
    new = path.with_name(f".{path.name}.new")
    new.write_text(f"{text}\n", encoding="utf-8")
    new.replace(path)


def drivers() -> tuple[Driver, ...]:
    """Return the package's drivers. The `nyl.drivers` entry point refers to this function."""
    return (Checksum(),)
