"""List the commits locked by ApplicationGroup sources and `fromGit` bindings."""

from collections.abc import Iterator, Mapping

from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.pointers import join
from nyl.kubernetes.declared.declarations import Declarations, collect_declarations
from nyl.kubernetes.declared.groups import render_group
from nyl.kubernetes.declared.spec_rendering import spec_line
from nyl.kubernetes.declared.targets import EffectiveTarget, effective_target, select_target, selected_groups
from nyl.kubernetes.inputs.bindings import ROOT
from nyl.kubernetes.model.resources import DeploymentTarget, GroupDocument
from nyl.project.editing.source_locks import SourceLock
from nyl.project.loading.discovery import Project
from nyl.project.repositories import resolve_repository

_COMMIT = "/source/commit"


def kubernetes_locks(project: Project, target: str | None = None) -> list[SourceLock]:
    """Return the distinct locks of one target or all targets, including those of disabled groups.

    Raises NYL-TARGET-UNKNOWN, or all resource and template errors together.
    """
    problems = Problems()
    declarations = collect_declarations(project, problems)
    if target is None:
        chosen = _targets(declarations, problems)
    else:
        problems.raise_any()
        chosen = [select_target(declarations, target)]
    locks: set[SourceLock] = set()
    for effective in chosen:
        locks.update(_binding_locks(project, declarations, effective.target, problems))
        for document in selected_groups(declarations, effective.target):
            try:
                locks.update(_group_locks(document, effective, declarations))
            except NylError as error:
                problems.add(error)
    problems.raise_any()
    return sorted(locks)


def _targets(declarations: Declarations, problems: Problems) -> list[EffectiveTarget]:
    targets = []
    for target in declarations.targets.values():
        try:
            targets.append(effective_target(declarations, target))
        except NylError as error:
            problems.add(error)
    return targets


def _group_locks(document: GroupDocument, target: EffectiveTarget, declarations: Declarations) -> Iterator[SourceLock]:
    group = render_group(document, target, declarations)
    source = group.source if group is not None else None
    if source is not None and source.commit is not None and source.revision is not None:
        location = Location(document.location.file, spec_line(document, target.templates, _COMMIT))
        repository = source.repository.url if source.repository is not None else None
        yield SourceLock(location, f"ApplicationGroup {document.name}", source.revision, source.commit, repository)


def _binding_locks(
    project: Project, declarations: Declarations, target: DeploymentTarget, problems: Problems
) -> Iterator[SourceLock]:
    for key, inputs in target.release_inputs.items():
        for name, binding in inputs.items():
            if "fromGit" not in binding:
                continue
            lock: Mapping[str, str] = binding["fromGit"]
            line = project.resource_line(target.location, join(ROOT, key, name, "fromGit", "commit"))
            location = Location(target.location.file, line)
            try:
                repository = resolve_repository(lock, declarations.repositories, location)
            except NylError as error:
                problems.add(error)
                continue
            url = repository.url if repository is not None else None
            yield SourceLock(location, f"DeploymentTarget {target.name}", lock["revision"], lock["commit"], url)
