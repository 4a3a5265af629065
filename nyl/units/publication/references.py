"""Convert a target's `fromUnit` and `fromPromotion` bindings to references of its unit. Disabled groups are ignored."""

from collections.abc import Mapping
from typing import Any

from nyl.core.diagnostics import NylError, Problems
from nyl.core.pointers import join
from nyl.kubernetes.declared.declarations import Declarations, collect_declarations
from nyl.kubernetes.declared.group_releases import group_releases
from nyl.kubernetes.declared.groups import render_groups
from nyl.kubernetes.declared.target_documents import target_document, written_bindings
from nyl.kubernetes.declared.targets import effective_target
from nyl.kubernetes.model.resources import ApplicationGroup, ReleaseAddress
from nyl.project.loading.discovery import Project
from nyl.project.units import REFERENCE_KEYS
from nyl.units.publication.releases import RELEASES, Releases


def unit_references(project: Project, target: str) -> tuple[Releases, Mapping[str, str]]:
    """Return the references by Release and input, and their types by pointer. Skip invalid groups and Releases."""
    declarations = collect_declarations(project, Problems())
    groups = _enabled_groups(declarations, target)
    document, _ = target_document(project, target)
    releases: dict[str, dict[str, Any]] = {}
    for source in sorted(REFERENCE_KEYS):
        for key, name, reference in written_bindings(document, source):
            if key.partition("/")[0] in groups:
                releases.setdefault(key, {})[name] = {source: dict(reference)}
    return releases, _types(declarations, groups, releases)


def _enabled_groups(declarations: Declarations, target: str) -> dict[str, ApplicationGroup]:
    if target not in declarations.targets:
        return {}
    try:
        effective = effective_target(declarations, declarations.targets[target])
    except NylError:
        return {}
    groups = render_groups(declarations, effective, Problems())
    return {name: group for name, group in groups.items() if group.enabled}


def _types(declarations: Declarations, groups: Mapping[str, ApplicationGroup], releases: Releases) -> dict[str, str]:
    """Return the input types that local Releases declare."""
    local = [group for group in groups.values() if not group.source.is_remote]
    try:
        declared_releases = group_releases(local, lambda group: declarations.releases)
    except NylError:
        return {}
    types = {}
    for key, inputs in releases.items():
        group, _, name = key.partition("/")
        release = declared_releases.get(ReleaseAddress(group, name))
        for input_name in inputs:
            declared = release.document.inputs.get(input_name) if release else None
            if declared is not None:
                types[join("", RELEASES, key, input_name)] = declared.type
    return types
