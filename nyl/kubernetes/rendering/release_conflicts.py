"""Reject Releases of one DeploymentTarget that would deploy the same thing.

Each Release is rendered into a directory, which its own Argo CD Application syncs. If `web` and `api` both rendered the
ConfigMap `shop/settings`, their Applications would overwrite each other's version of it.

The three checks are independent. They find two Releases with the same directory, source file or object.
"""

from collections.abc import Iterable, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.kubernetes.model.layout import RenderedRelease, duplicate_object_error
from nyl.kubernetes.model.manifests import ObjectIdentity
from nyl.kubernetes.model.resources import ReleaseAddress
from nyl.kubernetes.model.tree import FileFacts
from nyl.kubernetes.rendering.selection import TargetReleases


def check_folders(selection: TargetReleases, problems: Problems) -> None:
    """Add NYL-PATH-COLLISION if Release directories overlap, ignoring case: two Applications would sync them."""
    folders = {address: f"{folder.lower()}/" for address, folder in selection.folders.items()}
    # In sorted order, a directory precedes those inside it. `outer` is the stack of Releases around the current one.
    outer: list[ReleaseAddress] = []
    for address in sorted(folders, key=lambda address: (folders[address], address)):
        while outer and not folders[address].startswith(folders[outer[-1]]):
            outer.pop()
        if outer:
            problems.add(_overlap_error(selection, outer[-1], address))
        outer.append(address)


def _overlap_error(selection: TargetReleases, first: ReleaseAddress, second: ReleaseAddress) -> NylError:
    locations = [selection.releases[address].document.location for address in (first, second)]
    return NylError(
        Code.PATH_COLLISION,
        f"{locations[1]}: Release {second} would be written to {selection.folders[second]}, which overlaps "
        f"{selection.folders[first]} of Release {first} ({locations[0]}), so {first} would also sync it.",
        "change one group's `spec.outputPath`, or rename the Release",
        location=locations[1],
    )


def check_includes(
    selection: TargetReleases, releases: Mapping[ReleaseAddress, RenderedRelease], problems: Problems
) -> None:
    """Add NYL-INCLUDE-INVALID for each file that two Releases include.

    A glob that starts at the repository root, such as `/shared/*.yaml`, is exempt, so that Releases can share files.
    """
    owners: dict[tuple[str, str], ReleaseAddress] = {}  # by the repository's URL and the file's path
    for address, release in releases.items():
        declared = selection.releases[address]
        repository = declared.group.source.repository
        url = repository.url if repository else ""
        relative_matches = (paths for glob, paths in release.includes.items() if not glob.startswith("/"))
        for path in sorted({path for paths in relative_matches for path in paths}):
            owner = owners.setdefault((url, path), address)
            if owner != address:
                location = declared.document.location
                message = f"{location}: Release {address} includes {path}, which Release {owner} "
                message += f"({selection.releases[owner].document.location}) also includes."
                fix = "narrow `spec.include` in one of the Releases"
                problems.add(NylError(Code.INCLUDE_INVALID, message, fix, location=location))


def check_objects(files: Iterable[tuple[str, FileFacts]], problems: Problems, namespaces: Mapping[str, str]) -> None:
    """Add NYL-OBJECT-TAKEN for each duplicate object. `namespaces` has the default namespaces of files, by path."""
    first: dict[ObjectIdentity, FileFacts] = {}
    for path, facts in files:
        identity = facts.identity
        if identity is None or identity.is_generated:  # With `generateName`, each object gets a unique name.
            continue
        if path in namespaces and not identity.namespace:
            identity = replace(identity, namespace=namespaces[path])
        known = first.setdefault(identity, facts)
        if known is not facts:
            problems.add(duplicate_object_error(identity, known.origin, facts.origin))
