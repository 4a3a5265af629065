"""Lay out the files that `nyl discover` adds to a project.

Converting an Application gives an *outcome*: a *draft* of its Release, its target and its Argo CD `settings`. The
Application `api` in the AppProject `default` then becomes these files:

    applications/default/api.yaml                   its Release, built from the draft
    applications/default/_application-group.yaml    a group: the settings that the directory's Releases share
    targets/in-cluster.yaml                         a target: the cluster to which the group is deployed

`assign_group_directories` sets each draft's directory. When the drafts are complete, `project_files` lists the files.
"""

import json
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from nyl.adoption.argocd.documents import documents_text, group_spec, group_text, release_text
from nyl.adoption.argocd.drafts import Draft
from nyl.adoption.argocd.outcomes import ConversionOutcome
from nyl.adoption.argocd.targets import TargetChoice, resource, resource_name, unique_name
from nyl.kubernetes.declared.groups import GROUP_FILE_STEM
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.model.resources import ProjectManagement

_PREFERRED_DIRECTORIES = ("applications", "releases")


def assign_group_directories(session: RenderSession, outcomes: Sequence[ConversionOutcome]) -> None:
    """Give the drafts with the same target, AppProject and settings one directory, named after the AppProject."""
    groups: dict[tuple[str, str, str], list[Draft]] = {}
    for outcome in outcomes:
        if outcome.draft and outcome.target:
            argocd_project = outcome.draft.application.spec.project
            settings = json.dumps(outcome.settings, sort_keys=True)
            groups.setdefault((outcome.target.name, argocd_project, settings), []).append(outcome.draft)
    target_names = {*session.declarations.targets, *(target for target, _, _ in groups)}
    root = _groups_directory(session)
    existing_entries = {path[len(root) + 1 :].partition("/")[0] for path, _ in session.tree.under(root)}
    taken = {*session.declarations.groups, *existing_entries}
    # If several groups want the same name, the largest gets it without a suffix.
    for key in sorted(groups, key=lambda key: (-len(groups[key]), key)):
        target, argocd_project, _ = key
        drafts = groups[key]
        name = resource_name(f"{target}-{argocd_project}" if len(target_names) > 1 else argocd_project)
        if name in taken and len(drafts) == 1:
            name = resource_name(f"{name}-{drafts[0].name}")
        name = unique_name(name, taken)
        taken.add(name)
        for draft in drafts:
            draft.directory = f"{root}/{name}"


def _groups_directory(session: RenderSession) -> str:
    """Return the parent directory for new groups. Skip one that has files but no groups: Argo CD may be syncing it."""
    tree = session.tree
    group_files = [group.location.file for group in session.declarations.groups.values()]
    for name in _PREFERRED_DIRECTORIES:
        path = posixpath.join(tree.project_folder, name)
        is_new = not any(tree.under(path))
        if is_new or any(file.startswith(f"{path}/") for file in group_files):
            return path
    return posixpath.join(tree.project_folder, "nyl-releases")


def project_files(session: RenderSession, outcomes: Sequence[ConversionOutcome]) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of each group, Release, supporting file and new target."""
    groups: dict[str, list[ConversionOutcome]] = {}
    for outcome in outcomes:
        if outcome.draft is not None:
            groups.setdefault(outcome.draft.directory, []).append(outcome)
    projects = _ProjectDefinitions(session)
    new_resources: dict[str, list[Mapping[str, Any]]] = {}
    for directory, members in sorted(groups.items()):
        target = members[0].target
        assert target is not None
        # Targets can share a Cluster or ArgoCDInstance, which only the first target's file declares.
        declared = [item for items in new_resources.values() for item in items]
        new_resources.setdefault(target.name, []).extend(item for item in target.resources if item not in declared)
        yield from _group_files(directory, members, target, projects)
    for name, resources in new_resources.items():
        if resources:
            path = posixpath.join(session.tree.project_folder, f"targets/{name}.yaml")
            yield path, documents_text(resources).encode()


def _group_files(
    directory: str, members: Sequence[ConversionOutcome], target: TargetChoice, projects: _ProjectDefinitions
) -> Iterator[tuple[str, bytes]]:
    """Yield a directory's `_application-group.yaml`, and its Releases with their supporting files."""
    drafts = [member.draft for member in members if member.draft]
    project_ref, new_definitions = projects.reference(drafts[0].application.spec.project)
    spec = group_spec({**project_ref, **members[0].settings}, drafts)
    group = resource("ApplicationGroup", posixpath.basename(directory), spec, target.labels)
    text = documents_text(new_definitions) + "---\n" if new_definitions else ""
    text += group_text(group, drafts)
    yield f"{directory}/{GROUP_FILE_STEM}.yaml", text.encode()
    for draft in drafts:
        yield draft.file, release_text(draft, spec).encode()
        yield from draft.files.items()


class _ProjectDefinitions:
    """Finds or creates the AppProjectDefinition through which a group refers to an AppProject.

    A new definition is `External`: the AppProject already exists, and nyl does not take over its management.
    """

    def __init__(self, session: RenderSession) -> None:
        self._name_by_app_project = {
            (definition.manifest.get("metadata") or {}).get("name", name): name
            for name, definition in session.declarations.projects.items()
        }

    def reference(self, app_project: str) -> tuple[dict[str, str], list[dict[str, Any]]]:
        """Return a group's `projectRef` field, and the definition if it is new."""
        if app_project in ("", "default"):
            return {}, []
        if app_project in self._name_by_app_project:
            return {"projectRef": self._name_by_app_project[app_project]}, []
        name = unique_name(resource_name(app_project), self._name_by_app_project.values())
        self._name_by_app_project[app_project] = name
        spec: dict[str, Any] = {"management": ProjectManagement.EXTERNAL.value}
        if name != app_project:
            spec["manifest"] = {
                "apiVersion": "argoproj.io/v1alpha1",
                "kind": "AppProject",
                "metadata": {"name": app_project},
            }
        return {"projectRef": name}, [resource("AppProjectDefinition", name, spec)]
