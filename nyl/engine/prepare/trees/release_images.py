"""Read the images and sources of the Releases that a unit has published. nyl's state has only their commit."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress

from msgspec import Struct

from nyl.core.cache import CacheTable
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.content import rooted
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import open_publication, peek_publication
from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.publication.images import release_images
from nyl.project.loading.discovery import Project
from nyl.state.model.documents import Data
from nyl.units.publication.results import index_digest

_VALUES = ("@input/", "@publication/", "@carried/")
"""The sources in a tree's index that are one target's own values."""


class ImagesAndSources(Struct, frozen=True):
    """Each Release's images, and the digests of the tree's sources by their name in its index."""

    images: dict[str, tuple[str, ...]]
    sources: dict[str, str]


def published_releases(workspace: Workspace, environment: str, target: str, artifact: Data) -> ImagesAndSources | None:
    """Describe the tree of a `tree` artifact, without its configuration. Return None if its branch cannot be read."""
    cache = CacheTable[ImagesAndSources](workspace.cache, "release-images", 2, ImagesAndSources)
    key = f"{artifact['commit']}:{artifact['pathPrefix']}"
    releases = cache.get(key)
    if releases is None:
        with suppress(NylError):
            if (folder := _published_folder(workspace, target, artifact)) and folder.index:
                releases = ImagesAndSources(release_images(TreeFiles.published(folder)), dict(folder.index.inputs))
                cache.put(key, releases)
    if releases is None:
        return None
    return ImagesAndSources(releases.images, _shared(workspace.worktree, releases.sources, (environment, target)))


def _shared(project: Project, sources: Mapping[str, str], own_names: Iterable[str]) -> dict[str, str]:
    """Omit values, the files that declare targets and clusters, and those with an own name, as `values-prod.yaml`."""
    declarations = {
        rooted(project.folder, location.file) for _kind, _document, location in project.kubernetes.resources
    }
    own = re.compile(rf"(?:^|[/._-])(?:{'|'.join(map(re.escape, own_names))})[/._-]")
    return {
        name: digest
        for name, digest in sources.items()
        if not (name.startswith(_VALUES) or name in declarations or own.search(name))
    }


def _published_folder(workspace: Workspace, target: str, artifact: Data) -> PublishedFolder | None:
    publication = declared_target(workspace.worktree, target).publication
    if workspace.is_local:
        head: PublishedFolder | None = open_publication(workspace, publication, offline=True)
    else:
        head = peek_publication(workspace, publication)
    if head is None or artifact["commit"] is None:
        return None
    folder = head.at(artifact["commit"])
    if folder is None and not workspace.is_local:  # The branch has advanced, and a peek fetches only its last commit.
        folder = open_publication(workspace, publication, offline=False).at(artifact["commit"])
    # The target may have moved to another directory, which has a different index.
    return folder if folder and index_digest(folder) == artifact["indexDigest"] else None
