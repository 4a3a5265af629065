"""Keep a run from acting on a source commit whose changes its branch has since undone.

Suppose that one commit removes `cache`, and the *tip*, the branch's newest commit, restores it. A late job for the
first commit must not tear `cache` down:

1. `reverted_changes` finds the files and fields of each unit that the tip has reverted.
2. `undone_work` lists the work that the tip undoes, and `superseded_error` then stops the run.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Any

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.pointers import field_path, join
from nyl.core.sentences import Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.rules.removal.lifecycle import Kind
lazy from nyl.engine.rules.advice.next_steps import newer_commit_step

_ABSENT = sentinel("_ABSENT")


class UnitVersion(Struct, frozen=True):
    """A unit's spec and files in one commit. Both are empty if the unit does not exist there."""

    spec: Mapping[str, Any] = {}
    """The fields that count in the execution key, with unresolved references."""
    files: Mapping[tuple[str, str], tuple[str, bool]] = {}
    """Maps `(source_field, path)` to `(digest, is_executable)`.

    `source_field` is the spec field that supplies the file, such as `/source`, or "" for a file of the commit itself.
    """


class Execution(Struct, frozen=True):
    """A unit that would run. It is *unchanged* at a commit if its spec and files there equal the deployed ones."""

    kind: Kind
    unchanged_at_source: bool
    unchanged_at_tip: bool
    reverted: tuple[str, ...] = ()
    """The files and fields that the run would change, and that the tip has restored to an earlier version."""


class PendingWork(Struct, frozen=True):
    """The work of a run, by unit."""

    executions: Mapping[str, Execution]
    deletions: Mapping[str, Kind]
    """The units that would be torn down, retained or released."""
    renames: Mapping[str, str]
    """Old name -> new name."""


class TipUnits(Struct, frozen=True):
    """The units that a commit after the source commit declares. That is usually the tip."""

    kinds: Mapping[str, Kind]
    former_names: Set[str] = frozenset()
    """The old names of the units that were renamed after the source commit."""
    retained: Set[str] = frozenset()
    """The removed units whose newest declaration has `deletionPolicy: Retain`."""


def undone_work(work: PendingWork, tip: TipUnits) -> list[str]:
    """Describe the work that the tip undoes, in phrases such as "declares cache again".

    A unit that runs only because of a producer, drift or a retry has no change of its own that the tip could revert.
    """
    undone = []
    for name, execution in work.executions.items():
        if tip.kinds.get(name) != execution.kind:
            undone.append(f"no longer declares {name}")
        elif execution.reverted:
            undone.append(f"reverts the change to {name} ({enumerated(execution.reverted, 3)})")
        elif execution.unchanged_at_tip and not execution.unchanged_at_source:
            undone.append(f"reverts the change to {name}")
    for name, kind in work.deletions.items():
        if tip.kinds.get(name) == kind:
            undone.append(f"declares {name} again")
        elif name in tip.former_names:
            undone.append(f"keeps {name} under another name")
        elif name in tip.retained:
            undone.append(f"retains {name}")
    return undone + [f"renames {new} back to {old}" for old, new in work.renames.items() if old in tip.kinds]


def has_own_change(version: UnitVersion, bases: Sequence[UnitVersion]) -> bool:
    """Return whether a branch has edited a unit: its spec or one of its files differs from every merge base."""
    if all(version.spec != base.spec for base in bases):
        return True
    keys = {key for each in (version, *bases) for key in each.files}
    return any(all(version.files.get(key) != base.files.get(key) for base in bases) for key in keys)


def missing_changes(before: UnitVersion, after: UnitVersion, other: UnitVersion) -> tuple[str, ...]:
    """Return the files and fields that changed from `before` to `after`, but still have their old value in `other`.

    If `size` is 1 in `before`, 2 in `after` and 1 in `other`, the result is `spec.size`. If it is 3 in `other`, the
    result is empty. A file that `after` added and that `other` lacks counts too.
    """
    files: list[str] = []
    for key in sorted({*before.files, *after.files}):
        original = before.files.get(key)
        if after.files.get(key) != original and other.files.get(key) == original:
            _source_field, path = key
            files.append(path)
    fields = (field_path(pointer, "spec") for pointer in _missing_fields(before.spec, after.spec, other.spec, ""))
    return (*files, *fields)


def reverted_changes(earlier: Sequence[UnitVersion], source: UnitVersion, later: UnitVersion) -> tuple[str, ...]:
    """Return the files and fields that a run would change, and that `later` has restored to an earlier version.

    `earlier` has the versions before `source`, newest first, and ends with the deployed one. Suppose that `size: 1` is
    deployed, and that two commits raise it to 2 and then to 3, which is `source`. Reverting only the second commit
    restores 2, so `later` is compared with every earlier version.
    """
    if not earlier:
        return ()
    deployed = earlier[-1]
    restored: set[str] = set()
    for version in earlier:
        restored.update(missing_changes(before=version, after=source, other=later))
    return tuple(change for change in _changes(deployed, source) if change in restored)


def _changes(before: UnitVersion, after: UnitVersion) -> tuple[str, ...]:
    return missing_changes(before, after, other=before)  # `before` lacks every change


def superseded_error(environment: str, source: str, tip: str, undone: list[str]) -> NylError:
    """Build the error for a run whose work the tip undoes."""
    on_purpose = f"; to deploy the older commit on purpose, add `--source {source} --no-destroy`"
    return NylError(
        Code.SOURCE_SUPERSEDED,
        f"Source commit {source} is superseded in {environment}: the newer commit {tip} {enumerated(undone)}.",
        Sentence(newer_commit_step(environment), Phrase(on_purpose, in_workflow="")),
        environment=environment,
    )


def tip_warning(environment: str, message: str, unit: str) -> Diagnostic:
    """Build the warning that this run skips a unit's destructive work, and leaves it to the run for the tip."""
    fix = newer_commit_step(environment)
    return Diagnostic(Code.SOURCE_SUPERSEDED, message, fix, Severity.WARNING, environment, unit)


def invalid_tip_warning(environment: str, message: str) -> Diagnostic:
    """Build the warning that the tip's configuration has an error, so that its own run fails. It names no unit."""
    return Diagnostic(Code.SOURCE_SUPERSEDED, message, invalid_tip_step(environment), Severity.WARNING, environment)


def with_invalid_tip_fix(environment: str, diagnostics: Sequence[Diagnostic]) -> Sequence[Diagnostic]:
    """If there is an `invalid_tip_warning`, make each `tip_warning` advise correcting the tip too."""
    tip_warnings = [each for each in diagnostics if each.code is Code.SOURCE_SUPERSEDED]
    is_tip_invalid = any(each.unit is None for each in tip_warnings)
    if not is_tip_invalid:
        return diagnostics
    fix = invalid_tip_step(environment)
    return [replace(each, fix=fix) if each in tip_warnings else each for each in diagnostics]


def _missing_fields(before: object, after: object, other: object, pointer: str) -> Iterator[str]:
    """Yield the JSON pointers of `missing_changes`. Mappings and lists are compared member by member."""
    if _is_same(before, after):
        return
    old_members, new_members, other_members = map(_members, (before, after, other))
    both_empty = not old_members and not new_members
    # Compare the values as a whole if one is a scalar, or if there are no members to compare, as after adding `[]`.
    if old_members is None or new_members is None or other_members is None or both_empty:
        if _is_same(before, other):
            yield pointer
        return
    for key in sorted({*old_members, *new_members}):
        yield from _missing_fields(
            old_members.get(key, _ABSENT),
            new_members.get(key, _ABSENT),
            other_members.get(key, _ABSENT),
            join(pointer, key),
        )


def _members(value: object) -> Mapping[str, object] | None:
    """Return the members of a mapping, a list or an absent value, or None for a scalar."""
    if isinstance(value, list):
        return {str(index): item for index, item in enumerate(value)}
    if isinstance(value, Mapping):
        return value
    return {} if value is _ABSENT else None


def _is_same(value: object, other: object) -> bool:
    if value is _ABSENT or other is _ABSENT:
        return value is other
    return canonical_json(value) == canonical_json(other)  # as in execution keys, 1 equals 1.0 but not true


def invalid_tip_step(environment: str) -> str:
    """Return the fix for work that waits because the newer commit is invalid, so that its own run fails."""
    reconcile = command("reconcile", environment)
    on_terminal = Sentence("run `git pull`, push a commit that corrects the error, then run ", reconcile)
    return Sentence(Phrase(on_terminal, in_workflow="push a commit that corrects the error in the newer commit"))
