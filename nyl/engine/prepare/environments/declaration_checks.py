"""Find files that may declare a resource although nyl cannot read them.

Suppose that a commit encrypts `units/db.yaml` with git-crypt. `db` is then missing from the project, but must not be
treated as removed. Each finding is an `Unreadable`, which has one of these causes:

* A document has a mistyped *envelope*: its `apiVersion`, `kind` and `metadata`.
* The file is behind a *link*, which is a symlink or a submodule.
* The file is *encoded*: Git does not store it as plain YAML or JSON, as with SOPS or Git LFS. A *filtered* file, which
  is stored through a Git filter, is always encoded, but the working tree may have its *decoded* text.

`unreadable_warnings` and `filter_warnings` report them. `CommitFiles` searches them for a resource that is missing.
"""

import os
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.attributes import committed_filters
from nyl.git.commit_details import commits_before_changes
from nyl.project.loading.discovery import Project
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import Environment
lazy from nyl.project.parsing.envelope_scan import content_size, encoding_problem, skipped_documents, syntax_problem
lazy from nyl.project.unreadable import Unreadable, UnreadableCause

_NYL_API_VERSION = re.compile(rb"\.nyl\\?/v\d")
"""Matches the `.nyl/v1` in `units.gitops.nyl/v1`, also if the slash is escaped, as JSON allows."""
_RECENT_CHANGES = 10
"""How many changes of encoded files and links `hidden_environment` searches."""
_SMALLEST_DECLARATION = 64
"""In bytes. An envelope alone is longer."""


def unreadable_warnings(
    project: Project, environment: Environment | None = None, root: Path | None = None
) -> Iterator[Diagnostic]:
    """Return a warning for each unreadable declaration, or for those that `environment` may select.

    Submodules and symlinks are only reported with `root`, the working tree in which to inspect them.
    """
    for skipped in project.unreadable():
        if _deserves_warning(skipped, project, root) and (environment is None or skipped.may_belong_to(environment)):
            name = environment.name if environment else None
            message = f"{skipped.location}: skipped because {skipped.problem}."
            yield Diagnostic(skipped.code, message, skipped.fix, Severity.WARNING, name, location=skipped.location)


def documents_behind(link: Unreadable, project: Project, root: Path) -> tuple[Unreadable, ...] | None:
    """Return the documents behind a link that the project does not load, or None if its files are unavailable."""
    root = root.resolve()
    target = Path(os.path.realpath(root / link.location.file))
    if not target.is_relative_to(root) or not os.path.lexists(target):
        return None
    if link.cause is UnreadableCause.SUBMODULE and not (target / ".git").exists():
        return None
    files = [file for file in target.rglob("*") if file.suffix in SUFFIXES and not file.is_symlink()]
    if link.location.file.endswith(SUFFIXES):
        files.append(target)
    documents: list[Unreadable] = []
    try:
        for file in files:
            if file.is_file() and not project.reads(file.relative_to(root).as_posix()):
                # `groups` lists the API groups to leave out. With none, valid declarations are returned too.
                documents += skipped_documents(file.read_bytes(), file.name, groups=frozenset())
    except OSError:
        return None
    return tuple(documents)


def filter_warnings(workspace: Workspace, commit: str | None) -> Iterator[Diagnostic]:
    """Return a warning for each Git filter that may hide declarations in a commit."""
    if commit is None:
        return
    project = workspace.partial_project_at(commit)
    listing = workspace.listing(commit)
    filters = committed_filters(workspace.repository, workspace.objects, listing, project.files)
    if not filters:
        return

    files = CommitFiles(workspace, commit)
    paths_by_filter = dict[str, list[str]]()
    reported = {skipped.location.file for skipped in project.unreadable()}
    for file, name in filters.items():
        if file not in reported and files.may_hide_declarations(file):
            paths_by_filter.setdefault(name, []).append(file)
    for name, paths in paths_by_filter.items():
        first = _filtered_file(paths[0], name)
        others = f" The same applies to {enumerated(paths[1:])}." if paths[1:] else ""
        message = f"{first.location}: nyl cannot read declarations in this file because {first.problem}.{others}"
        fix = f"if the file declares resources, {first.fix}"
        yield Diagnostic(first.code, message, fix, Severity.WARNING, location=first.location)


class CommitFiles:
    """Finds the files of one commit that may hide a declaration, mostly by comparison with an earlier commit."""

    def __init__(self, workspace: Workspace, commit: str) -> None:
        self.commit = commit
        self.project = workspace.partial_project_at(commit)
        self.listing = workspace.listing(commit)
        self._workspace = workspace
        self._namesakes: dict[str, frozenset[str]] = {}

    @cached_property
    def filters(self) -> Mapping[str, str]:
        """The Git filter of each file that has one."""
        workspace = self._workspace
        return committed_filters(workspace.repository, workspace.objects, self.listing, self.project.files)

    @cached_property
    def links(self) -> tuple[Unreadable, ...]:
        """The project's symlinks and submodules."""
        return tuple(
            each
            for each in self.project.unreadable()
            if each.cause in (UnreadableCause.SYMLINK, UnreadableCause.SUBMODULE)
        )

    def unreadable(self, file: str, before: CommitFiles) -> Unreadable | None:
        """Check a file that declared a resource in `before`. Return None if it was deleted or still parses."""
        link = next((link for link in self.links if link.covers(file)), None)
        if link is not None or not self.project.reads(file):
            return link
        if encoded := self._unreadable_if_encoded(file):
            return encoded
        # Documents that are unchanged since `before` are not checked.
        problem = syntax_problem(self._stored_bytes(file), before._stored_bytes(file))
        return _unreadable_content(file, problem) if problem else None

    def suspects_since(self, before: CommitFiles | None, kind: str, name: str) -> Iterator[Unreadable]:
        """Yield the encoded files, changed since `before`, into which the resource `kind` `name` may have moved.

        If `db` has disappeared, a file whose decoded text is available counts only if that text mentions `db`. Without
        the text, a file that was encoded before counts only if it has grown by enough to hold a declaration. A new or
        newly encoded file without decoded text always counts.
        """
        for file in self.project.files:
            previous = before.listing.find(file) if before else None
            if previous == self.listing[file]:
                continue
            encoded = self._unreadable_if_encoded(file)
            if encoded is None:
                continue
            if (text := self._decoded_texts.get(file)) is not None:
                is_possible = _mentions(text, kind, name)
            elif before and before.project.reads(file) and before._unreadable_if_encoded(file):
                growth = content_size(self._stored_bytes(file)) - content_size(before._stored_bytes(file))
                is_possible = growth >= _SMALLEST_DECLARATION
            else:
                is_possible = True
            if is_possible:
                yield encoded

    def decoded_files_mentioning(self, kind: str, name: str) -> Iterator[Unreadable]:
        """Yield the filtered files whose checked-out content appears to declare a resource."""
        for file, text in self._decoded_texts.items():
            if _mentions(text, kind, name):
                yield _filtered_file(file, self.filters[file])

    def hidden_environment(self, name: str) -> Unreadable | None:
        """Return the unreadable file that declared an Environment, as far as the local history shows."""
        if found := next(self.decoded_files_mentioning("Environment", name), None):
            return found
        encoded_files = [file for file in self.project.files if self._unreadable_if_encoded(file)]
        paths = [*encoded_files, *(link.location.file for link in self.links)]
        for commit in commits_before_changes(self._workspace.repository, self.commit, paths, _RECENT_CHANGES):
            before = CommitFiles(self._workspace, commit)
            if environment := before.project.environments.get(name):
                return self.unreadable(environment.location.file, before)
        return None

    def namesakes(self, file: str) -> frozenset[str]:
        """Return the encoded files with the same name as `file`, such as `secret/db.yaml` for `units/db.yaml`."""
        name = posixpath.basename(file)
        if name not in self._namesakes:  # Every unit's file may be called `unit.yaml`.
            same_name = (other for other in self.project.files if posixpath.basename(other) == name)
            self._namesakes[name] = frozenset(filter(self._unreadable_if_encoded, same_name))
        return self._namesakes[name]

    def may_hide_declarations(self, file: str) -> bool:
        """Return whether a filtered file may contain resources that its stored content does not show."""
        shows_declarations = _NYL_API_VERSION.search(self._stored_bytes(file)) is not None
        if shows_declarations:
            return False
        text = self._decoded_texts.get(file)
        if text is not None:
            return _NYL_API_VERSION.search(text) is not None
        return not file.endswith(".json")  # without the text, a JSON file is assumed to be data

    @cached_property
    def _decoded_texts(self) -> Mapping[str, bytes]:
        """The filtered files that the working tree has in decoded form, as after `git-crypt unlock`."""
        workspace = self._workspace
        texts = {}
        for file in self.filters:
            # The file on disk shows this commit's version only if Git would store it as the same blob.
            if workspace.worktree_files.entry(file) != self.listing[file]:
                continue
            with suppress(OSError):
                text = (workspace.root / file).read_bytes()
                is_converted = text.splitlines() != self._stored_bytes(file).splitlines()
                if is_converted and encoding_problem(text) is None:
                    texts[file] = text
        return texts

    def _unreadable_if_encoded(self, file: str) -> Unreadable | None:
        if file in self.filters:
            return _filtered_file(file, self.filters[file])
        problem = encoding_problem(self._stored_bytes(file))
        return _unreadable_content(file, problem) if problem else None

    def _stored_bytes(self, file: str) -> bytes:
        return self._workspace.objects.read(self.listing[file].oid)


def check_environment_readable(workspace: Workspace, commit: str | None, name: str) -> None:
    """Raise NYL-DECLARATION-UNREADABLE if an Environment is missing from a commit because its file is unreadable."""
    found = CommitFiles(workspace, commit).hidden_environment(name) if commit else None
    if found is not None:
        message = f"{found.location}: Environment {name} may be declared here, but {found.problem}."
        raise NylError(Code.DECLARATION_UNREADABLE, message, found.fix, environment=name, location=found.location)


def _deserves_warning(skipped: Unreadable, project: Project, root: Path | None) -> bool:
    """Return whether a skipped document or path is likely to be, or to contain, a declaration."""
    if skipped.cause is UnreadableCause.ENVELOPE:
        return True
    if skipped.cause is UnreadableCause.LFS:
        return not skipped.location.file.endswith(".json")  # JSON in LFS is usually data
    # What remains is a link, which can only be inspected in a working tree.
    if root is None:
        return False
    documents = documents_behind(skipped, project, root)
    if documents is None:  # as for a submodule that is not checked out, or a broken symlink
        return skipped.cause is UnreadableCause.SUBMODULE or skipped.location.file.endswith(SUFFIXES)
    return any(document.cause is UnreadableCause.ENVELOPE for document in documents)


def _filtered_file(file: str, name: str) -> Unreadable:
    problem = f"it is stored through the Git filter {name}"
    fix = (
        f"remove `filter={name}` for this file from .gitattributes, run `git add --renormalize .` in a clone that "
        "can decode it, and commit"
    )
    return Unreadable(UnreadableCause.CONTENT, Location(file), problem, fix)


def _unreadable_content(file: str, problem: str) -> Unreadable:
    return Unreadable(
        UnreadableCause.CONTENT, Location(file), problem, "commit the file as plain YAML or JSON in UTF-8"
    )


def _mentions(text: bytes, kind: str, name: str) -> bool:
    return {b"apiVersion", kind.encode(), name.encode()} <= set(re.findall(rb"[\w.-]+", text))
