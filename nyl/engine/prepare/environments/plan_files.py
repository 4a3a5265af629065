"""Read the JSON plans that limit a reconcile, as in `nyl reconcile --plan plan.json --shown earlier.json`.

`read_plan_file` reads the file of --plan, a reviewed output of `nyl plan -o json`. `read_shown_files` reads those of
--shown: earlier plans that a person saw, such as a pull request's. The run destroys only what those plans list,
except for the losses that they attribute to the pull request's base branch.

Both use `read_report_file`, as does nyl's GitHub Action.
"""

import hashlib
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec
from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import CommandLine, Sentence
from nyl.engine.rules.plans.permissions import SeenPlan
from nyl.engine.rules.plans.reviewed_plan import ReviewedPlan, ReviewedUnit, ShownUnit
from nyl.units.outcomes import ResourceChange

_REPORT_START = b'{\n  "apiVersion"'
"""Identifies the layout in which `nyl.report.documents` writes JSON: one field per line, and two spaces per level."""

_PLAN_TEXT_START = b'          "changes": '
"""In that layout, starts the line with a unit's plan text: `environments.<name>.units.<name>.changes`."""


class _Diagnostic(Struct, frozen=True):
    code: str


class _Section(Struct, frozen=True):
    """One environment's part of a --plan file."""

    units: Mapping[str, ReviewedUnit]
    project: str | None = None
    """The `project_digest` of the planned project. None after a failure, or with --teardown."""
    replaces: str | None = None
    """The commit that was deployed when the plan was made. Set only if that deployment or the plan used --source."""
    diagnostics: tuple[_Diagnostic, ...] = ()

    def as_reviewed_plan(self, file_digest: str) -> ReviewedPlan:
        # A plan has this warning if it replaces a hotfix, which is a commit that was deployed with --source.
        removes_hotfix = any(each.code == Code.SOURCE_OVERRIDE_ENDED.value for each in self.diagnostics)
        return ReviewedPlan(file_digest, self.units, removes_hotfix, self.replaces)


class _Document(Struct, frozen=True, rename="camel"):
    api_version: Literal["report.nyl/v1"]
    kind: Literal["PlanReport"]
    environments: Mapping[str, _Section]


class _ShownEntry(ShownUnit, frozen=True):
    """A unit's entry in a --shown file."""

    pending_losses: tuple[ResourceChange, ...] | None = None
    """The losses that the merge does not approve. Only a pull request's plan has this field."""

    @property
    def consent(self) -> SeenPlan:
        """What a person accepts by merging the pull request."""
        if self.pending_losses is None:
            return super().consent
        # Omit the digest and the teardown too, because either would approve the pending losses.
        pending = set(self.pending_losses)
        return SeenPlan(resources=tuple(change for change in self.resources if change not in pending))


class _ShownSection(Struct, frozen=True):
    units: Mapping[str, _ShownEntry] = {}
    unattended: bool = False
    reviewed: bool = False


class _ShownDocument(Struct, frozen=True):
    environments: Mapping[str, _ShownSection]


class ShownPlans(Struct, frozen=True):
    """The contents of the `--shown` files."""

    consents: Mapping[str, Mapping[str, list[SeenPlan]]]
    """The changes that a person saw, by environment and unit."""
    unattended: frozenset[str]
    """The environments whose plan for this run no person saw. The GitHub Action notes this in its `--shown` file."""
    reviewed: frozenset[str]
    """The environments whose job a reviewer approved before its plan. Only teardowns and losses must be shown."""


def read_plan_file(file: Path, project: str, environments: Iterable[str]) -> dict[str, ReviewedPlan]:
    """Return each environment's plan. `project` is this project's `project_digest`.

    Raises NYL-USAGE unless the file has this project's plans for all the environments.
    """
    names = tuple(environments)
    plan_command = CommandLine("plan", names, argument="-o json").with_options(preview=True)
    fix = Sentence("create the file in this project with ", plan_command)
    invalid = partial(_invalid, file, fix=fix)
    document, digest = _decode(file, _Document, fix)
    sections = document.environments
    for name in names:
        if name not in sections:
            raise invalid(f"does not contain environment {name}")
        if sections[name].project is None:
            raise invalid(f"has no usable plan for {name}: planning failed, or used --teardown or an older nyl")
        if sections[name].project != project:
            raise invalid("belongs to another project")
    return {name: sections[name].as_reviewed_plan(digest) for name in names}


def read_report_file(file: Path) -> tuple[bytes, str]:
    """Return a JSON report with its plan texts emptied, and the digest of the whole file. Raises OSError.

    The plan texts, such as Terraform's output, can be very large. They are dropped line by line, before the report is
    parsed, so that only one is in memory at a time. A report that was reformatted is returned unchanged.
    """
    content = bytearray()
    digest = hashlib.sha256()
    with file.open("rb") as lines:
        for line in lines:
            digest.update(line)
            is_plan_text = line.startswith(_PLAN_TEXT_START) and content.startswith(_REPORT_START)
            content += _without_text(line) if is_plan_text else line
    return bytes(content), f"sha256:{digest.hexdigest()}"


def read_shown_files(files: Iterable[Path]) -> ShownPlans:
    """Combine the changes that several `--shown` files list. Raises NYL-USAGE."""
    unattended = set[str]()
    reviewed = set[str]()
    shown: dict[str, dict[str, list[SeenPlan]]] = {}
    for file in files:
        document, _ = _decode(file, _ShownDocument, "pass the output of `nyl plan --preview -o json` to --shown")
        for environment, section in document.environments.items():
            if section.unattended:
                unattended.add(environment)
            if section.reviewed:
                reviewed.add(environment)
            units = shown.setdefault(environment, {})
            for name, unit in section.units.items():
                units.setdefault(name, []).append(unit.consent)
    return ShownPlans(shown, frozenset(unattended), frozenset(reviewed))


def _invalid(file: Path, problem: str, fix: str) -> NylError:
    return NylError(Code.USAGE, f"The plan file {file} {problem}.", fix)


def _decode[Decoded](file: Path, kind: type[Decoded], fix: str) -> tuple[Decoded, str]:
    try:
        content, digest = read_report_file(file)
        return msgspec.json.decode(content, type=kind), digest
    except OSError as error:
        raise _invalid(file, f"cannot be read: {error.strerror}", fix) from error
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise _invalid(file, f"is not the output of `nyl plan -o json`: {error}", fix) from error


def _without_text(line: bytes) -> bytes:
    """Turn the line `"changes": "<text>",` into `"changes": "",`. Any other value is left for the parser."""
    value_end = line.rfind(b'"') + 1
    if not _is_json_string(line[len(_PLAN_TEXT_START) : value_end]):
        return line
    return _PLAN_TEXT_START + b'""' + line[value_end:]


def _is_json_string(value: bytes) -> bool:
    try:
        msgspec.json.decode(value, type=str)
    except msgspec.DecodeError, ValueError:
        return False
    return True
