"""The pre-push hook's check. It never contacts a remote.

`check_push_from` finds the repository, and `_PushCheck.report` then rejects a push for three reasons:

1. A project that the push changes is invalid at its new tip, for example because of a typo in a unit.
2. A new commit has clear text in a SOPS file.
3. The push writes a ref that only nyl may write: a state branch, or a *coordination ref* such as a lease or a run ref.
   `git push --mirror` counts too, because it deletes the state branches that have no local branch.

A *tree* is one project's files, in a commit or on disk. Checks 1 and 2 read the pushed trees, each with its own
nyl.toml, so uncommitted edits do not affect them.

An environment can rename its refs, for example with `desiredRef`. Check 3 searches for such *custom refs* in the
working tree and in the remote's last known commits, always with the working tree's nyl.toml or the default settings.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from msgspec import Struct

from nyl.core.cache import Cache
from nyl.core.clock import Clock
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.process.workers import Background
from nyl.engine.commands.hook.pushed_trees import PushedTrees, folder_name, project_folders
from nyl.engine.prepare.repository.state_refs import may_store_state_at, mirror_push_error, state_push_error
from nyl.git.refs import PushedRef
from nyl.git.repository import Repository
from nyl.git.worktree.status import Changed, worktree_changes
from nyl.project.config import FILE_NAME, ProjectConfig, load_config
from nyl.project.files.trees import CommitTree, ProjectTree, WorktreeTree
from nyl.project.loading.discovery import Discovery
from nyl.project.units import RenderedUnit
from nyl.state.model.refs import StateRefs
from nyl.units.registry import DriverRegistry
lazy from nyl.engine.commands.hook.push_secrets import clear_text_errors
lazy from nyl.engine.prepare.environments.validation import kubernetes_errors, problems_of
lazy from nyl.engine.prepare.units.declared_claims import claim_problems, declared_claimants
lazy from nyl.units.driver import Driver
lazy from nyl.units.source_tree import SourceTree

_SUFFIXES = (".yaml", ".yml", ".json")
_REF_FIELDS = (b"desiredRef", b"observedRef", b"coordinationRefPrefix")
_WRONG_REPOSITORY_ERRORS = (Code.PROJECT_MISSING, Code.PUSH_INPUT)


class Push(Struct, frozen=True):
    """A push to a remote. `allows_state` permits changes to state and coordination refs."""

    remote: str
    url: str
    refs: Sequence[PushedRef]
    allows_state: bool = False


class CheckedProject(Struct, frozen=True):
    """A project at a pushed commit, with the pushed refs and its diagnostics."""

    folder: str
    commit: str
    refs: tuple[str, ...]
    diagnostics: tuple[Diagnostic, ...]
    config: ProjectConfig
    """The nyl.toml whose `hooks` settings apply: the working tree's if it is readable, otherwise the commit's."""


class PushReport(Struct, frozen=True):
    """The result of a pre-push check. `unchanged` counts the skipped projects."""

    push: Push
    checked: tuple[CheckedProject, ...] = ()
    unchanged: int = 0
    refusals: tuple[Diagnostic, ...] = ()
    """The errors of checks 2 and 3: clear-text secrets, and refs that only nyl may write."""

    @property
    def problems(self) -> tuple[Diagnostic, ...]:
        """The diagnostics that block the push."""
        return (*self.refusals, *(problem for project in self.checked for problem in project.diagnostics))


@dataclass
class _PushedProject:
    """A project in a pushed commit and the refs that change it."""

    tree: CommitTree
    refs: list[str] = field(default_factory=list)


def check_push_from(cwd: Path, environ: Mapping[str, str], clock: Clock, push: Push) -> tuple[Repository, PushReport]:
    """Check a push in the working directory's repository, or in GIT_DIR if the pushed objects are not there.

    Git sets GIT_DIR if the Git directory is outside the working tree. GIT_DIR is tried second, because another hook may
    have left an unrelated value in it. If both fail, the working directory's error is raised.
    Raises NYL-PUSH-INPUT and NYL-PROJECT-MISSING.
    """
    directories = [cwd]
    if git_dir := environ.get("GIT_DIR", ""):
        directories.append(cwd / git_dir)
    errors: list[NylError] = []
    for directory in directories:
        try:
            repository = Repository.discover(directory, environ, clock)
            return repository, check_push(repository, push)
        except NylError as error:
            errors.append(error)
            if error.diagnostic.code not in _WRONG_REPOSITORY_ERRORS:
                break
    raise errors[0]


def check_push(repository: Repository, push: Push) -> PushReport:
    """Check a push. Raises NYL-PUSH-INPUT if a pushed object is missing."""
    if not push.refs:
        return PushReport(push)
    return _PushCheck(repository, push).report()


class _PushCheck:
    """The check of one push. It imports the validation modules only if it has a project to validate."""

    def __init__(self, repository: Repository, push: Push) -> None:
        self._root = repository.root
        self._push = push
        self._reader = PushedTrees(repository, push.remote)
        self._drivers = DriverRegistry()
        self._discoveries: dict[str, Discovery] = {}
        self._caches: dict[str, Cache] = {}
        # Check 3 needs the working tree's changes. Git looks for them while the pushed commits are read.
        self._uncommitted_changes = Background(lambda: worktree_changes(repository) if repository.root else {})

    def report(self) -> PushReport:
        found = self._find_projects()
        changed = [project for project in found if project.refs]
        checked = tuple(self._check_project(project) for project in changed)
        # A SOPS file may be outside its project's directory, so search the unchanged projects too.
        clear_text = dict.fromkeys(error for project in found for error in self._clear_text_errors(project.tree))
        refusals = (*self._state_ref_errors(), *clear_text)
        return PushReport(self._push, checked, unchanged=len(found) - len(changed), refusals=refusals)

    def _find_projects(self) -> list[_PushedProject]:
        """Return every project in the pushed commits. A project's `refs` is empty if the push does not change it."""
        found: dict[tuple[str, str], _PushedProject] = {}
        for pushed in self._push.refs:
            commit = self._reader.commit(pushed)
            if not commit:
                continue
            for tree in self._reader.projects(commit):
                project = found.setdefault((tree.commit, tree.project_folder), _PushedProject(tree))
                if self._reader.changes_project(pushed, tree):
                    project.refs.append(pushed.ref)
        return list(found.values())

    def _check_project(self, found: _PushedProject) -> CheckedProject:
        """Run the checks of `nyl validate` on a pushed project, with the nyl.toml of its commit."""
        tree = found.tree
        folder = found.tree.project_folder
        working_tree_config = self._working_tree_config(folder)
        try:
            pushed_config = _config_of(tree)
            project = self._discovery(folder).project(tree, pushed_config)
            files = self._files(tree)
            problems = problems_of(project, folder, self._driver_of, lambda: files)
            problems += kubernetes_errors(project, self._reader.repository, tree)
            # Find the units that would claim the same resources, such as one Terraform state.
            claimants = declared_claimants(project, folder, lambda: files, self._driver_of)
            problems += claim_problems(claimants, project.environments)
            hook_config = working_tree_config or pushed_config
        except NylError as error:
            hook_config = working_tree_config or ProjectConfig()
            problems = error.diagnostics
        return CheckedProject(folder, tree.commit, tuple(found.refs), problems, hook_config)

    def _clear_text_errors(self, tree: CommitTree) -> Iterable[Diagnostic]:
        """Search a project's SOPS files for clear text, from `tree.commit` back to the commits on the remote."""
        folder = tree.project_folder
        try:
            config = _config_of(tree)
            if not config.secrets.uses_sops:
                return ()
            project = self._discovery(folder).partial_project(tree, config)  # omits invalid resources
        except NylError:
            return ()  # Validation reports the error if the push changes the project.
        objects = self._reader.objects
        remote_tips = {commit for pushed in self._push.refs if (commit := objects.resolve(pushed.old or ""))}
        return clear_text_errors(self._reader.repository, objects, project, self._files(tree), remote_tips)

    def _files(self, tree: CommitTree) -> SourceTree:
        return SourceTree(tree.entries, self._reader.objects.read_many, self._cache(tree.project_folder), tree.commit)

    def _driver_of(self, unit: RenderedUnit) -> Driver:
        return self._drivers.driver(unit.api_version, unit.kind)

    def _state_ref_errors(self) -> tuple[Diagnostic, ...]:
        """Return an error for `git push --mirror`, and one for each pushed ref that only nyl may write."""
        if self._push.allows_state:
            return ()
        custom_refs = self._custom_refs
        refused = (
            mirror_push_error(self._push.refs),
            *(state_push_error(pushed, custom_refs) for pushed in self._push.refs),
        )
        return tuple(error.diagnostic for error in refused if error is not None)

    @cached_property
    def _custom_refs(self) -> tuple[StateRefs, ...]:
        """The custom refs that environments may store on this remote. `state_push_error` knows the default refs.

        Declarations in the remote's commits count too, so removing `desiredRef` locally does not allow the push.
        """
        remote_commits: list[str] = []
        for pushed in self._push.refs:
            remote_commits += self._reader.known_remote_commits(pushed)
        trees: list[CommitTree | WorktreeTree] = list(self._working_tree_projects())
        for commit in dict.fromkeys(remote_commits):
            trees += self._reader.projects(commit)
        trees_to_search = []
        for tree in trees:
            config = self._working_tree_config(tree.project_folder) or ProjectConfig()
            trees_to_search.append(DeclaringTree(tree, config, self._discovery(tree.project_folder)))
        return tuple(refs for refs in DeclaredStates().of(trees_to_search) if may_store_state_at(refs, self._push.url))

    def _working_tree_projects(self) -> Iterator[WorktreeTree]:
        """Yield the working tree's projects, or none if Git cannot report its status."""
        root = self._root
        head = self._reader.head
        try:
            changes = self._uncommitted_changes.result()
        except NylError:
            return
        if root is None:
            return
        folders = project_folders(head.entries) if head else set()
        for folder in sorted(folders | _folders_with_changed_config(changes)):
            base = CommitTree(self._reader.objects, head.commit, folder, head.entries) if head else None
            yield WorktreeTree(root, base, changes, folder)

    def _working_tree_config(self, folder: str) -> ProjectConfig | None:
        """Return a project's settings from the working tree, or None if they are unreadable."""
        if not self._root:
            return None
        file = self._root / folder / FILE_NAME
        try:
            return load_config(file.read_bytes(), str(file))
        except OSError, NylError:
            return None

    def _discovery(self, folder: str) -> Discovery:
        if folder not in self._discoveries:
            self._discoveries[folder] = Discovery(self._drivers, self._cache(folder))
        return self._discoveries[folder]

    def _cache(self, folder: str) -> Cache:
        if folder not in self._caches:
            config = self._working_tree_config(folder)
            path = Path(self._root or "", folder, config.cache_dir, "cache.sqlite") if config else None
            self._caches[folder] = Cache(path)
        return self._caches[folder]


class DeclaringTree(Struct, frozen=True):
    """A tree to search for Environments, with its settings. `discovery` parses its files."""

    tree: ProjectTree
    config: ProjectConfig
    discovery: Discovery


class DeclaredStates:
    """A search for custom refs, which works even in an invalid project.

    It parses a project only if one of the project's files mentions a field in `_REF_FIELDS`.
    """

    def __init__(self) -> None:
        self._contents_without_refs: set[str] = set()
        """The hashes of the files without such a field. Another tree with the same file need not read it."""

    def of(self, declaring: Iterable[DeclaringTree]) -> tuple[StateRefs, ...]:
        """Return the distinct state refs of the environments in these trees."""
        return tuple(dict.fromkeys(refs for tree in declaring for refs in self._refs_in_tree(tree)))

    def _refs_in_tree(self, searched: DeclaringTree) -> Iterator[StateRefs]:
        try:
            if self._mentions_ref_field(searched.tree):
                for environment in searched.discovery.environments(searched.tree, searched.config):
                    yield StateRefs(environment.name, environment.state)
        except NylError:
            return  # a file that cannot be read declares nothing

    def _mentions_ref_field(self, tree: ProjectTree) -> bool:
        files = tree.files(_SUFFIXES)
        unseen = {path: digest for path, digest in files.items() if digest not in self._contents_without_refs}
        contents = tree.read_many(unseen) if unseen else {}
        matches = {path for path, data in contents.items() if any(name in data for name in _REF_FIELDS)}
        self._contents_without_refs.update(digest for path, digest in unseen.items() if path not in matches)
        return bool(matches)


def _config_of(tree: CommitTree) -> ProjectConfig:
    path = str(Path(tree.project_folder, FILE_NAME))
    return load_config(tree.read_many([path])[path], path)


def _folders_with_changed_config(changes: Mapping[str, Changed]) -> set[str]:
    files = (Path(path) for path in changes)
    return {folder_name(file.parent) for file in files if file.name == FILE_NAME}
