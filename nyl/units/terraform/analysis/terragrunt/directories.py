"""Find a repository's Terragrunt units, and the modules that they run, which `nyl discover` must not adopt."""

import posixpath
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import parse_files, read_module
from nyl.units.terraform.analysis.syntax import Expression, HclBlock
from nyl.units.terraform.analysis.terragrunt.config import UNIT_FILES, TerragruntConfig
from nyl.units.terraform.analysis.values import CLONE

STACK_FILE = "terragrunt.stack.hcl"


def unit_directories(tree: SourceTree, files: Sequence[str]) -> list[str]:
    """Return the directories in which Terragrunt runs, without those whose file only configures other units."""
    configs = _configs(tree, files)
    included = {path for config in configs for path in config.includes}
    # Any `run --all` that finds the including unit also finds its sibling.
    siblings = {
        path for config in configs for path in config.includes if _grandparent(path) == _grandparent(config.path)
    }
    parents = {str(each) if each.name else "" for config in configs for each in PurePosixPath(config.path).parents[1:]}

    def is_unit(config: TerragruntConfig) -> bool:
        if read_module(tree, config.directory).files:
            return True
        if config.path in siblings and config.setting("terraform", "source"):
            return True
        is_leaf = config.directory not in parents
        return config.path not in included and bool(is_leaf or config.includes or config.setting("terraform", "source"))

    templates = set(_stack_templates(tree, files))
    return sorted(config.directory for config in configs if config.directory not in templates and is_unit(config))


def stack_directories(files: Sequence[str]) -> list[str]:
    """Return the directories with a stack file, from which Terragrunt generates units."""
    return [posixpath.dirname(path) for path in files if posixpath.basename(path) == STACK_FILE]


def wrapped_directories(tree: SourceTree, files: Sequence[str]) -> Iterator[str | None]:
    """Yield the directories of the local modules and stack templates that Terragrunt runs."""
    for config in _configs(tree, files):
        yield from _local_directories(tree, config.sources)
    yield from _stack_templates(tree, files)


def source_suffixes(tree: SourceTree, files: Sequence[str]) -> set[str]:
    """Return the trailing paths of all text in `source` expressions: `a/b` and `b` for `"${local.url}//a/b?ref=v1"`."""
    parsed = parse_files(tree, (path for path in files if path.endswith(".hcl")), "hcl")
    texts = {text for file in parsed.values() for source in _sources(file) for text in _literals(source)}
    paths = (PurePosixPath(text.partition("?")[0].strip("/")).parts for text in texts)
    return {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}


def _stack_templates(tree: SourceTree, files: Sequence[str]) -> Iterator[str | None]:
    """Yield the directories that stack files copy. Applying one in place would create its resources again."""
    for directory in stack_directories(files):
        stack = TerragruntConfig(tree, directory, lambda _, default: default, [STACK_FILE])
        if stack.syntax_errors:
            continue
        for _, get in stack.blocks("unit"):
            yield from _local_directories(tree, stack.resolve_source(get("source")))


def _local_directories(tree: SourceTree, sources: Sequence[str]) -> Iterator[str | None]:
    return (tree.resolve(source[2:]).path for source in sources if source.startswith(CLONE))


def _grandparent(path: str) -> Sequence[PurePosixPath]:
    return PurePosixPath(path).parents[1:2]


def _sources(file: HclBlock) -> list[Expression]:
    return [block.attributes["source"] for block in file.nested("terraform") if "source" in block.attributes]


def _literals(expression: Expression) -> Iterator[str]:
    kind, detail, *operands = expression
    if kind == "literal" and isinstance(detail, str):
        yield detail
    for operand in operands:
        yield from _literals(operand)


def _configs(tree: SourceTree, files: Sequence[str]) -> list[TerragruntConfig]:
    directories = {posixpath.dirname(path) for path in files if posixpath.basename(path) in UNIT_FILES}
    return [TerragruntConfig(tree, directory, lambda _, default: default) for directory in sorted(directories)]
