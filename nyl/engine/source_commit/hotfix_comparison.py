"""Read the versions of a unit that `engine/rules/rollbacks/hotfix_edits.py` compares.

    base --- hotfix            deployed with --source
        \\--- ... --- source    about to be deployed

Only the unit's rendered spec and its input files count, so the source need not have the hotfix's changelog entry.
"""

import os
from collections.abc import Sequence
from functools import cache

from nyl.core.pointers import field_path
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.read_files import reads_at
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.rollbacks.hotfix_edits import EditOutcome, Texts, compare, spec_texts
from nyl.git.history import fetch_between, precedes
from nyl.git.merges import fetch_merge_base
from nyl.git.partial_clones import fetch_trees
from nyl.state.model.former_names import environment_names
from nyl.state.model.snapshot import StateSnapshot

_FileKey = tuple[str, str]
"""A key of `UnitVersion.files`."""


class HotfixComparison:
    """Compares hotfixes with a run's source commit. Its methods may fetch, and raise NYL-REMOTE-UNAVAILABLE."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment, snapshot: StateSnapshot) -> None:
        self._workspace = workspace
        self._source = prepared.source
        self._observed = snapshot.observed
        self._remote = SourceRemote(workspace)
        self._versions = UnitVersions(workspace, prepared.name, environment_names(snapshot.record))
        self.is_merged = cache(self._is_merged)
        self.exists = cache(self._remote.has_commit)
        self._merge_base = cache(self._find_merge_base)
        self._commits_between = cache(self._find_commits_between)
        self._lines = cache(self._read_lines)

    def _is_merged(self, commit: str) -> bool:
        """Return whether the source contains a commit. Unavailable history counts as unmerged."""
        # `tip` is the source commit, or with --worktree the checkout.
        return bool(precedes(self._workspace.repository, self._remote.refs, commit, self._source.tip, ()))

    def outcomes(self, names: Sequence[str], hotfix: str, *, is_removed: bool = False) -> dict[str, EditOutcome] | None:
        """Return the outcome for each of a unit's files and fields that a hotfix edits, or None if that is unknown.

        `names` are the unit's name and its former names, newest first. If the unit `is_removed`, the hotfix lacks it.
        """
        base = self._merge_base(hotfix)
        if base is None:
            return None
        at_hotfix = self._version(names, hotfix)
        if at_hotfix is None and not is_removed:  # This version of nyl cannot render the unit that the hotfix deployed.
            return None
        at_base = self._version(names, base)
        at_source = self._version(names, self._source.commit)
        versions = [each or UnitVersion() for each in (at_base, at_hotfix, at_source)]
        outcomes = self._compare(versions)
        if EditOutcome.MISSING not in outcomes.values():
            return outcomes
        # The source has removed the whole unit, including the lines that the hotfix concerns.
        if at_base is not None and at_source is None:
            return dict.fromkeys(outcomes, EditOutcome.REWRITTEN)
        between = (self._version(names, commit) for commit in self._commits_between(base, hotfix))
        return self._compare([*versions, *filter(None, between)])

    def _compare(self, versions: Sequence[UnitVersion]) -> dict[str, EditOutcome]:
        """Compare a unit at the base, the hotfix, the source, and any commits between the base and the source."""
        all_files = {key for version in versions for key in version.files}
        differing = [key for key in all_files if len({version.files.get(key) for version in versions}) > 1]
        base, hotfix, source, *between = (self._texts(version, differing) for version in versions)
        return compare(base, hotfix, source, between)

    def _find_merge_base(self, hotfix: str) -> str | None:
        if not self.exists(hotfix):
            return None
        base = fetch_merge_base(self._remote.refs, hotfix, self._source.tip)
        if base is not None:
            fetch_trees(self._workspace.repository, [base, hotfix])
        return base

    def _find_commits_between(self, base: str, hotfix: str) -> list[str]:
        """Return the source's commits since `base` that edit a file which the hotfix edits too."""
        repository = self._workspace.repository
        if repository.is_shallow:
            fetch_between(self._remote.refs, base, self._source.tip)
        edited = repository.checked("diff-tree", "-r", "-z", "--name-only", "--no-renames", base, hotfix).split(b"\0")
        paths = [b":(top,literal)" + path for path in edited if path and b"\n" not in path]
        request = b"\n".join([os.fsencode(f"{base}..{self._source.tip}"), b"--", *paths, b""])
        # A branch that started before `base` lacks some of its lines, which would look like edits.
        commits = repository.checked("rev-list", "--ancestry-path", "--stdin", stdin=request).decode().split()
        fetch_trees(repository, commits)
        return commits

    def _version(self, names: Sequence[str], commit: str) -> UnitVersion | None:
        """Return a unit's spec and the files that it may read, or None if the commit lacks the unit."""
        declared = self._versions.units_at(commit)
        name = next((each for each in names if each in declared), None)
        if name is None:
            return None
        version = self._versions.version(name, commit)
        if not self._versions.has_undeclared_inputs(name, commit):
            return UnitVersion(version.spec, {**self._read_files(names, commit), **version.files})
        tree = self._versions.whole_tree(commit).files
        possible_inputs = {(field, path): file for (field, path), file in tree.items() if _may_be_input(path)}
        return UnitVersion(version.spec, {**possible_inputs, **version.files})

    def _read_files(self, names: Sequence[str], commit: str) -> dict[_FileKey, tuple[str, bool]]:
        """Return a commit's version of the files that a unit read outside its `spec.files`."""
        observed = next(filter(None, map(self._observed.get, names)), None)
        if observed is None or observed.receipt is None or not observed.receipt.reads:
            return {}
        content = self._workspace.content(commit)
        paths = [path for path, blob in reads_at(observed.receipt.reads, content.entries).items() if blob]
        entries = {content.name_of(path): content.entries[path] for path in paths}
        return {(MAIN, name): (entry.oid, entry.is_executable) for name, entry in entries.items()}

    def _texts(self, version: UnitVersion, files: Sequence[_FileKey]) -> Texts:
        texts = dict(spec_texts(version.spec))
        for key in version.files.keys() & files:
            oid, is_executable = version.files[key]
            mode = [b"executable"] if is_executable else []
            texts[_file_name(key)] = [*mode, *self._lines(oid)]
        return texts

    def _read_lines(self, oid: str) -> list[bytes]:
        objects = self._workspace.objects
        if not objects.exists(oid):  # a submodule's commit
            return [oid.encode()]
        return objects.read(oid).splitlines()


def _may_be_input(path: str) -> bool:
    """Return whether a unit that can read any file, such as a chart's, may read this one. Notes and CI files do not."""
    return not path.endswith(".md") and not path.startswith(".")


def _file_name(key: _FileKey) -> str:
    field, path = key
    return f"{path} in {field_path(field, 'spec')}" if field else path
