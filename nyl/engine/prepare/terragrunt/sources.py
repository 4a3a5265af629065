"""Read the dependencies of Terragrunt units from the files that they run, which may be pinned or in a submodule."""

import os
import posixpath
from collections.abc import Iterable, Mapping, Set
from functools import partial

from nyl.engine.prepare.content import Content, rooted
from nyl.engine.prepare.sources import Source, UnitSources, repository_url
from nyl.engine.prepare.units import call_driver_hook
from nyl.engine.prepare.workspace import Workspace
from nyl.git.objects import ObjectReader
from nyl.git.repository import Repository, is_own_url
from nyl.git.trees import TreeListing
from nyl.git.worktree.clones import UnavailableSubmodule
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit, qualified_directory
from nyl.units.source_tree import SourceTree
from nyl.units.sources import source_field
from nyl.units.terraform.analysis.terragrunt.dependencies import Link, Links, read_links
from nyl.units.terraform.inputs import SOURCE


class TerragruntSources:
    """The files of one version of a project. Directories are named as by `qualified_directory`.

    Without a workspace nothing is fetched, and dependencies in pinned sources and submodules are left out. The
    project's `repository` then identifies its own URL.
    """

    def __init__(
        self, project: Project, tree: SourceTree, workspace: Workspace | None, repository: Repository | None = None
    ) -> None:
        self._project = project
        self._tree = tree
        self._workspace = workspace
        self._repository = workspace.repository if workspace else repository
        self._commit = tree.commit or (workspace.head if workspace else None)
        self._trees: dict[tuple[Repository, str, frozenset[str]], SourceTree] = {}
        self.pinned: dict[str, UnitSources] = {}
        """By environment, the revisions that were resolved. A run must use the same commits, even if a branch moves."""

    def directory(self, unit: RenderedUnit) -> str:
        """Return the directory of a Terraform or OpenTofu unit. Raises NylError for an invalid source."""
        source = source_field(SOURCE, unit.spec["source"])
        url = repository_url(source, self._project.repositories, unit.location)
        path = rooted(self._project.folder if url is None else "", source.path)
        if self._is_foreign(url):
            return qualified_directory(url, path)
        return self._tree.resolve(path).path or path

    def links(self, environment: Environment, unit: RenderedUnit) -> tuple[Link, ...]:
        """Return a Terragrunt unit's dependencies. Raises NylError if its files are unavailable."""
        source = source_field(SOURCE, unit.spec["source"])
        workspace = self._workspace
        if source.revision is None:
            path = rooted(self._project.folder, source.path)
            links = _read(unit, self._tree, path)
            if not (links.submodules and workspace and self._commit):
                return links.found
            return self._read_with_submodules(workspace, workspace.content(self._commit), self._tree, unit, path)
        if workspace is None or self._commit is None:
            return ()
        repositories = self._project.repositories
        url = repository_url(source, repositories, unit.location)
        sources = UnitSources(workspace, environment, Source(self._commit), repositories)
        sources = self.pinned.setdefault(environment.name, sources)
        content = sources.content(url, source)
        key = (content.repository, content.commit, frozenset[str]())
        if key not in self._trees:
            self._trees[key] = content.source_tree(sources.remotes[url].objects, workspace.cache)
        found = self._read_with_submodules(workspace, content, self._trees[key], unit, content.rooted(source.path))
        return tuple(_in_repository(url, link) for link in found) if self._is_foreign(url) else found

    def _is_foreign(self, url: str | None) -> bool:
        return url is not None and not (self._repository and is_own_url(self._repository, url))

    def _read_with_submodules(
        self, workspace: Workspace, content: Content, tree: SourceTree, unit: RenderedUnit, path: str
    ) -> tuple[Link, ...]:
        links = _read(unit, tree, path)
        opened = frozenset[str]()
        while links.submodules - opened:
            opened |= links.submodules
            key = (content.repository, content.commit, opened)
            if key not in self._trees:
                self._trees[key] = with_submodules(workspace, content, tree, opened)
            links = _read(unit, self._trees[key], path)
        return links.found


def _read(unit: RenderedUnit, tree: SourceTree, path: str) -> Links:
    directory = tree.resolve(path).path
    if directory is None:
        return Links((), frozenset())
    return call_driver_hook(unit, "the dependencies", partial(read_links, unit.spec, tree, directory))


def _in_repository(url: str | None, link: Link) -> Link:
    if link.directory is None:
        return link
    return Link(link.name, link.location, qualified_directory(url, link.directory))


def with_submodules(workspace: Workspace, content: Content, tree: SourceTree, submodules: Set[str]) -> SourceTree:
    """Return a tree in which some submodules are directories. One that is unavailable stays a submodule."""
    assert content.clones is not None
    entries = dict(tree.entries.items())
    owners: dict[str, Repository] = {}
    for clone in content.clones.find(content.commit, tree.entries, sorted(submodules & tree.entries.keys()))[1:]:
        if isinstance(clone, UnavailableSubmodule):
            continue  # the unit cannot be checked out, and reports that when it starts
        del entries[clone.path]
        with ObjectReader(clone.repository) as objects:
            for path, entry in objects.tree(clone.commit).items():
                entries[posixpath.join(clone.path, path)] = entry
                owners[entry.oid] = clone.repository

    def read_blobs(oids: Iterable[str]) -> Mapping[str, bytes]:
        wanted = set(oids)
        blobs = dict(tree.read_blobs(wanted - owners.keys()))
        for oid in wanted & owners.keys():
            with ObjectReader(owners[oid]) as objects:
                blobs |= objects.read_many([oid])
        return blobs

    records = (f"{entries[path].mode} {entries[path].oid}\t{path}\0" for path in sorted(entries, key=os.fsencode))
    return tree.with_entries(TreeListing(os.fsencode("".join(records))), read_blobs)
