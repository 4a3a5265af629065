"""Let drivers analyze the files that their units run, so that nyl can derive dependencies from them.

A unit's *source field*, such as `source: {path: live/app}`, names its directory. That is in the project's own tree,
unless the field is *pinned* to a `revision`, possibly of another repository. `AnalyzedSources` opens the directory and
calls the driver's hooks. For a Terragrunt unit:

* `requires` returns a `Link` for each `dependency` block: its name, its location and its `target`, such as `live/net`.
* `reads` returns a `Link` for each `terraform_remote_state` block, whose target is the location of a Terraform state.
* `provides` returns the location of the unit's own Terraform state, which the links of other units may match.
"""

import posixpath
from collections.abc import Callable, Iterable, Mapping, Set
from functools import partial
from typing import Self

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.engine.prepare.repository.content import CommitContent, rooted
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.source_fields import UnitSources, repository_url
from nyl.engine.prepare.units.units import call_driver_hook, source_analysis
from nyl.git.objects import ObjectReader
from nyl.git.project_remote import is_own_url
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing
from nyl.git.worktree.clones import UnavailableSubmodule
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit, qualified_directory
from nyl.units.driver import Driver
from nyl.units.inputs import DeclaredSource, SourceField
from nyl.units.source_analysis import Link, Links, UnitDirectory
from nyl.units.source_tree import SourceTree


class _OpenedDirectory(Struct, frozen=True):
    """A unit's directory, as a path in a tree. Only a pinned source field sets `pinned_commit` and `url`."""

    tree: SourceTree
    path: str
    pinned_commit: CommitContent | None = None
    url: str | None = None


class AnalyzedSources:
    """Analyzes the units of one commit or working tree.

    A directory is named by its path from the repository root, or as `HOST/REPOSITORY//PATH` in another repository.
    Without a `workspace` nothing is fetched, and dependencies in pinned sources and submodules are left out. Pass
    `repository` in that case, so that the URL of the project's own repository is still recognized.
    """

    def __init__(
        self,
        project: Project,
        tree: SourceTree,
        driver_of: Callable[[RenderedUnit], Driver],
        workspace: Workspace | None = None,
        repository: Repository | None = None,
    ) -> None:
        self.project = project
        self.driver_of = driver_of
        self._tree = tree
        self._workspace = workspace
        self._repository = workspace.repository if workspace else repository
        self._commit = tree.commit or (workspace.head if workspace else None)
        self._trees: dict[tuple[Repository, str, frozenset[str]], SourceTree] = {}
        """By repository, commit, and the submodules whose files the tree includes."""
        self.unit_sources: dict[str, UnitSources] = {}
        """Each environment's resolver of revisions. A run must use the same commits, even if a branch moves."""
        self.outages: dict[str, NylError] = {}
        """By environment, the error of a unit that was not analyzed because its repository was unreachable."""

    @classmethod
    def at(cls, workspace: Workspace, project: Project, commit: str, *, may_fetch: bool = True) -> Self:
        """Return the files of the project at a commit. Pinned sources and submodules need `may_fetch`."""
        tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
        return cls(project, tree, workspace.driver_of, workspace if may_fetch else None, workspace.repository)

    def directory(self, unit: RenderedUnit) -> str | None:
        """Return a unit's directory, or None if its driver names none or its source is invalid."""
        analysis = source_analysis(unit, self.driver_of(unit))
        if analysis is None:
            return None
        try:
            return self.directory_of(analysis.source, unit.location)
        except NylError:  # validation reports it
            return None

    def directory_of(self, source: SourceField, location: Location) -> str:
        """Return the directory of a source field. Raises NylError if it is invalid."""
        url = repository_url(source, self.project.repositories, location)
        path = rooted(self.project.folder if url is None else "", source.path)
        if self._is_foreign(url):
            return qualified_directory(url, path)
        return self._tree.resolve(path).path or path

    def requires(self, environment: Environment, unit: RenderedUnit) -> tuple[Link, ...]:
        """Return the directories that a unit requires. Raises NylError if its files are unavailable."""
        analysis = source_analysis(unit, self.driver_of(unit))
        if analysis is None or analysis.requires is None:
            return ()
        opened = self._open_directory(environment, unit, analysis.source)
        if opened is None:
            return ()
        found = self._requires_with_submodules(unit, analysis.requires, opened)
        if self._is_foreign(opened.url):
            return tuple(_in_repository(opened.url, link) for link in found)
        return found

    def reads(self, environment: Environment, unit: RenderedUnit) -> tuple[Link, ...]:
        """Return the resources that a unit reads, if its files are available."""
        analysis = source_analysis(unit, self.driver_of(unit))
        if analysis is None or analysis.reads is None:
            return ()
        return self._analyze_if_available(environment, unit, analysis.source, analysis.reads)

    def provides(self, environment: Environment, unit: RenderedUnit) -> tuple[str, ...]:
        """Return the resources that a unit provides, if its files are available."""
        analysis = source_analysis(unit, self.driver_of(unit))
        if analysis is None or analysis.provides is None:
            return ()
        return self._analyze_if_available(environment, unit, analysis.source, analysis.provides)

    def sensitive_outputs(self, environment: Environment, unit: RenderedUnit) -> tuple[str, ...]:
        """Return the names of the outputs that a unit's readers must mask, if its files are available."""
        analysis = source_analysis(unit, self.driver_of(unit))
        if analysis is None or analysis.sensitive_outputs is None:
            return ()
        return self._analyze_if_available(environment, unit, analysis.source, analysis.sensitive_outputs)

    def _analyze_if_available[T](
        self,
        environment: Environment,
        unit: RenderedUnit,
        source: SourceField,
        analyze: Callable[[UnitDirectory], Iterable[T]],
    ) -> tuple[T, ...]:
        try:
            opened = self._open_directory(environment, unit, source)
        except NylError as error:  # The unit's own environment reports it, and no other may fail because of it.
            if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:  # That environment's next fetch may succeed.
                self.outages.setdefault(environment.name, error.about(environment=environment.name, unit=unit.name))
            return ()
        if opened is None:
            return ()

        def distinct_results(directory: UnitDirectory) -> tuple[T, ...]:
            return tuple(dict.fromkeys(analyze(directory)))

        return self._analyze(unit, distinct_results, opened.tree, opened.path) or ()

    def _open_directory(
        self, environment: Environment, unit: RenderedUnit, source: SourceField
    ) -> _OpenedDirectory | None:
        """Open a field's directory, or return None if it is pinned and nothing can be fetched. Raises NylError."""
        if source.revision is None:
            return _OpenedDirectory(self._tree, rooted(self.project.folder, source.path))
        workspace = self._workspace
        if workspace is None or self._commit is None:
            return None
        repositories = self.project.repositories
        url = repository_url(source, repositories, unit.location)
        # An environment keeps its first resolver, which remembers the commit of each revision.
        new_resolver = UnitSources(workspace, environment, Source(self._commit), repositories)
        resolver = self.unit_sources.setdefault(environment.name, new_resolver)
        content = resolver.content(url, source)
        key = (content.repository, content.commit, frozenset[str]())
        if key not in self._trees:
            self._trees[key] = content.source_tree(resolver.remotes[url].objects, workspace.cache)
        return _OpenedDirectory(self._trees[key], content.rooted(source.path), pinned_commit=content, url=url)

    def _is_foreign(self, url: str | None) -> bool:
        return url is not None and not (self._repository and is_own_url(self._repository, url))

    def _requires_with_submodules(
        self, unit: RenderedUnit, requires: Callable[[UnitDirectory], Links], opened: _OpenedDirectory
    ) -> tuple[Link, ...]:
        """Call `requires`. While it names new submodules that may declare more links, add their files and repeat."""
        links = self._analyze(unit, requires, opened.tree, opened.path) or Links()
        workspace = self._workspace
        if workspace is None or self._commit is None:
            return links.found
        included = frozenset[str]()
        while links.submodules - included:
            included |= links.submodules
            content = opened.pinned_commit or workspace.content(self._commit)
            key = (content.repository, content.commit, included)
            if key not in self._trees:
                self._trees[key] = with_submodules(workspace, content, opened.tree, included)
            links = self._analyze(unit, requires, self._trees[key], opened.path) or Links()
        return links.found

    def _analyze[T](
        self, unit: RenderedUnit, analyze: Callable[[UnitDirectory], T], tree: SourceTree, path: str
    ) -> T | None:
        """Call a driver's hook, or return None if the directory's symlinks cannot be resolved inside the tree."""
        resolved = tree.resolve(path).path
        if resolved is None:
            return None
        directory = UnitDirectory(tree, resolved, DeclaredSource(self._tree, self.project.folder))
        return call_driver_hook(unit, "the dependencies", partial(analyze, directory))


def _in_repository(url: str | None, link: Link) -> Link:
    if link.target is None:
        return link
    return Link(link.name, link.location, qualified_directory(url, link.target))


def with_submodules(workspace: Workspace, content: CommitContent, tree: SourceTree, submodules: Set[str]) -> SourceTree:
    """Return a tree in which some submodules are directories. One that is unavailable stays a submodule."""
    assert content.clones is not None  # It finds a commit's submodule repositories. Only the working tree lacks it.
    entries = dict(tree.entries.items())
    repository_of_blob: dict[str, Repository] = {}
    existing = sorted(submodules & tree.entries.keys())
    _superproject, *submodule_clones = content.clones.find(content.commit, tree.entries, existing)
    for clone in submodule_clones:
        if isinstance(clone, UnavailableSubmodule):
            continue  # the unit cannot be checked out, and reports that when it starts
        del entries[clone.path]
        with ObjectReader(clone.repository) as objects:
            for path, entry in objects.tree(clone.commit).items():
                entries[posixpath.join(clone.path, path)] = entry
                repository_of_blob[entry.oid] = clone.repository

    def read_blobs(oids: Iterable[str]) -> Mapping[str, bytes]:
        wanted = set(oids)
        blobs = dict(tree.read_blobs(wanted - repository_of_blob.keys()))
        for oid in wanted & repository_of_blob.keys():
            with ObjectReader(repository_of_blob[oid]) as objects:
                blobs |= objects.read_many([oid])
        return blobs

    return tree.with_entries(TreeListing.of(entries), read_blobs)
