"""Check that the checkout's SOPS file is up to date. See docs/guide/secrets.md.

Units receive the secrets of the working tree, because those of the source commit may be revoked by the time of a
rollback. An outdated checkout would therefore deploy replaced secrets with a newer commit's code.

Suppose that a run uses `db.password`, which a colleague has rotated on `main`, and this clone has not pulled.
`check_source` stops the run if it deploys that commit, and `check_deployed` if a unit already has the new password.
Otherwise, `upstream_warnings` warns.

Newer values are searched for in the source commit, on the checkout's branch and on the default branch. No value is
decrypted: `SopsFile.versions` returns an ID for each key's value.
"""

import os
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Phrase, Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.secret_providers import secrets_name
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.deepening import replaced_since
from nyl.git.history import is_ancestor
from nyl.git.merges import fetch_merge_base
from nyl.git.worktree.status import worktree_changes
from nyl.project.config import SecretsConfig
from nyl.project.sops_files import SopsFile, missing_changes, parse_sops_file
from nyl.state.model.documents import ObservedUnit
from nyl.state.model.snapshot import StateSnapshot

_IN_WORKFLOW = "start the workflow from a commit that has the newer file"
_NO_ACTION = "no action is needed, because no unit has received the newer value"


class _MissingChanges(Struct, frozen=True):
    """The keys that another commit has changed in the SOPS file, and whose new values the checkout lacks."""

    keys: frozenset[str] = frozenset()
    is_checkout_behind: bool = False
    """Whether the checked-out commit is an ancestor of that commit. It is determined only if their secrets differ."""


class SecretsFile:
    """Reads one environment's SOPS file in the checkout and at other commits, and compares the copies.

    If `proposed`, a commit under review, is given, it takes the place of the checkout. A file's *name* is the one in
    nyl.toml, relative to the project. Its *path* is relative to the repository's root. Both can differ between commits.
    """

    def __init__(self, workspace: Workspace, environment: str, proposed: str | None = None) -> None:
        self._workspace = workspace
        self._environment = environment
        self._proposed = proposed
        self._remote = SourceRemote(workspace)
        self._files: dict[str, SopsFile] = {}
        self.name = self._configured_name(workspace.config.secrets)

    @cached_property
    def current(self) -> SopsFile:
        """The file that units receive: the working tree's, or the proposed commit's."""
        if self._proposed:
            return self.at(self._proposed)
        try:
            return parse_sops_file((self._workspace.folder / self.name).read_bytes(), self.name)
        except OSError:
            return SopsFile()  # A unit that needs the file reports the error.

    def at(self, commit: str) -> SopsFile:
        """Return a commit's file, which is empty if the clone lacks the commit or the commit lacks the file."""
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
        # `source.tip` is the source commit, or the commit that a --worktree snapshot is based on.
        if self._compare_with_checkout(source.tip).keys.isdisjoint(keys):
            return
        commit = source.tip[:12]
        fix = f"run `git merge {commit}` or check out that commit, and try again"
        # If a branch contains the source commit, advise taking the secrets from there instead. The last match wins.
        for tip in self._ref_by_tip:
            if is_ancestor(self._workspace.repository, source.tip, [tip]):
                fix = self._update_instruction(tip, may_pull=self._is_own_branch(tip) or self._is_detached_behind(tip))
        raise self._outdated_error(f"commit {commit}", f"which {self._environment} deploys", fix)

    def check_deployed(self, observed: Iterable[ObservedUnit], keys: Collection[str]) -> None:
        """Raise NYL-SECRET-OUTDATED if a unit has already run with a newer value of one of these keys."""
        checkout_ids = self.current.versions(keys)
        for document in observed:
            deployed_ids = document.receipt.secret_versions if document.receipt else {}
            for key, deployed_id in deployed_ids.items():
                # A key that the checkout lacks has no old value to deploy.
                if key not in checkout_ids or checkout_ids[key] == deployed_id:
                    continue
                if tip := self._tip_that_rotated(key, deployed_id):
                    branch = self._describe_branch(tip)
                    fix = self._update_instruction(tip, may_pull=self._is_own_branch(tip))
                    detail = f"and unit {document.unit.name} last ran with another {key}"
                    raise self._outdated_error(branch, detail, fix)

    def merged_keys(self, source: Source, keys: Collection[str]) -> set[str]:
        """Return the keys whose value in `current` is merged, so that `secrets.redeploy` may deploy it.

        A value is merged if the source commit, the proposed commit or the default branch has it, and it is not among
        the `replaced_keys`.
        """
        commits = [source.tip]
        if self._proposed:
            commits.append(self._proposed)
        commits += self._default_tips
        checkout_ids = self.current.versions(keys)
        merged = set[str]()
        for commit in commits:
            commit_ids = self.at(commit).versions(keys)
            merged.update(key for key in checkout_ids if commit_ids.get(key) == checkout_ids[key])
        return merged - self.replaced_keys(source)

    def keys_without_override(self, source: Source, keys: Collection[str]) -> set[str]:
        """Return the keys whose value in `current` does not take the place of one in HEAD or on the default branch.

        An outdated value is among them, because it was merged earlier. The result is empty if the default branch or the
        history is unavailable.
        """
        if not self._default_tips:
            return set()
        try:
            outdated = self.replaced_keys(source)
        except NylError:
            return set()
        versions = self.current.versions(keys)
        overriding = set[str]()
        for tip in self._committed_tips:
            committed = self.at(tip).versions(versions)
            overriding.update(key for key, version in committed.items() if version != versions[key])
        return versions.keys() - (overriding - outdated)

    def was_committed_since(self, key: str, version: str, since: Instant) -> bool:
        """Return whether HEAD's branch or the default branch has had a key's version at any time since `since`.

        Returns False if the history is unavailable.
        """
        with suppress(NylError):
            return any(self.at(commit).versions([key]).get(key) == version for commit in self._commits_since(since))
        return False

    def replaced_keys(self, source: Source) -> frozenset[str]:
        """Return the keys with a newer value in the source commit, on the checkout's branch or on the default one."""
        in_source = self._compare_with_checkout(source.tip).keys
        return in_source.union(*(missing.keys for missing in self._missing_by_tip.values()))

    def upstream_warnings(self, keys: Collection[str]) -> list[Diagnostic]:
        """Warn if the checkout is behind a rotation of these keys. Call it after `check_deployed`."""
        for tip, missing in self._missing_by_tip.items():
            replaced = sorted(missing.keys.intersection(keys))
            if replaced and missing.is_checkout_behind:
                branch = self._describe_branch(tip)
                instruction = self._update_instruction(tip, may_pull=self._is_own_branch(tip))
                fix = f"to deploy the newer value too, {instruction}"
                error = self._outdated_error(branch, f"which has changed {enumerated(replaced)}", fix, _NO_ACTION)
                return [replace(error.diagnostic, severity=Severity.WARNING)]
        return []

    def uncommitted_warnings(self) -> Iterator[Diagnostic]:
        """Warn if the file has uncommitted changes. Unlike changes to other files, these reach the units."""
        if self._has_uncommitted_changes():
            yield Diagnostic(
                Code.SECRET_UNCOMMITTED,
                f"{self.name} has uncommitted changes, which the units of {self._environment} receive.",
                "commit and push the file so that other runners use the same secrets, or discard the changes",
                Severity.WARNING,
                self._environment,
            )

    def _commits_since(self, since: Instant) -> Iterator[str]:
        yield from self._committed_tips
        for tip in self._committed_tips:
            if path := self._path_at(tip):
                yield from replaced_since(self._remote.refs, tip, path, since.epoch_seconds)

    def _has_uncommitted_changes(self) -> bool:
        path = self._repository_path(self._workspace.project_folder, self.name)
        return path is not None and bool(worktree_changes(self._workspace.repository, path))

    def _tip_that_rotated(self, key: str, deployed_id: str) -> str | None:
        """Return a branch tip which shows that the checkout's value of a key is the outdated one, if there is any."""
        for tip, missing in self._missing_by_tip.items():
            # A release branch may keep other secrets than the default branch, so a tip that has diverged counts only if
            # it has the deployed value. One that is ahead always counts, because it may have rotated the key again.
            is_relevant = missing.is_checkout_behind or self.at(tip).versions([key]).get(key) == deployed_id
            if key in missing.keys and is_relevant:
                return tip
        return None

    def _outdated_error(
        self, commit_or_branch: str, detail: str, fix: str, fix_in_workflow: str = _IN_WORKFLOW
    ) -> NylError:
        message = f"The checkout has an older {self.name} than {commit_or_branch}, {detail}."
        step = Sentence(Phrase(fix, in_workflow=fix_in_workflow))
        return NylError(Code.SECRET_OUTDATED, message, step, environment=self._environment)

    def _update_instruction(self, tip: str, *, may_pull: bool) -> str:
        """Return the instruction for getting a tip's secrets: pull the branch, or take only its file or values.

        `may_pull` is False where pulling would add unreleased code, as to a tag, a hotfix or a release branch.
        """
        if may_pull:
            return self._remote.update_step(self._ref_by_tip[tip], tip)
        retry = ", then commit, push and try again" if self._remote.branch_names else " and try again"
        path = self._repository_path(self._workspace.project_folder, self.name)
        missing_keys = self._missing_by_tip[tip].keys
        differing_keys = self.current.changed_keys(self.at(tip))
        has_own_changes = differing_keys != missing_keys or self._has_uncommitted_changes()
        # `git checkout` would overwrite the checkout's own changes. And if the tip reads another file, the one with the
        # checkout's name is missing there, or stale.
        if has_own_changes or path is None or path != self._path_at(tip):
            return f"copy the newer values from {self._describe_branch(tip)} with `sops edit`{retry}"
        return f"run `git checkout {tip[:12]} -- {shlex.quote(f':/{path}')}`{retry}"

    def _is_own_branch(self, tip: str) -> bool:
        return self._remote.spelled(self._ref_by_tip[tip]) in self._remote.branch_names

    def _is_detached_behind(self, tip: str) -> bool:
        return not self._remote.branch_names and self._missing_by_tip[tip].is_checkout_behind

    def _describe_branch(self, tip: str) -> str:
        return f"branch {self._remote.spelled(self._ref_by_tip[tip]).removeprefix('refs/heads/')}"

    @cached_property
    def _ref_by_tip(self) -> Mapping[str, str]:
        """The tips of the default branch and of the checkout's branch, each mapped to its ref."""
        remote = self._remote
        with suppress(NylError):  # There may be no default branch, and a teardown does not need the project's remote.
            return self._read_tips(remote.default_pattern, *remote.branch_names)
        return {}

    @cached_property
    def _default_tips(self) -> tuple[str, ...]:
        with suppress(NylError):  # There may be no default branch.
            return tuple(self._read_tips(self._remote.default_pattern))
        return ()

    @cached_property
    def _committed_tips(self) -> tuple[str, ...]:
        """The default branch, and HEAD, because a release branch may keep secrets of its own."""
        tips = (*self._default_tips, self._workspace.head)
        return tuple(dict.fromkeys(filter(None, tips)))

    def _read_tips(self, *refs: str) -> dict[str, str]:
        remote = self._remote
        if remote.reads_only_local_refs:  # Use every tip that the clone has for a ref.
            return {tip: ref for ref in refs for tip in remote.known_tips([ref])}
        return {tip: ref for ref, tip in remote.tips(*refs).items()}

    @cached_property
    def _missing_by_tip(self) -> Mapping[str, _MissingChanges]:
        return {tip: self._compare_with_checkout(tip) for tip in self._ref_by_tip}

    def _compare_with_checkout(self, commit: str) -> _MissingChanges:
        """Return a commit's changes that the checkout lacks. A shallow clone is deepened only if the secrets differ."""
        head = self._proposed or self._workspace.head
        if head is None or head == commit:
            return _MissingChanges()
        theirs = self.at(commit)
        # The commit's value is not missing if `current` has it, or if `head` has it and a user has edited it since.
        differing_from_current = theirs.changed_keys(self.current)
        differing_from_head = theirs.changed_keys(self.at(head))
        differing_keys = differing_from_current & differing_from_head
        if not differing_keys:
            return _MissingChanges()
        # A different value can also be an older one, as in a rollback. The merge base shows which side has changed it.
        merge_base = fetch_merge_base(self._remote.refs, commit, head)
        base = self.at(merge_base) if merge_base else SopsFile()
        changed_by_them = missing_changes(base, ours=self.at(head), theirs=theirs)
        return _MissingChanges(frozenset(differing_keys & changed_by_them), is_checkout_behind=merge_base == head)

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
        return self._repository_path(self._workspace.folder_at(commit), self._name_at(commit))

    def _name_at(self, commit: str) -> str:
        with suppress(NylError):  # The commit's nyl.toml may be missing or invalid.
            return self._configured_name(self._workspace.config_at(commit).secrets) or self.name
        return self.name

    def _configured_name(self, config: SecretsConfig) -> str:
        return config.of(secrets_name(self._workspace, self._environment)).file or ""

    def _repository_path(self, folder: str, name: str) -> str | None:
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
