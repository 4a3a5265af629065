"""Warn if a commit that is deployed with --source has changes that only a promotion can deliver.

Suppose that dev builds an image, and prod receives its digest through a promotion. A hotfix to the image's files
changes none of prod's units, so `nyl reconcile -e prod --source hotfix` *keeps* the broken image. So does --source with
the previous release. Both get a warning, and the hotfix also exits 2, because its own change is not deployed.

`kept_value_warnings` follows each promoted value that prod reads back to the units that produce it, through any
number of stages. It then compares those units at the source commit and at the promoted one. This reads only the two
commits, because production's job may have no access to the states of earlier stages.

A path that promotes only values is not checked. Its values never follow the target's commit, with or without --source.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.exits import Exit
from nyl.core.pointers import get, lies_in
from nyl.core.sentences import REASON, Clauses, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.references import read_promotion_references, read_references
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.promotions import source_path, upstream_environments
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.source_commit.positions import SourceAncestry
from nyl.git.merges import fetch_merge_base
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, PromotionPath, ValueSelector
from nyl.project.units import RenderedUnit
from nyl.state.model.snapshot import StateSnapshot


class _KeptValues(Struct, frozen=True):
    """The `names` of the values that an environment reads from the last of `paths`, which has `promoted` a commit."""

    names: set[str]
    paths: Sequence[PromotionPath]
    promoted: str


def kept_value_warnings(
    workspace: Workspace, prepared: PreparedEnvironment, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Return NYL-PROMOTION-KEPT if the source commit would produce other values than the promoted ones."""
    kept = _kept_values(prepared, snapshot)
    if kept is None:
        return ()
    name = prepared.name
    commit = prepared.source.commit
    values, promoted = kept.names, kept.promoted
    changes = _changes_by_value(workspace, prepared, kept, promoted)
    if changes is None:
        consequence = f"That commit is unavailable, so nyl cannot check whether commit {commit[:12]} changes the build."
    elif changes:
        values = set(changes)
        units = enumerated(sorted(set[str]().union(*changes.values())))
        consequence = f"It does not get the changes to {units} in commit {commit[:12]}."
    else:
        return ()
    noun = "value" if len(values) == 1 else "values"
    message = f"{name} keeps the promoted {noun} {enumerated(sorted(values))} of commit {promoted[:12]}. {consequence}"
    return (Diagnostic(Code.PROMOTION_KEPT, message, _fix(workspace, prepared, promoted), Severity.WARNING, name),)


def with_unpromoted_builds(
    report: EnvironmentReport, workspace: Workspace, prepared: PreparedEnvironment, snapshot: StateSnapshot
) -> EnvironmentReport:
    """Make the plan or the run of a hotfix exit 2 if part of it needs a promotion. Do not call this for a rollback."""
    builds = _unpromoted_builds(workspace, prepared, snapshot)
    if not builds:
        return report
    return replace(report, unpromoted_builds=builds, exit_hints=(*report.exit_hints, Exit.WAITING))


def _unpromoted_builds(workspace: Workspace, prepared: PreparedEnvironment, snapshot: StateSnapshot) -> tuple[str, ...]:
    """Return the units that a hotfix itself changes, and whose results the environment only gets by a promotion.

    A hotfix of an older release also lacks the later changes to a build, which it was never meant to deploy. The
    result is empty if the history is unavailable.
    """
    source = prepared.source
    is_hotfix = source.override is not None and not prepared.keeps_commit
    kept = _kept_values(prepared, snapshot) if is_hotfix else None
    if kept is None:
        return ()
    differing = _changed_builds(workspace, prepared, kept, kept.promoted)
    if not differing:
        return ()
    with suppress(NylError):
        if base := fetch_merge_base(SourceRemote(workspace).refs, source.commit, kept.promoted):
            return tuple(sorted(differing & _changed_builds(workspace, prepared, kept, base)))
    return ()


def _kept_values(prepared: PreparedEnvironment, snapshot: StateSnapshot) -> _KeptValues | None:
    """Return the values that the units read from the promotion of another commit, or None if there are none."""
    if not snapshot.promotions:
        return None
    # The units refer to the paths of their own commit, which may since have been renamed.
    project = prepared.rendered.project
    paths = _paths_to(project, project.environments[prepared.name])
    record = snapshot.promotions.get(paths[-1].name) if paths else None
    if record is None or record.source_commit == prepared.source.commit:
        return None
    references = (reference for unit in prepared.units.values() for reference in unit.promotions)
    names = {reference.value for reference in references if reference.path == record.path} & record.values.keys()
    return _KeptValues(names, paths, record.source_commit) if names else None


def _paths_to(project: Project, environment: Environment) -> list[PromotionPath]:
    """Return the paths that a commit takes to an environment, in order."""
    stages = upstream_environments(project, environment)
    if not stages:
        return []
    return [path for stage in (*stages, environment) if (path := source_path(project, stage))]


def _changes_by_value(
    workspace: Workspace, prepared: PreparedEnvironment, kept: _KeptValues, other: str
) -> dict[str, set[str]] | None:
    """Return the values whose units differ in the commit `other`, with those units. None if it is unavailable."""
    # An outage must not stop a hotfix.
    with suppress(NylError):
        if SourceRemote(workspace).has_commit(other):
            comparison = _Comparison(workspace, prepared, other)
            return {name: units for name in kept.names if (units := set(comparison.changed_units(kept.paths, name)))}
    return None


def _changed_builds(workspace: Workspace, prepared: PreparedEnvironment, kept: _KeptValues, other: str) -> set[str]:
    changes = _changes_by_value(workspace, prepared, kept, other) or {}
    return set[str]().union(*changes.values())


class _Comparison:
    """Compares the earlier stages' units at the source commit and at the commit `other`."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment, other: str) -> None:
        self._workspace = workspace
        self._target_units = prepared.units
        self._commit = prepared.source.commit
        self._other = other
        self._versions = cache(partial(UnitVersions, workspace))

    def changed_units(self, paths: Sequence[PromotionPath], value: str) -> Iterator[str]:
        """Yield the changed units behind a value of the last path."""
        *earlier_paths, path = paths
        selector = path.values.get(value)
        versions = self._versions(path.from_environment)
        units = versions.units_at(self._commit)
        if selector is None or selector.unit not in units:
            return
        selected = units[selector.unit]
        if selector.input is None:
            origins = {selected.name}
            passed_on = set[str]()
        else:
            # The selected unit only received the value, from another unit, a promotion or its declaration.
            origins = self._producers_at(selected, selector.input + selector.pointer)
            passed_on = self._promoted_values_at(selected, selector.input + selector.pointer)
            if not (origins or passed_on) and self._has_changed_input(versions, selector):
                yield selected.name

        for name in {each for origin in origins for each in versions.with_producers(origin, self._commit)}:
            passed_on |= self._promoted_values_at(units[name], "")
            has_changed = versions.version(name, self._commit) != versions.version(name, self._other)
            if has_changed and not self._is_deployed_by_target(name, is_origin=name in origins):
                yield name
        if earlier_paths:
            for earlier_value in passed_on:
                yield from self.changed_units(earlier_paths, earlier_value)

    def _is_deployed_by_target(self, name: str, *, is_origin: bool) -> bool:
        """Return whether the target gets a unit's changes by running that unit itself, as for a network."""
        unit = self._target_units.get(name)
        if unit is None:
            return False
        # A target that builds the image too still deploys the promoted one. In contrast, a unit that reads a promoted
        # value is a deployment, which only repeats the image as its output.
        return not is_origin or bool(unit.promotions)

    def _producers_at(self, unit: RenderedUnit, pointer: str) -> set[str]:
        """Return the units that a part of a spec reads in its own environment."""
        references = read_references(unit, self._workspace.driver_of(unit).reference_fields, Problems().add)
        producers = (each.producer for each in references if _overlap(each.pointer, pointer))
        return {producer.unit for producer in producers if producer.environment is None}

    def _promoted_values_at(self, unit: RenderedUnit, pointer: str) -> set[str]:
        references = read_promotion_references(unit, self._workspace.driver_of(unit).reference_fields, Problems().add)
        return {each.value for each in references if _overlap(each.pointer, pointer)}

    def _has_changed_input(self, versions: UnitVersions, selector: ValueSelector) -> bool:
        def declared_at(commit: str) -> Any:
            with suppress(KeyError, ValueError):
                return get(versions.units_at(commit)[selector.unit].spec, f"{selector.input}{selector.pointer}")
            return None

        return bool(declared_at(self._commit) != declared_at(self._other))


def _overlap(pointer: str, other: str) -> bool:
    return lies_in(pointer, other) or lies_in(other, pointer)


def _fix(workspace: Workspace, prepared: PreparedEnvironment, promoted: str) -> str:
    """Return the commands that deliver the source commit's build, along the paths in the working tree."""
    commit = prepared.source.commit
    paths = _paths_to(workspace.worktree, prepared.environment)
    if not paths:
        return f"choose a commit in which {prepared.name} no longer receives promotions"
    *earlier_paths, last_path = paths
    stages = upstream_environments(workspace.worktree, prepared.environment)
    names = " and ".join(stage.name for stage in stages)
    is_older = is_merged = True  # If the history is unavailable, the advice must be safe for an older release.
    with suppress(NylError):
        ancestry = SourceAncestry(workspace, stages[0].source)
        is_older = ancestry.is_older(commit, promoted)
        is_merged = is_older or ancestry.is_merged(commit)
    last_step = _promotion_step(last_path, commit, is_rollback=is_older)
    # The stages receive a merged commit anyway. Deploying it there again could take them back to an older release.
    if is_merged:
        return Sentence(f"once this commit has passed through {names}, run ", last_step)
    # The ID is not abbreviated, because a shallow clone can fetch a commit only by its full ID.
    build = command("reconcile", stages[0].name, source=commit)
    return Clauses(
        Sentence(f"unless this commit has passed through {names}, first replace the version there: run ", build),
        *(Sentence("then run ", _promotion_step(path, commit)) for path in earlier_paths),
        Sentence(f"to deliver it to {prepared.name}, run ", last_step),
    )


def _promotion_step(path: PromotionPath, commit: str, *, is_rollback: bool = False) -> Sentence:
    promote = command("promote", path=path.name, revision=commit[:12], reason=REASON)
    reconcile = command("reconcile", path.to_environment, no_destroy=is_rollback)
    # The workflow `nyl-promote` also deploys.
    return Sentence(promote, Phrase(Sentence(" and ", reconcile), in_workflow=""))
