"""Find the files that a Terraform or OpenTofu unit reads in addition to those that it declares.

Only files that can affect the result are added, so a unit that declares all of its inputs keeps its execution key. An
input that the execution key cannot cover produces a warning.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.structs import replace
from nyl.units.inputs import DeclaredSource, DiscoveredInputs
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import SUFFIXES, RootVariables, automatic_var_files, version_files
from nyl.units.terraform.analysis.scan_cache import RecordingVariables, RootScan, cached_scan

__all__ = ["discover_inputs", "version_files"]


def discover_inputs(
    spec: Mapping[str, Any], program: str, source: DeclaredSource, project: DeclaredSource
) -> DiscoveredInputs:
    """Analyze the root module in `source`. Variable files come from `project`."""
    tree = source.tree
    path = source.locate(spec["source"]["path"])
    root = tree.resolve(path).path
    if root is None:
        return DiscoveredInputs()
    request = RootScan(
        program,
        path,
        root,
        declared=tuple(sorted(source.files)),
        listed=tuple(sorted(_data_files(source))) if "files" in spec else (),
        spec={"checkout": spec.get("checkout"), "prepare": "prepare" in spec, "files": "files" in spec},
    )
    var_files = [(tree, file) for file in automatic_var_files(tree, root)]
    var_files += [(project.tree, project.locate(file)) for file in spec.get("varFiles", ())]
    variables = RootVariables(spec, var_files)
    is_private = any(owner.content_id(file) == "" for owner, file in var_files)
    found = cached_scan(_scan, tree, request, RecordingVariables(variables, is_private))
    alternatives = _alternative_files(spec, found.unused)
    if "files" in spec or (alternatives and variables.has_extra_arguments):
        alternatives = set()
    return replace(found, unused=frozenset(alternatives - project.files))


def _scan(tree: SourceTree, request: RootScan, variables: RecordingVariables) -> DiscoveredInputs:
    """Import the evaluator only on a cache miss."""
    from nyl.units.terraform.analysis.scan import scan_root

    return scan_root(tree, request, variables)


def _alternative_files(spec: Mapping[str, Any], paths: frozenset[str]) -> set[str]:
    """Return the variable and backend files among `paths`, if the unit selects its own with the spec."""
    if not (spec.get("varFiles") or spec.get("backendFiles")):
        return set()
    uses_hcl = any(path.endswith(".hcl") for path in spec.get("backendFiles", ()))
    suffixes = (".tfvars", ".tfvars.json", ".tfbackend", *([".hcl"] if uses_hcl else []))
    return {path for path in paths if path.endswith(suffixes)}


def _data_files(source: DeclaredSource) -> frozenset[str]:
    """Return the files selected by those entries of `spec.files` that do not select a module."""
    entries = (paths for paths in source.matches.values() if not any(path.endswith(SUFFIXES) for path in paths))
    return frozenset[str]().union(*entries)
