"""Validate an Argo CD Application that `nyl discover` converts to a Release.

`parse_application` turns a YAML document into an `Application`, whose classes mirror Argo CD's fields. It rejects
unknown fields in the spec, because they may change what Argo CD deploys.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.inspect import StructType, Type, UnionType, VarTupleType, type_info

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.refs import without_credentials
from nyl.kubernetes.model.yaml_reading import read_values

APPLICATION = ("argoproj.io", "Application")
APPLICATION_SET = ("argoproj.io", "ApplicationSet")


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

    @property
    def is_empty(self) -> bool:
        """Whether it has no settings. Argo CD does not count the flags that only modify labels and annotations."""
        return self == KustomizeOptions(
            label_without_selector=self.label_without_selector,
            label_include_templates=self.label_include_templates,
            force_common_labels=self.force_common_labels,
            common_annotations_envsubst=self.common_annotations_envsubst,
            force_common_annotations=self.force_common_annotations,
        )


class DirectoryOptions(_Fields, frozen=True):
    """`source.directory`."""

    recurse: bool = False
    include: str = ""
    exclude: str = ""
    jsonnet: dict[str, Any] = {}

    @property
    def is_empty(self) -> bool:
        """Whether it has no settings."""
        return not any((self.recurse, self.include, self.exclude, *self.jsonnet.values()))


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
        return self.spec.sources or ((_without_empty_options(self.spec.source),) if self.spec.source else ())

    @property
    def namespace(self) -> str:
        """The default namespace of the objects."""
        return self.spec.destination.namespace or "default"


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


def parse_fields[StructT: Struct](value: Mapping[str, Any], result: type[StructT]) -> StructT:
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


def read_source_overrides(data: bytes, file: str) -> Any:
    """Parse an `.argocd-source.yaml`, and correct the case of its field names. Raises as `read_mapping` does.

    Argo CD ignores their case, and Image Updater writes `forcestring` for `forceString`.
    """
    return _with_field_names(read_mapping(data, file), type_info(DeclaredApplicationSource))


def _with_field_names(value: Any, expected: Type) -> Any:
    """Spell keys as the fields of the `expected` type. Other keys, such as those of Helm values, stay as they are."""
    match expected, value:
        case UnionType(types=(optional_type, *_)), _:
            return _with_field_names(value, optional_type)
        case VarTupleType(item_type=item_type), list():
            return [_with_field_names(item, item_type) for item in value]
        case StructType(fields=fields), dict():
            by_lowercase = {field.encode_name.lower(): field for field in fields}
            renamed = {}
            for key, item in value.items():
                if field := by_lowercase.get(key.lower()):
                    renamed[field.encode_name] = _with_field_names(item, field.type)
                else:
                    renamed[key] = item
            return renamed
    return value


def _without_empty_options(source: DeclaredApplicationSource) -> DeclaredApplicationSource:
    """Drop a block without settings, such as `directory: {recurse: false}`, so that the files determine the type.

    Argo CD does this for `spec.source`, but not for `spec.sources` (`NormalizeSource` in `util/argo/argo.go`).
    """
    if source.helm == HelmOptions():
        source = replace(source, helm=None)
    if source.kustomize and source.kustomize.is_empty:
        source = replace(source, kustomize=None)
    if source.directory and source.directory.is_empty:
        source = replace(source, directory=None)
    return source


def _without_nulls(value: Any) -> Any:
    if isinstance(value, list):
        return [_without_nulls(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    # `valuesObject` keeps its nulls, because in Helm values a null deletes the chart's default.
    return {
        key: item if key == "valuesObject" else _without_nulls(item) for key, item in value.items() if item is not None
    }
