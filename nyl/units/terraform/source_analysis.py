"""Find the Terraform states that a root module reads and writes, and the root modules that have no unit.

Suppose that `app` has a `terraform_remote_state` block for the state that the backend of `vpc` stores. `_remote_states`
for `app` and `_own_state` for `vpc` then name the same state, from which nyl infers that `app` depends on `vpc`.

These functions run in most commands, so they import `root_module`, which evaluates HCL, only when they need it.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from nyl.core.diagnostics import Location
from nyl.units.inputs import DeclaredSource
from nyl.units.source_analysis import Link, Links, SourceAnalysis, UnitDirectory
from nyl.units.source_tree import SourceTree
from nyl.units.sources import source_field
from nyl.units.terraform.analysis.configuration import SUFFIXES, read_module
from nyl.units.terraform.analysis.scan_cache import cached_by_reads
from nyl.units.terraform.inputs import SOURCE
lazy from nyl.units.terraform.analysis.terragrunt.dependencies import read_links
lazy from nyl.units.terraform.analysis.terragrunt.directories import unit_directories
lazy from nyl.units.terraform.analysis.terragrunt.exclusions import listed_exclusion, needs_no_unit
lazy from nyl.units.terraform.discovery import SAMPLES, Role, classify_modules, source_files
lazy from nyl.units.terraform.root_module import RootModule
lazy from nyl.units.terraform.terragrunt.wrapped_module import WrappedModule

_STATE_READERS = ("terraform_remote_state", "tfe_outputs")
_BACKENDS = ("backend", "cloud")
_KEYWORD = re.compile(rb'terraform_remote_state|tfe_outputs|backend(?=\s*"|\s+\w+\s*\{)|cloud(?=\s*\{|"\s*:)')
"""Matches those words. `backend` and `cloud` must look like a block, as in `backend "s3"`, `cloud {` or `"cloud":`."""
_TERRAGRUNT_FILES = ("terragrunt.hcl", "terragrunt.hcl.json")


def source_analysis(spec: Mapping[str, Any], program: str) -> SourceAnalysis:
    """Return the functions that analyze a Terraform, OpenTofu or Terragrunt unit."""
    return SourceAnalysis(
        source_field(SOURCE, spec["source"]),
        requires=partial(_dependency_blocks, spec) if spec.get("terragrunt") else None,
        reads=partial(_remote_states, spec, program),
        provides=partial(_own_state, spec, program),
        undeclared=_undeclared_roots,
        sensitive_outputs=partial(_sensitive_outputs, spec, program),
    )


def _dependency_blocks(spec: Mapping[str, Any], directory: UnitDirectory) -> Links:
    return read_links(spec, directory.tree, directory.path)


def _remote_states(spec: Mapping[str, Any], program: str, directory: UnitDirectory) -> list[Link]:
    # Skip the evaluation if no file in the repository reads a state. `remember` searches once per tree.
    if not directory.tree.remember("terraform-reads-state", _may_read_state):
        return []
    reads = _module_facts(spec, program, directory)["reads"]
    return [Link(block, Location(file, line), state) for block, file, line, state in reads]


def _own_state(spec: Mapping[str, Any], program: str, directory: UnitDirectory) -> list[str]:
    state = _module_facts(spec, program, directory)["own"]
    return [] if state is None else [state]


def _sensitive_outputs(spec: Mapping[str, Any], program: str, directory: UnitDirectory) -> list[str]:
    return list(_module_facts(spec, program, directory)["sensitive"])


def _module_facts(spec: Mapping[str, Any], program: str, directory: UnitDirectory) -> Any:
    """Return `{"own": state, "reads": [(block, file, line, state)], "sensitive": [output]}`, as cacheable JSON data."""
    project = directory.project
    # A cached result is reused while the files that were read are unchanged. The cache records reads from one tree,
    # but a pinned source has a second one. It also misses some reads by Terragrunt's functions. Skip it in both cases.
    if project.tree is not directory.tree or spec.get("terragrunt"):
        return _evaluate_module(spec, program, directory)

    def evaluate(tree: SourceTree) -> Any:  # `tree` records the reads
        recording_directory = UnitDirectory(tree, directory.path, DeclaredSource(tree, project.directory))
        return _evaluate_module(spec, program, recording_directory)

    key = [program, directory.path, project.directory, spec]
    return cached_by_reads(directory.tree, "terraform-states/2", key, evaluate)


def _evaluate_module(spec: Mapping[str, Any], program: str, directory: UnitDirectory) -> dict[str, Any]:
    module_class = WrappedModule if spec.get("terragrunt") else RootModule
    project = directory.project
    try:
        root = module_class(directory.tree, directory.path, program, spec, project.directory, project.tree)
        reads = [(block, location.file, location.line, state) for block, location, state in root.remote_states()]
        sensitive = [name for name, output in root.module.outputs.items() if output.settings.get("sensitive")]
        return {"own": root.state, "reads": reads, "sensitive": sensitive}
    except RecursionError:  # For a very long chain of references, report that the module reads an unknown state.
        return {"own": None, "reads": [("a remote state", directory.path, None, None)], "sensitive": []}


def _may_read_state(tree: SourceTree) -> bool:
    paths = (path for path, _ in tree.entries.ending_with(SUFFIXES))
    return bool(_files_mentioning(tree, paths, _STATE_READERS))


def _files_mentioning(tree: SourceTree, paths: Iterable[str], keywords: tuple[str, ...]) -> list[str]:
    """Return the files that may have one of these blocks. A search is much faster than parsing every module."""
    found = tree.parse("terraform-keywords/1", paths, _keywords)
    return [path for path, words in found.items() if any(word in keywords for word in words)]


def _keywords(content: bytes) -> list[str]:
    return sorted({word.decode() for word in _KEYWORD.findall(content)})


def _undeclared_roots(tree: SourceTree, lacks_unit: Callable[[str], bool]) -> dict[str, Location]:
    """Return the Terragrunt directories and the modules with a backend that `nyl discover` would adopt."""
    modules = _files_mentioning(tree, (path for path, _ in tree.entries.ending_with(SUFFIXES)), _BACKENDS)
    configs = (path for path, _ in tree.entries.ending_with(_TERRAGRUNT_FILES))
    files = {posixpath.dirname(path): path for path in (*modules, *configs)}
    candidates = list(filter(lacks_unit, files))
    if not candidates:
        return {}
    return {directory: Location(files[directory]) for directory in _deployable_directories(tree, candidates)}


def _deployable_directories(tree: SourceTree, directories: Iterable[str]) -> Iterator[str]:
    """Yield the Terragrunt units and root modules, except excluded ones and modules in `SAMPLES` such as `examples`."""
    terragrunt_units = set(unit_directories(tree, source_files(tree)))
    for directory in directories:
        if directory in terragrunt_units:
            if not needs_no_unit(tree, directory):
                yield directory
            continue
        is_left_out = SAMPLES.intersection(directory.split("/")) or listed_exclusion(tree, directory)
        if is_left_out or read_module(tree, directory).backend is None:
            continue
        # This parses every module of the repository, so it is the last check.
        if tree.remember("terraform-roles", classify_modules).get(directory) is Role.ROOT:
            yield directory
