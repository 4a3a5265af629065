"""Find the files that a Terragrunt unit reads, which go into its execution key and its checkout.

Suppose that `live/app/terragrunt.hcl` includes `root.hcl`, and sets `terraform.source` to `../../modules/app`:

1. `_read_config` finds both `.hcl` files. `config.reads` collects the files, and the paths that cannot be resolved.
2. `_injected_module_sources` finds any `module` blocks that Terragrunt generates in or copies into `modules/app`.
3. `_add_source_modules` finds `modules/app`. It is analyzed like a Terraform unit, as are the modules from step 2.

In the result, `required` has the files that the unit reads, and `possible` those that it may read.
In an evaluated path, `CLONE` stands for the repository root, and `ANY` for text that nyl cannot determine.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from nyl.core.diagnostics import Diagnostic, Location
from nyl.units.inputs import DeclaredSource, DiscoveredInputs
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import Module, RootVariables, version_files
from nyl.units.terraform.analysis.file_reads import FileReads
from nyl.units.terraform.analysis.input_discovery import discover_inputs
from nyl.units.terraform.analysis.scan import can_move, path_warnings, untracked_warning
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig, strings
from nyl.units.terraform.analysis.terragrunt.exclusions import find_exclusion
from nyl.units.terraform.analysis.terragrunt.state import SET_VALUE, passed_state_variables
from nyl.units.terraform.analysis.values import ANY, CLONE

# Captures `../vpc` in `module "vpc" { source = "../vpc" }`.
_LOCAL_MODULE_SOURCE = re.compile(r'\bmodule\b[^{\n]*\{.*?\bsource"?\s*[=:]\s*"(\.\.?/[^"]*)"', re.DOTALL)
_DATA_SOURCE = re.compile(r'^\s*data\s+"', re.MULTILINE)


def discover_terragrunt_inputs(
    spec: Mapping[str, Any], program: str, source: DeclaredSource, project: DeclaredSource
) -> DiscoveredInputs:
    """Analyze the Terragrunt unit in `source`, and its module if that is in the same repository."""
    tree = source.tree
    directory = tree.resolve(source.locate(spec["source"]["path"])).path
    if directory is None:
        return DiscoveredInputs()
    config = _read_config(tree, directory, spec, program)
    # Do this before `_add_source_modules` adds the module's own files to `config.reads`. `analyze` searches those.
    injected_sources = _injected_module_sources(config)
    location = Location(config.path)

    def analyze(module_directory: str) -> DiscoveredInputs:
        return discover_inputs(_module_spec(spec, module_directory), program, source, project)

    # An injected source may be a generated directory. In `config.reads`, it would cause a missing-module warning.
    unreported_reads = FileReads(tree, directory, program)
    modules: list[DiscoveredInputs] = []
    for root in _add_source_modules(config, spec):
        root_inputs = analyze(root.directory)
        modules.append(root_inputs)
        for injected in injected_sources:
            for called in unreported_reads.modules(root.directory, injected, location):
                if not root_inputs.required.issuperset(called.files):  # otherwise the root's analysis covers it
                    modules.append(analyze(called.directory))

    warnings = set(_warnings(config, spec)).union(*(module.warnings for module in modules))
    return DiscoveredInputs(
        required=frozenset(config.reads.required).union(*(module.required for module in modules)),
        possible=frozenset(config.reads.possible).union(*(module.possible for module in modules)),
        warnings=tuple(sorted(warnings, key=lambda warning: (str(warning.location), warning.message))),
        has_outside_inputs=_has_outside_inputs(config) or any(module.has_outside_inputs for module in modules),
        exclusion=find_exclusion(config),
    )


def _read_config(tree: SourceTree, directory: str, spec: Mapping[str, Any], program: str) -> TerragruntConfig:
    """Evaluate the configuration. Its `reads` has the unit's own files, but not yet those of its module."""
    config = TerragruntConfig(tree, directory, RootVariables(spec, ()).environment).evaluate()
    config.add_mentioned_files()
    # Terragrunt copies the unit's files into the module, even if `spec.files` omits them.
    copied = (path for path in tree.files(directory, recursive=False) if not path.endswith(".md"))
    for path in (*copied, *version_files(tree, directory, program), *version_files(tree, directory, "terragrunt")):
        config.reads.add(path)
    return config


def _add_source_modules(config: TerragruntConfig, spec: Mapping[str, Any]) -> list[Module]:
    """Return the local modules that `terraform.source` may name, and add their files and problems to `config.reads`."""
    location = Location(config.path)
    modules = []
    for path in config.sources:
        if path.startswith(ANY):
            config.reads.unbounded.add(location)  # The path could refer to any file.
        elif path.startswith(CLONE):
            from_root = path[len(f"{CLONE}/") :]
            modules += config.reads.modules(caller="", source=f"./{from_root}", location=location)
    # `generate` blocks may write the whole module, and `prepare` may download it.
    if config.setting("terraform", "source") is None or "prepare" in spec:
        config.reads.missing_modules.clear()
    return modules


def _has_outside_inputs(config: TerragruntConfig) -> bool:
    """Return whether the plan depends on data outside the commit, such as a command's output or an unpinned module."""
    reads_outputs = any(each.name and each.is_enabled for each in config.dependencies)
    generates_data = any(map(_DATA_SOURCE.search, _generated_texts(config)))
    return bool(config.commands) or reads_outputs or generates_data or _has_unpinned_source(config)


def _has_unpinned_source(config: TerragruntConfig) -> bool:
    return any(can_move(source, "") for source in config.sources if not source.startswith(CLONE))


def _generated_texts(config: TerragruntConfig) -> Iterator[str]:
    return (text for _, get in config.blocks("generate") for text in strings(get("contents")))


def _injected_module_sources(config: TerragruntConfig) -> set[str]:
    """Return the local `source` of each `module` block in the text that Terragrunt may generate or copy."""

    def sources(content: bytes) -> list[str]:
        return _LOCAL_MODULE_SOURCE.findall(content.decode(errors="replace"))

    # The pattern also matches inside a name, as in `main.tf.json`. `parse` caches its results under the given key.
    paths = (path for path in config.reads.required if re.search(r"\.(tf|tofu|tpl|tmpl)", path))
    files = config.reads.tree.parse("terragrunt-module-calls/1", paths, sources)
    return set[str]().union(*files.values(), *map(_LOCAL_MODULE_SOURCE.findall, _generated_texts(config)))


def _module_spec(spec: Mapping[str, Any], directory: str) -> Mapping[str, Any]:
    """Describe the module as a root module whose variables Terragrunt may set to any value, through `TF_VAR_*`."""
    return {**spec, "source": {"path": f"/{directory}"}, "env": {"optional": ["TF_*"]}}


def _warnings(config: TerragruntConfig, spec: Mapping[str, Any]) -> Iterator[Diagnostic]:
    yield from path_warnings(config.reads, lists_data="files" in spec)
    if "files" not in spec:
        for location in config.syntax_errors:
            yield untracked_warning(location, "The file cannot be parsed, so its inputs are unknown.", "fix the syntax")
        fix = "list the unit's directory and the other files that it reads in `spec.files`"
        last_to_first = sorted(config.commands, reverse=True)
        first_command_by_file = {location.file: location for location in last_to_first}
        for location in first_command_by_file.values():
            yield untracked_warning(location, "nyl cannot determine which files `run_cmd` reads.", fix)
        # `unread` has the invalid files and unknown paths. Skip those that already have a warning from above.
        for location in config.unread - config.reads.unbounded - config.syntax_errors:
            yield untracked_warning(location, "nyl cannot determine which files this configuration reads.", fix)
    for name in passed_state_variables(config, spec):
        problem = f"{name} selects the state, but the unit does not run again when it changes."
        yield untracked_warning(Location(config.path), problem, SET_VALUE)
    if _has_unpinned_source(config):
        problem = "The unit does not run again when its unpinned `source` changes."
        yield untracked_warning(Location(config.path), problem, "set `?ref=` to a commit id or version tag")
