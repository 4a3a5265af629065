"""Read the Argo CD Applications that `nyl discover` converts to Releases, nyl's sets of manifests and charts.

`find_applications` searches a repository, and `read_applications` reads one file, such as kubectl's output. Both return
unvalidated documents, which `parse_application` turns into an `Application`. It rejects unknown fields in the spec,
because they may change what Argo CD deploys.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, TypeVar

import msgspec
from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.refs import without_credentials
from nyl.kubernetes.model.manifests import kind_of
from nyl.kubernetes.model.yaml_reading import read_manifests, read_values
from nyl.project.files.paths import ancestor_directories
from nyl.project.files.trees import WholeTree

KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
APPLICATION = ("argoproj.io", "Application")
APPLICATION_SET = ("argoproj.io", "ApplicationSet")
FROM_CLUSTER = "run `kubectl get applications -A -o yaml | nyl discover --applications -`"
"""The suggested fix when the files in Git do not show the final Applications."""
_KIND = re.compile(r"""kind["']?\s*:\s*["']?Application(Set)?\b""")
_IMAGE_UPDATER = re.compile(r"""apiVersion["']?\s*:\s*["']?argocd-image-updater\.argoproj\.io/""")
_Struct = TypeVar("_Struct", bound=Struct)
_PLAIN_KUSTOMIZATION = {"apiVersion", "kind", "metadata", "resources", "bases", "namespace"}
"""A kustomization that sets any other field, such as `patches`, may change the Applications that it includes."""


class NotConvertible(NylError):
    """An Application has no equivalent Release."""

    def __init__(self, reason: str, fix: str = "keep this Application, or write its Release manually") -> None:
        super().__init__(Code.APPLICATION_SKIPPED, reason, fix)


class _Fields(Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    pass


class HelmParameter(_Fields, frozen=True):
    """An argument of `--set` or `--set-string`."""

    name: str
    value: str = ""
    force_string: bool = False


class HelmFileParameter(_Fields, frozen=True):
    """An argument of `--set-file`."""

    name: str
    path: str


class HelmOptions(_Fields, frozen=True):
    """`source.helm`."""

    release_name: str = ""
    namespace: str = ""
    value_files: tuple[str, ...] = ()
    ignore_missing_value_files: bool = False
    values: str = ""
    values_object: dict[str, Any] | None = None
    parameters: tuple[HelmParameter, ...] = ()
    file_parameters: tuple[HelmFileParameter, ...] = ()
    skip_crds: bool = False
    kube_version: str = ""
    api_versions: tuple[str, ...] = ()
    # The remaining fields do not change the objects that Argo CD applies.
    version: str = ""
    pass_credentials: bool = False
    skip_tests: bool = False
    skip_schema_validation: bool = False


class ReplicaCount(_Fields, frozen=True):
    """An entry of `source.kustomize.replicas`."""

    name: str
    count: int | str


class KustomizeOptions(_Fields, frozen=True):
    """`source.kustomize`."""

    name_prefix: str = ""
    name_suffix: str = ""
    namespace: str = ""
    images: tuple[str, ...] = ()
    replicas: tuple[ReplicaCount, ...] = ()
    common_labels: dict[str, str] = {}
    label_without_selector: bool = False
    label_include_templates: bool = False
    force_common_labels: bool = False
    common_annotations: dict[str, str] = {}
    common_annotations_envsubst: bool = False
    force_common_annotations: bool = False
    patches: tuple[dict[str, Any], ...] = ()
    components: tuple[str, ...] = ()
    ignore_missing_components: bool = False
    version: str = ""
    kube_version: str = ""
    api_versions: tuple[str, ...] = ()


class DirectoryOptions(_Fields, frozen=True):
    """`source.directory`."""

    recurse: bool = False
    include: str = ""
    exclude: str = ""
    jsonnet: dict[str, Any] = {}


class DeclaredApplicationSource(_Fields, frozen=True):
    """`spec.source`, or an entry of `spec.sources`."""

    url: str = msgspec.field(name="repoURL")
    path: str = ""
    chart: str = ""
    target_revision: str = ""
    ref: str = ""
    name: str = ""
    helm: HelmOptions | None = None
    kustomize: KustomizeOptions | None = None
    directory: DirectoryOptions | None = None
    plugin: dict[str, Any] | None = None


class ApplicationDestination(_Fields, frozen=True):
    """`spec.destination`."""

    server: str = ""
    name: str = ""
    namespace: str = ""


class ApplicationSpec(_Fields, frozen=True):
    """An Application's spec."""

    destination: ApplicationDestination
    project: str = "default"
    source: DeclaredApplicationSource | None = None
    sources: tuple[DeclaredApplicationSource, ...] = ()
    sync_policy: dict[str, Any] = {}
    ignore_differences: list[dict[str, Any]] = []
    info: list[dict[str, Any]] = []
    revision_history_limit: int | None = None


class ApplicationMetadata(Struct, frozen=True, rename="camel"):
    """The metadata that affects a conversion."""

    name: str
    namespace: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    finalizers: tuple[str, ...] = ()
    uid: str = ""
    deletion_timestamp: str = ""


class _SyncStatus(Struct, frozen=True):
    revision: str = ""
    revisions: tuple[str, ...] = ()


class _Status(Struct, frozen=True, rename="camel"):
    controller_namespace: str = ""
    source_type: str = ""
    source_types: tuple[str, ...] = ()
    sync: _SyncStatus = _SyncStatus()


class Application(Struct, frozen=True):
    """A valid Application."""

    metadata: ApplicationMetadata
    spec: ApplicationSpec
    status: _Status = _Status()

    @property
    def sources(self) -> tuple[DeclaredApplicationSource, ...]:
        """The sources. Argo CD ignores `source` if `sources` is set."""
        return self.spec.sources or ((self.spec.source,) if self.spec.source else ())

    @property
    def namespace(self) -> str:
        """The default namespace of the objects."""
        return self.spec.destination.namespace or "default"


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
    # The callback accepts duplicate keys, which would otherwise be an error.
    manifests = read_manifests(_decoded(data), file, on_duplicate=lambda _key, _line: None)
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
    return sorted(path for path, data in files.items() if _IMAGE_UPDATER.search(_decoded(data)))


def parse_application(value: Mapping[str, Any]) -> Application:
    """Validate an Application. Raises NotConvertible."""
    application = parse_fields(value, Application)
    destination = application.spec.destination
    if not application.sources:
        raise NotConvertible("It has no source.", "set `spec.source`")
    if bool(destination.server) == bool(destination.name):
        raise NotConvertible("Its destination is ambiguous.", "set either `server` or `name` in `spec.destination`")
    if application.metadata.deletion_timestamp:
        raise NotConvertible("It is being deleted.", "wait until it is gone")
    for url in (destination.server, *(source.url for source in application.sources)):
        if url.startswith(("http", "oci:")) and without_credentials(url) != url:
            fix = "remove the credentials from the URL in the input"
            raise NotConvertible(f"The URL {without_credentials(url)} contains credentials.", fix)
    return application


def parse_fields(value: Mapping[str, Any], result: type[_Struct]) -> _Struct:
    """Convert data to a struct, ignoring null fields as the API server does. Raises NotConvertible."""
    try:
        return msgspec.convert(_without_nulls(value), result)
    except msgspec.ValidationError as error:
        # msgspec's "... - at `$.spec.source`" becomes "... at `spec.source`".
        reason = str(error).replace("`$.", "`").replace(" - at", " at")
        fix = "correct the field; if it is valid, keep this Application or write its Release manually"
        raise NotConvertible(f"It has an invalid or unsupported field: {reason}.", fix) from None


def read_mapping(data: bytes, file: str) -> dict[str, Any]:
    """Parse a file that contains at most one mapping. Raises NYL-YAML-INVALID and NotConvertible."""
    documents = read_values(data, file) or [{}]
    if len(documents) > 1 or not isinstance(documents[0], dict):
        raise NotConvertible(f"{file} is not one YAML mapping.", "correct it")
    return documents[0]


def _decoded(data: bytes) -> str:
    return data.decode("utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig", "replace")


def _may_declare_applications(data: bytes) -> bool:
    text = _decoded(data)
    return "argoproj.io/" in text and bool(_KIND.search(text))


def _without_nulls(value: Any) -> Any:
    if isinstance(value, list):
        return [_without_nulls(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    # `valuesObject` keeps its nulls, because in Helm values a null deletes the chart's default.
    return {
        key: item if key == "valuesObject" else _without_nulls(item) for key, item in value.items() if item is not None
    }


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
        yield ApplicationDocument({}, Location(path), NotConvertible(error.diagnostic.message, FROM_CLUSTER))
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
            if any(value for field, value in kustomization.items() if field not in _PLAIN_KUSTOMIZATION):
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
