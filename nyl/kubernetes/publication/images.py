"""List the container images in a published tree, however they got there: from an input, a chart or a plain manifest."""

from collections.abc import Iterator, Mapping

from nyl.kubernetes.model.layout import NAMESPACES_FOLDER
from nyl.kubernetes.publication.applications import TreeFiles

_DATA_KINDS = ("ConfigMap", "Secret", "SealedSecret", "SopsSecret", "CustomResourceDefinition")
"""The kinds that run nothing. Their key `image` can be anything, even a secret."""


def release_images(tree: TreeFiles) -> dict[str, tuple[str, ...]]:
    """Return each Release's images, by its directory. That is `group/release`, unless the group sets `outputPath`."""
    releases = (each for each in tree.children if not each.directory.startswith(f"{NAMESPACES_FOLDER}/"))
    paths = {release.directory: tree.contents[release].values() for release in releases}
    manifests = tree.manifests((path for files in paths.values() for path in files), containing=(b"image",))
    specs = {path: each.value.get("spec") for path, each in manifests.items() if each.identity.kind not in _DATA_KINDS}
    return {
        directory: tuple(sorted({image for path in files for image in _images(specs.get(path))}))
        for directory, files in paths.items()
    }


def _images(value: object) -> Iterator[str]:
    """Yield every field `image`, because a custom resource such as a Rollout can have its containers anywhere."""
    if isinstance(value, list):
        for item in value:
            yield from _images(item)
    elif isinstance(value, Mapping):
        if isinstance(image := value.get("image"), str):
            yield image
        yield from _images([item for key, item in value.items() if key != "metadata"])
