"""Read the images of the Releases that a unit has published. nyl's state has only the commit of their manifests."""

from collections.abc import Mapping
from contextlib import suppress

from nyl.core.cache import CacheTable
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import open_publication, peek_publication
from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.publication.images import release_images
from nyl.state.model.documents import Data
from nyl.units.publication.results import index_digest

type ReleaseImages = Mapping[str, tuple[str, ...]]


def published_images(workspace: Workspace, target: str, artifact: Data) -> ReleaseImages | None:
    """Return the images in the tree of a `tree` artifact, or None if its branch cannot be read."""
    cache = CacheTable[ReleaseImages](workspace.cache, "release-images", 1, dict[str, tuple[str, ...]])
    key = f"{artifact['commit']}:{artifact['pathPrefix']}"
    images = cache.get(key)
    if images is None:
        with suppress(NylError):
            if folder := _published_folder(workspace, target, artifact):
                images = release_images(TreeFiles.published(folder))
                cache.put(key, images)
    return images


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
