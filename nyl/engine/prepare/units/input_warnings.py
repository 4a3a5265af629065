"""Find Git LFS files and skipped submodules among a unit's inputs, without hashing the files."""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.prepare.units.inputs import UnitCommits, raise_or_warn_about_lfs
from nyl.engine.prepare.units.selected_inputs import InputSelection, skipped_submodules
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.git.lfs import is_lfs_pointer
from nyl.units.source_tree import SourceTree


def check_lfs_inputs(unit: CheckedUnit, selection: InputSelection, tree: SourceTree) -> list[Diagnostic]:
    """Raise NYL-SOURCE-INPUT for an input that is stored in Git LFS, or warn if the unit might never read it."""
    candidates = set(tree.filtered.lfs_files if tree.filtered else ())
    paths = [(source, file.path) for source, file in selection.files if file.path in candidates]
    # `parse` applies `is_lfs_pointer` to each file, and caches the results under the given name.
    pointers = tree.parse("lfs-pointer/1", {path for _, path in paths}, is_lfs_pointer)
    return [raise_or_warn_about_lfs(unit, selection, source, path) for source, path in paths if pointers.get(path)]


def submodule_warnings(environment: str, units: Iterable[UnitCommits]) -> Iterator[Diagnostic]:
    """Warn about globs that could match inside a submodule that is not an input, as `vendor/**` in `vendor/lib`."""
    for commits in units:
        for group in commits.inputs.files:  # Each group has globs that the driver matches against one commit.
            fix = (
                "add the submodule's path to `spec.files`, or exclude it with a leading `!`"
                if group.submodules  # The driver accepts submodules as inputs.
                else "commit those files directly to this repository, or narrow the path to exclude the submodule"
            )
            for glob, missed in skipped_submodules(group, commits.contents[group.source]):
                yield Diagnostic(
                    Code.SOURCE_INPUT,
                    f"The input path {glob} skips {', '.join(missed)}: changes in the submodule do not run the unit "
                    "again.",
                    fix,
                    Severity.WARNING,
                    environment,
                    commits.unit.name,
                    commits.unit.rendered.location,
                )
