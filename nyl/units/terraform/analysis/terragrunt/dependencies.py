"""List the directories that a Terragrunt unit depends on, without running Terragrunt."""

from collections.abc import Mapping
from typing import Any

from nyl.core.diagnostics import Location
from nyl.units.source_analysis import Link, Links
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.variables import RootVariables


def read_links(spec: Mapping[str, Any], tree: SourceTree, directory: str) -> Links:
    """Read the `dependency` and `dependencies` blocks of the unit in a resolved directory."""
    config = TerragruntConfig(tree, directory, RootVariables(spec, ()).environment).evaluate()
    dependencies = (each for each in config.enabled_dependencies if each.directory != directory)
    found = [
        Link(f"dependency {each.address}" if each.name else "an entry of `dependencies`", each.location, each.directory)
        for each in dependencies
    ]
    for path in (config.path, *config.includes):
        if path.endswith(".json") and _may_have_dependencies(tree.read(path) or b""):
            found.append(Link("a dependency in this JSON file", Location(path), None))
    submodules = config.reads.required.intersection(tree.entries.submodules)  # their files may declare more
    return Links(tuple(dict.fromkeys(found)), frozenset(submodules))


def _may_have_dependencies(json_text: bytes) -> bool:
    return any(key in json_text for key in (b'"dependency"', b'"dependencies"', b'"include"'))
