"""Check that the checkout's SOPS file is up to date. See docs/guide/secrets.md.

Units receive the secrets of the working tree, because those of the source commit may be revoked by the time of a
rollback. An outdated checkout would therefore deploy replaced secrets with a newer commit's code.

A run stops if the source commit or the deployed units have a newer value of a secret that it uses. If the checkout is
only behind a rotation that is not deployed yet, the run warns. Newer values are searched for in the source commit, on
the checkout's branch and on the default branch.
"""

import os
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Phrase, Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.workspace import Workspace, secrets_name
from nyl.git.history import fetch_merge_base, is_ancestor
from nyl.git.worktree.status import worktree_changes
from nyl.project.config import SecretsConfig
from nyl.project.sops_files import SopsFile, missing_changes, parse_sops_file
from nyl.state.model.documents import ObservedUnit
from nyl.state.model.snapshot import StateSnapshot

_IN_WORKFLOW = "start the workflow from a commit that has the newer file"
_NO_ACTION = "no action is needed, because no unit has received the newer value"


class _Newer(Struct, frozen=True):
    """The changes in a commit's file that the checkout lacks."""

    keys: frozenset[str] = frozenset()
    is_descendant: bool = False


class SecretsFile:
    """One environment's SOPS file. `proposed` is a commit under review, which replaces the checkout."""

    def __init__(self, workspace: Workspace, environment: str, proposed: str | None = None) -> None:
        self._workspace = workspace
        self._environment = environment
        self._proposed = proposed
        self._remote = SourceRemote(workspace)
        self._files: dict[str, SopsFile] = {}
        self.name = self._name(workspace.config.secrets)

    @cached_property
    def current(self) -> SopsFile:
        """The version that units receive."""
        if self._proposed:
            return self.at(self._proposed)
        try:
            return parse_sops_file((self._workspace.folder / self.name).read_bytes(), self.name)
        except OSError:
            return SopsFile()  # A unit that needs the file reports the error.

    def at(self, commit: str) -> SopsFile:
        """Return a commit's version, which is empty if the clone lacks the commit or the commit lacks the file."""
        if commit not in self._files:
            self._files[commit] = self._read(commit)
        return self._files[commit]

    def fetch(self, commits: Iterable[str]) -> None:
        """Try to fetch the commits that the clone lacks, together and without their history."""
        missing = {commit for commit in commits if self._workspace.objects.resolve(commit) is None}
        if missing:
            with suppress(NylError):
                self._remote.refs.fetch_commits(sorted(missing), 1)

    def check_source(self, source: Source, keys: Collection[str]) -> None:
        """Raise NYL-SECRET-OUTDATED if the source commit has changes to these keys that the checkout lacks."""
        if self._newer(source.tip).keys.isdisjoint(keys):
            return
        commit = source.tip[:12]
        fix = f"run `git merge {commit}` or check out that commit, and try again"
        for tip in self._tips:
            if is_ancestor(self._workspace.repository, source.tip, [tip]):
                fix = self._update_step(tip, may_pull=self._is_own_branch(tip) or self._is_detached_behind(tip))
        raise self._outdated(f"commit {commit}, which {self._environment} deploys", fix)

    def check_deployed(self, observed: Iterable[ObservedUnit], keys: Collection[str]) -> None:
        """Raise NYL-SECRET-OUTDATED if a unit has already run with a newer value of one of these keys."""
        # A key that was added later has no old value to deploy.
        current = self.current.versions(keys)
        for document in observed:
            deployed = document.receipt.secret_versions if document.receipt else {}
            for key, version in deployed.items():
                if key not in current or current[key] == version:
                    continue
                for tip, newer in self._newer_tips.items():
                    # A release branch may keep other secrets than the default branch.
                    is_from_tip = newer.is_descendant or self.at(tip).versions([key]).get(key) == version
                    if key in newer.keys and is_from_tip:
                        other = f"{self._branch(tip)}, and unit {document.unit.name} last ran with another {key}"
                        raise self._outdated(other, self._update_step(tip, may_pull=self._is_own_branch(tip)))

    def merged_keys(self, source: Source, keys: Collection[str]) -> set[str]:
        """Return the keys whose value is in the source commit or on the default branch, and has no newer one."""
        commits = [source.tip]
        if self._proposed:
            commits.append(self._proposed)
        with suppress(NylError):  # There may be no default branch.
            commits += self._tips_of(self._remote.default_pattern)
        current = self.current.versions(keys).items()
        merged = {key for commit in commits for key, _ in self.at(commit).versions(keys).items() & current}
        return merged - self.replaced_keys(source)

    def replaced_keys(self, source: Source) -> frozenset[str]:
        """Return the keys that have a newer value upstream or in the source commit."""
        return self._newer(source.tip).keys.union(*(newer.keys for newer in self._newer_tips.values()))

    def upstream_warnings(self, keys: Collection[str]) -> list[Diagnostic]:
        """Warn if the checkout is behind a rotation of these keys. Call it after `check_deployed`."""
        for tip, newer in self._newer_tips.items():
            replaced = sorted(newer.keys.intersection(keys))
            if replaced and newer.is_descendant:
                other = f"{self._branch(tip)}, which has changed {enumerated(replaced)}"
                step = self._update_step(tip, may_pull=self._is_own_branch(tip))
                error = self._outdated(other, f"to deploy the newer value too, {step}", _NO_ACTION)
                return [replace(error.diagnostic, severity=Severity.WARNING)]
        return []

    def uncommitted_warnings(self) -> Iterator[Diagnostic]:
        """Warn if the file has uncommitted changes, which units receive although they receive no other ones."""
        path = self._path(self._workspace.project_folder, self.name)
        if path is not None and worktree_changes(self._workspace.repository, path):
            yield Diagnostic(
                Code.SECRET_UNCOMMITTED,
                f"{self.name} has uncommitted changes, which the units of {self._environment} receive.",
                "commit and push the file so that other runners use the same secrets, or discard the changes",
                Severity.WARNING,
                self._environment,
            )

    def _outdated(self, other: str, fix: str, in_workflow: str = _IN_WORKFLOW) -> NylError:
        message = f"The checkout has an older {self.name} than {other}."
        step = Sentence(Phrase(fix, in_workflow=in_workflow))
        return NylError(Code.SECRET_OUTDATED, message, step, environment=self._environment)

    def _update_step(self, tip: str, *, may_pull: bool) -> str:
        """Return how to get a tip's secrets. Pulling would add unreleased code to a tag, a hotfix or a release."""
        if may_pull:
            return self._remote.update_step(self._tips[tip], tip)
        retry = ", then commit, push and try again" if self._remote.branch_names else " and try again"
        path = self._path(self._workspace.project_folder, self.name)
        newer = self._newer_tips[tip]
        has_own_changes = self.current.changed_keys(self.at(tip)) != newer.keys or any(self.uncommitted_warnings())
        # If the tip reads another file, the one with the checkout's name is missing there, or stale.
        if has_own_changes or path is None or path != self._path_at(tip):
            return f"copy the newer values from {self._branch(tip)} with `sops edit`{retry}"
        return f"run `git checkout {tip[:12]} -- {shlex.quote(f':/{path}')}`{retry}"

    def _is_own_branch(self, tip: str) -> bool:
        return self._remote.spelled(self._tips[tip]) in self._remote.branch_names

    def _is_detached_behind(self, tip: str) -> bool:
        return not self._remote.branch_names and self._newer_tips[tip].is_descendant

    def _branch(self, tip: str) -> str:
        return f"branch {self._remote.spelled(self._tips[tip]).removeprefix('refs/heads/')}"

    @cached_property
    def _tips(self) -> Mapping[str, str]:
        """The tips of the default branch and of the checkout's branch, with their refs."""
        remote = self._remote
        with suppress(NylError):  # There may be no default branch, and a teardown does not need the project's remote.
            return self._tips_of(remote.default_pattern, *remote.branch_names)
        return {}

    def _tips_of(self, *refs: str) -> dict[str, str]:
        remote = self._remote
        if remote.is_embedded:
            return {tip: ref for ref in refs for tip in remote.known_tips([ref])}
        return {tip: ref for ref, tip in remote.tips(*refs).items()}

    @cached_property
    def _newer_tips(self) -> Mapping[str, _Newer]:
        return {tip: self._newer(tip) for tip in self._tips}

    def _newer(self, commit: str) -> _Newer:
        """Compare a commit with the checkout. A shallow clone is deepened only if their secrets differ."""
        head = self._proposed or self._workspace.head
        if head is None or head == commit:
            return _Newer()
        theirs = self.at(commit)
        different = theirs.changed_keys(self.current) & theirs.changed_keys(self.at(head))
        if not different:
            return _Newer()
        base = fetch_merge_base(self._remote.refs, commit, head)
        missing = missing_changes(self.at(base) if base else SopsFile(), self.at(head), theirs)
        return _Newer(frozenset(different & missing), is_descendant=base == head)

    def _read(self, commit: str) -> SopsFile:
        workspace = self._workspace
        if workspace.objects.resolve(commit) is None:
            return SopsFile()
        path = self._path_at(commit)
        entry = workspace.listing(commit).find(path) if path else None
        if entry is None or not entry.is_regular:
            return SopsFile()
        return parse_sops_file(workspace.objects.read(entry.oid), self._name_at(commit))

    def _path_at(self, commit: str) -> str | None:
        return self._path(self._workspace.folder_at(commit), self._name_at(commit))

    def _name_at(self, commit: str) -> str:
        with suppress(NylError):  # The commit's nyl.toml may be missing or invalid.
            return self._name(self._workspace.config_at(commit).secrets) or self.name
        return self.name

    def _name(self, config: SecretsConfig) -> str:
        return config.of(secrets_name(self._workspace, self._environment)).file or ""

    def _path(self, folder: str, name: str) -> str | None:
        """Return the path of a file or a link's target from the repository's root, or None if it is outside."""
        root = self._workspace.root.resolve()
        path = Path(os.path.realpath(root / folder / name))
        return path.relative_to(root).as_posix() if path.is_relative_to(root) else None


def check_recorded_secrets(workspace: Workspace, snapshot: StateSnapshot, units: Iterable[str]) -> list[Diagnostic]:
    """Check the SOPS file for a command that deploys no commit, and return its warnings. Raises NYL-SECRET-OUTDATED."""
    keys = recorded_keys(snapshot, units)
    if not (keys and workspace.config.secrets.uses_sops):
        return []
    file = SecretsFile(workspace, snapshot.environment)
    file.check_deployed(snapshot.observed.values(), keys)
    return [*file.upstream_warnings(keys), *file.uncommitted_warnings()]


def recorded_keys(snapshot: StateSnapshot, units: Iterable[str]) -> set[str]:
    """Return the keys in the recorded `env.secrets` of these units."""
    specs = (snapshot.desired[unit].spec for unit in units if unit in snapshot.desired)
    return {key for spec in specs for key in spec.get("env", {}).get("secrets", {}).values()}
