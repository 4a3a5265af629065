"""Compare a Command's `spec.files` with the files that its steps name.

    command: [./deploy.sh, sql/schema.sql]
    files: [deploy.sh]

nyl notices an edit of `sql/schema.sql` only if it could watch the command read that file, which needs Linux.
`check_declared_files` therefore warns about it. With `checkout: files`, it adds that file to the unit's checkout.
"""

import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.units.commands.named_files import named_directory, tracked_file
from nyl.units.commands.script_text import command_paths
from nyl.units.commands.steps import arguments, is_partial, teardown_step
from nyl.units.inputs import DeclaredSource, DiscoveredInputs, checkout_only, literal_glob
from nyl.units.source_tree import submodule_of


def check_declared_files(spec: Mapping[str, Any], source: DeclaredSource, _project: DeclaredSource) -> DiscoveredInputs:
    """Return warnings about `spec.files`, and the extra files for `checkout: files`. Raises NYL-SOURCE-INPUT.

    `source` has the commit's `tree`, the `files` that `spec.files` selects, and those that its `!` globs `excluded`.
    A Command has no source other than its project, so `_project` is not needed.
    """
    working_dir = _working_directory(spec.get("workingDir", "."), source)
    warnings = [*_symlink_warnings(source, source.files), *_command_warnings(spec, source, working_dir)]
    program = arguments(spec["command"])[0]
    looks_unsplit = " " in program and not program.startswith("/")
    if looks_unsplit and not tracked_file(source.tree, posixpath.join(working_dir, program)):
        message = f"`spec.command` runs a program named {program!r}, because a list is not split at spaces."
        fix = "write each argument as its own list item, or write the command as a string instead of a list"
        warnings.append(Diagnostic(Code.RESOURCE_INVALID, message, fix, Severity.WARNING))
    if not is_partial(spec):  # The whole commit is checked out.
        return DiscoveredInputs(warnings=tuple(warnings))
    extra_files = _files_to_check_out(spec, source, working_dir) - source.files
    inputs = checkout_only(extra_files, source.tree)  # These files stay out of the execution key.
    return replace(inputs, warnings=tuple(warnings))


def _command_warnings(spec: Mapping[str, Any], source: DeclaredSource, working_dir: str) -> Iterator[Diagnostic]:
    """Warn about the files and directories in `spec.command` whose changes may not run the unit."""
    named_files = (tracked_file(source.tree, path) for path in command_paths(arguments(spec["command"]), working_dir))
    files = {file for file in named_files if file} - source.files - source.excluded
    words = _words_that_may_be_directories(spec)
    directories = _unlisted_directories((word for word in words if "/" in word), source, working_dir)  # as in `./chart`
    directories.discard(source.directory)  # the project itself
    if files or directories:
        yield _unlisted_warning(source, "The command uses", sorted(files | directories))
    elif "files" not in spec:
        # `web` in `docker restart web` may only happen to name a directory, so it counts only without `spec.files`.
        maybe_used = _unlisted_directories(words, source, working_dir)
        if maybe_used:
            fix = "list the files that the command reads in `spec.files`, or set `files: []`; the unit then runs again"
            yield replace(_unlisted_warning(source, "The command may use", sorted(maybe_used)), fix=fix)


def _words_that_may_be_directories(spec: Mapping[str, Any]) -> frozenset[str]:
    reads_no_files = "files" in spec and not spec["files"]
    # `spec.fingerprint` is a command whose output may already track the directory.
    if reads_no_files or "fingerprint" in spec:
        return frozenset()
    return command_paths(arguments(spec["command"]), directory="")


def _unlisted_directories(words: Iterable[str], source: DeclaredSource, working_dir: str) -> set[str]:
    """Return the directories among a command's words from which `spec.files` selects no file."""
    named = {named_directory(source.tree, word, working_dir) for word in words}
    return {path for path in named if path is not None and not _selects_from(source, path)}


def _selects_from(source: DeclaredSource, directory: str) -> bool:
    prefix = posixpath.join(directory, "")
    return any(file.startswith(prefix) for file in source.files)


def _files_to_check_out(spec: Mapping[str, Any], source: DeclaredSource, working_dir: str) -> frozenset[str]:
    """Return the declared files and the files that any step refers to, with the symlinks that lead to them.

    `spec.files` is not enough: it usually omits the teardown script, because editing that should not run the unit.
    """
    steps = []
    if "teardown" in spec:
        teardown, _ = teardown_step(spec)
        steps.append(teardown)
    steps += [arguments(spec[name]) for name in ("command", "fingerprint", "plan", "verify", "inspect") if name in spec]
    paths = {source.locate(spec.get("workingDir", ".")), *source.files}
    paths.update(path for step in steps for path in command_paths(step, working_dir))
    found = filter(None, (tracked_file(source.tree, path) for path in paths))
    return frozenset(found).union(*(source.tree.resolve(path).symlinks for path in paths))


def _working_directory(declared: str, source: DeclaredSource) -> str:
    tree = source.tree
    path = tree.resolve(source.locate(declared)).path
    if path is None or not (path == source.directory or tree.is_directory(path) or submodule_of(tree, path)):
        raise NylError(
            Code.SOURCE_INPUT,
            f"The working directory {declared} was not found in the repository.",
            "set `spec.workingDir` to a committed directory, relative to nyl.toml",
        )
    return path


def _symlink_warnings(source: DeclaredSource, declared: frozenset[str]) -> Iterator[Diagnostic]:
    """Warn about declared symlinks whose targets are not declared. Raises NYL-SOURCE-INPUT."""
    tree = source.tree
    links = tree.entries.links
    for link in sorted(path for path in declared if path in links and links[path].is_symlink):
        resolved = tree.resolve(link)
        name = _relative_to_project(source, link)
        if resolved.path is None:
            raise NylError(
                Code.SOURCE_INPUT,
                f"The input file {name} is a symlink that points outside the repository or forms a loop.",
                f"correct the symlink, or exclude it by adding '!{literal_glob(name)}' to `spec.files`",
            )
        file = tracked_file(tree, resolved.path)
        targets = [file] if file else tree.files(resolved.path)
        if not declared.issuperset(targets):
            yield _unlisted_warning(source, f"The symlink {name} points to", [file or resolved.path])


def _relative_to_project(source: DeclaredSource, path: str) -> str:
    return posixpath.relpath(f"/{path}", f"/{source.directory}")


def _unlisted_warning(source: DeclaredSource, subject: str, paths: Sequence[str]) -> Diagnostic:
    names = enumerated("./" if path == source.directory else _relative_to_project(source, path) for path in paths)
    return Diagnostic(
        Code.INPUT_UNTRACKED,
        f"{subject} {names}, which `spec.files` does not cover. Changes there may not run the unit again.",
        f"add {names} to `spec.files`, with any other files that the command reads; the unit then runs again",
        Severity.WARNING,
    )
