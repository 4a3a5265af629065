"""Find the Argo CD Applications that `nyl discover` converts to Releases, without validating them.

`find_applications` searches a repository, and `read_applications` reads one file, such as kubectl's output.

A file does not always show the Application that Argo CD receives. The result then has a `problem`: for an
ApplicationSet, a file in a Helm chart, or a file that a kustomization may change.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.applications import APPLICATION, APPLICATION_SET, NotConvertible, read_mapping
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import text_problem, without_nuls
from nyl.kubernetes.model.manifests import kind_of
from nyl.kubernetes.model.yaml_reading import read_manifests
from nyl.project.files.paths import ancestor_directories
from nyl.project.files.trees import WholeTree

KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
FROM_CLUSTER = "run `kubectl get applications -A -o yaml | nyl discover --applications -`"
"""The suggested fix when the files in Git do not show the final Applications."""
_APPLICATION_KIND = re.compile(rb"""kind["']?\s*:\s*["']?Application(Set)?\b""")
_IMAGE_UPDATER = re.compile(rb"""apiVersion["']?\s*:\s*["']?argocd-image-updater\.argoproj\.io/""")
_HARMLESS_FIELDS = {"apiVersion", "kind", "metadata", "resources", "bases", "namespace"}
"""A kustomization that sets any other field, such as `patches`, may change the Applications that it includes."""


class ApplicationDocument(Struct, frozen=True):
    """An Application or ApplicationSet before validation."""

    value: Mapping[str, Any]
    location: Location
    problem: NotConvertible | None = None
    """Why the file is not enough to convert it. `value` is empty for a Helm chart or a file that cannot be parsed."""

    @property
    def name(self) -> str:
        """The object's name, or '' if it is unknown."""
        return str((self.value.get("metadata") or {}).get("name") or "")


def read_applications(data: bytes, file: str) -> list[ApplicationDocument]:
    """Return the Applications and ApplicationSets in a file. Raises NYL-YAML-INVALID and NYL-MANIFEST-INVALID."""
    text = data.decode("utf-8-sig", "replace")
    # The callback accepts duplicate keys, which would otherwise be an error.
    manifests = read_manifests(text, file, on_duplicate=lambda _key, _line: None)
    documents = []
    for item in manifests:
        location = Location(file, item.line)
        kind = kind_of(item.value)
        if kind == APPLICATION:
            documents.append(ApplicationDocument(item.value, location))
        elif kind == APPLICATION_SET:
            problem = NotConvertible("Only Argo CD can expand an ApplicationSet.", FROM_CLUSTER)
            documents.append(ApplicationDocument(item.value, location, problem))
    return documents


def find_applications(tree: WholeTree, directory: str, excluded: Collection[str]) -> list[ApplicationDocument]:
    """Return the Applications in the files under `directory`, except in the `excluded` directories."""
    skipped = tuple(f"{folder}/" for folder in excluded)
    regular_files = (path for path, entry in tree.under(directory) if entry.is_regular)
    paths = [
        path for path in regular_files if path.endswith((".yaml", ".yml", ".json")) and not path.startswith(skipped)
    ]
    files = {path: data for path, data in sorted(tree.read_many(paths).items()) if _may_declare_applications(data)}
    kustomization_of = _transforming_kustomizations(tree) if files else {}
    documents: list[ApplicationDocument] = []
    for path, data in files.items():
        documents += _documents_in_file(tree, path, data, kustomization_of.get(path))
    return documents


def image_updater_files(files: Mapping[str, bytes]) -> list[str]:
    """Return the files that contain an ImageUpdater, the resource that configures Argo CD Image Updater.

    This is a text search, so it also finds one in a chart's templates or values.
    """
    return sorted(path for path, data in files.items() if _IMAGE_UPDATER.search(without_nuls(data)))


def _may_declare_applications(data: bytes) -> bool:
    content = without_nuls(data)
    return b"argoproj.io/" in content and bool(_APPLICATION_KIND.search(content))


def _documents_in_file(
    tree: WholeTree, path: str, data: bytes, kustomization: str | None
) -> Iterator[ApplicationDocument]:
    """Yield a file's Applications, with a `problem` if Helm or `kustomization` processes the file before Argo CD."""
    for directory in ("", *ancestor_directories(path)):
        chart_file = posixpath.join(directory, "Chart.yaml")
        if tree.entry(chart_file):
            problem = NotConvertible("A Helm chart generates Applications.", FROM_CLUSTER)
            yield ApplicationDocument({}, Location(chart_file), problem)
            return
    try:
        documents = read_applications(data, path)
    except NylError as error:
        fix = f"save {path} as UTF-8" if text_problem(data) else FROM_CLUSTER
        yield ApplicationDocument({}, Location(path), NotConvertible(error.diagnostic.message, fix))
        return
    for document in documents:
        if kustomization is not None and document.problem is None:
            fix = f"run `kustomize build {posixpath.dirname(kustomization) or '.'} | nyl discover --applications -`"
            yield ApplicationDocument(
                document.value, document.location, NotConvertible(f"{kustomization} may change it.", fix)
            )
        else:
            yield document


def _transforming_kustomizations(tree: WholeTree) -> dict[str, str]:
    """Map each path to a kustomization that may change it, such as `{"base/api.yaml": "prod/kustomization.yaml"}`.

    In that example, `prod` has patches and includes `../base`, whose own kustomization includes `api.yaml`.
    """
    files = [p for p, entry in tree.under("") if posixpath.basename(p) in KUSTOMIZATION_FILES and entry.is_regular]
    included_by_directory: dict[str, list[str]] = {}
    transforming = []
    for file, data in sorted(tree.read_many(files).items()):
        with suppress(NylError):  # Skip a kustomization that is not a valid YAML mapping.
            kustomization = read_mapping(data, file)
            directory = posixpath.dirname(file)
            included_by_directory[directory] = list(_included_paths(kustomization, directory))
            if any(value for field, value in kustomization.items() if field not in _HARMLESS_FIELDS):
                transforming.append(file)
    kustomization_of: dict[str, str] = {}
    for file in transforming:
        pending = list(included_by_directory[posixpath.dirname(file)])
        while pending:
            path = pending.pop()
            if path not in kustomization_of:
                kustomization_of[path] = file
                pending += included_by_directory.get(path, ())
    return kustomization_of


def _included_paths(kustomization: Mapping[str, Any], directory: str) -> Iterator[str]:
    for field in ("resources", "bases", "components"):
        entries = kustomization.get(field)
        if isinstance(entries, list):
            yield from (posixpath.normpath(posixpath.join(directory, str(entry))) for entry in entries)
