"""Give each rendered Kubernetes object a unique file path that is valid on every file system.

Paths are relative to the directory to which a DeploymentTarget (a "target") is published. For Release `web` of the
ApplicationGroup `shop`, in the namespace `prod`:

    shop/web/deployment.apps/prod/web.yaml                   `release_folder`, then `manifest_path`
    _nyl/catalog/application.argoproj.io/argocd/web.yaml     `catalog_path`

The "catalog" contains the generated Argo CD Applications and AppProjects. `RenderedRelease` describes one Release's
files, and `object_keys` works backwards from paths to objects.
"""

import hashlib
import io
import re
from collections.abc import Mapping
from functools import lru_cache

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, KindName, KindScope, Manifest, ObjectIdentity
from nyl.kubernetes.model.resources import ReleaseSpec
from nyl.kubernetes.model.tree import FileFacts

LIMIT = 255
"""Maximum length of a file name, in bytes."""
_UNSAFE = re.compile(r"[^A-Za-z0-9.-]|\A\.|\.\Z")
_WINDOWS_DEVICE = re.compile(r"(?:con|prn|aux|nul|com[0-9]|lpt[0-9])(?:\.|\Z)", re.IGNORECASE)
_INCOMPLETE_ESCAPE = re.compile(r"%[0-9A-F]?\Z")
_HASH_LENGTH = 16
INDEX_PATH = "_nyl/index.json"
"""The list of the files that nyl owns."""
CATALOG_FOLDER = "_nyl/catalog"
"""The catalog's directory, which one parent Application syncs."""
NAMESPACES_FOLDER = "_nyl/namespaces"
"""The directory of the Namespaces that `spec.sharedNamespaces` gives to a separate, `Dedicated` Application."""
PLACEHOLDER = ".gitkeep"
"""The only file of a Release without objects. Argo CD cannot sync an Application whose directory is missing."""
_CRDS = "crd"
_CLUSTER_DIRECTORIES = frozenset(
    f"{kind}.{group}".lower().rstrip(".")
    for (group, kind), scope in BUILT_IN_SCOPES.items()
    if scope is KindScope.CLUSTER
)


class RenderedRelease(Struct, frozen=True):
    """A rendered Release without its file contents. Paths in `files` are relative to its directory."""

    spec: ReleaseSpec
    files: Mapping[str, FileFacts]
    sizes: tuple[int, ...]
    """Sizes in bytes, in the order of `files`."""
    scopes: Mapping[KindName, KindScope] = {}
    """Scopes declared by the Release's CustomResourceDefinitions."""
    custom_kind_scopes: Mapping[KindName, KindScope | None] = {}
    """The scope with which each kind outside `BUILT_IN_SCOPES` was rendered. None if no CRD declared it."""
    includes: Mapping[str, tuple[str, ...]] = {}
    """Each glob of `spec.include`, and the files that it matched."""
    sources: Mapping[str, str] = {}
    """Every file that was read: path in its repository -> hex SHA-256."""
    folders: frozenset[str] = frozenset()
    """Source directories, such as a local chart's, in which adding or removing a file can change the result."""
    artifacts: Mapping[str, str] = {}
    """Every download, such as a chart: a key like `@chart/...` -> hex SHA-256."""
    warnings: tuple[Diagnostic, ...] = ()
    links: Mapping[str, str] = {}
    """The destination of each symlink that was followed, and '' for each path that was looked up and not found."""
    tools: tuple[str, ...] = ()
    """The programs whose versions affect the result."""

    def has_contents(self, bodies: bytes) -> bool:
        """Check whether `bodies` contains these files, one after another."""
        stream = io.BytesIO(bodies)
        digests = [hashlib.sha256(stream.read(size)).hexdigest() for size in self.sizes]
        return digests == [facts.sha256 for facts in self.files.values()]


def manifest_path(identity: ObjectIdentity) -> str:
    """Return `<kind>[.<group>]/[<namespace>/]<name>.yaml`, or `crd/<name>.yaml` for a CustomResourceDefinition."""
    name = encode_segment(identity.name, ".yaml")
    if identity.kind == "CustomResourceDefinition" and identity.group == "apiextensions.k8s.io":
        return f"{_CRDS}/{name}"
    kind = f"{identity.kind}.{identity.group}" if identity.group else identity.kind
    folder = encode_segment(kind.lower())
    return f"{folder}/{encode_segment(identity.namespace)}/{name}" if identity.namespace else f"{folder}/{name}"


class ObjectKey(Struct, frozen=True):
    """Identifies an object in a cluster by the encoded segments of its path, so that no file needs to be parsed."""

    kind: str
    namespace: str
    """'' for a cluster-scoped object."""
    name: str

    @property
    def is_namespace(self) -> bool:
        """Whether the object is a Namespace."""
        return self.kind == "namespace"

    @property
    def defined_namespace(self) -> str | None:
        """The object's name if it is a Namespace."""
        return self.name.removesuffix(".yaml") if self.is_namespace else None


def object_keys[File](paths: Mapping[File, tuple[str, str]]) -> dict[File, ObjectKey]:
    """Identify the object in each of a target's files. The caller chooses the keys of `paths`, which the result keeps.

    Each value has the file's `manifest_path`, and the destination namespace of the Application that syncs the file.
    For example, `("service/web.yaml", "prod")` becomes `ObjectKey("service", "prod", "web.yaml")`.
    """
    # A CRD is named `<plural>.<group>`, as in `crd/widgets.example.com.yaml`.
    crds = (path.removeprefix(f"{_CRDS}/") for path, _ in paths.values() if path.startswith(f"{_CRDS}/"))
    defined_groups = {name.removesuffix(".yaml").partition(".")[2] for name in crds}
    keys = {}
    for file, (path, destination) in paths.items():
        match path.split("/"):
            case [kind, *_, name] if kind == _CRDS or kind in _CLUSTER_DIRECTORIES:
                keys[file] = ObjectKey(kind, "", name)
            case [kind, namespace, name]:
                keys[file] = ObjectKey(kind, namespace, name)
            case [kind, name]:
                # The path has no namespace. nyl adds one if the kind's CRD says it is namespaced. So with a CRD of
                # this API group, assume that the object is cluster-scoped. Otherwise, assume the destination namespace.
                is_cluster_scoped = kind.partition(".")[2] in defined_groups
                keys[file] = ObjectKey(kind, "" if is_cluster_scoped else destination, name)
    return keys


def release_folder(output_path: str, release: str) -> str:
    """Return a Release's directory. `output_path` is the group's unencoded `outputPath`."""
    segments = [segment for segment in output_path.split("/") if segment]
    return "/".join(encode_segment(segment) for segment in (*segments, release))


def catalog_path(identity: ObjectIdentity) -> str:
    """Return a catalog object's path."""
    return f"{CATALOG_FOLDER}/{manifest_path(identity)}"


def dedicated_folder(namespace: str) -> str:
    """Return the directory of a Namespace with a `Dedicated` owner."""
    return f"{NAMESPACES_FOLDER}/{encode_segment(namespace)}"


@lru_cache(maxsize=8192)
def encode_segment(name: str, suffix: str = "") -> str:
    """Percent-encode a name as a unique file name: `system:web` and `.yaml` become `system%3Aweb.yaml`.

    A result over `LIMIT` is shortened, and gets a hash. Raises ValueError if the name is empty or not valid Unicode.
    """
    if not name:
        raise ValueError("a path segment cannot be empty")
    stem = _UNSAFE.sub(_escape, name)
    if _WINDOWS_DEVICE.match(stem):
        stem = f"%{ord(stem[0]):02X}{stem[1:]}"
    return (stem if len(stem) + len(suffix) <= LIMIT else _shorten(stem, len(suffix))) + suffix


def file_facts(manifest: Manifest, content: bytes) -> FileFacts:
    """Return an object's file metadata. The identity of a cluster-scoped object has no namespace."""
    identity = manifest.identity
    if identity.namespace and BUILT_IN_SCOPES.get((identity.group, identity.kind)) is KindScope.CLUSTER:
        identity = ObjectIdentity(identity.group, identity.kind, "", identity.name, identity.is_generated)
    return content_facts(content, identity, str(manifest.location))


def content_facts(content: bytes, identity: ObjectIdentity | None = None, origin: str = "") -> FileFacts:
    """Compute a file's digests."""
    blob = hashlib.sha1(b"blob %d\0" % len(content), usedforsecurity=False)
    blob.update(content)
    return FileFacts(hashlib.sha256(content).hexdigest(), blob.hexdigest(), identity, origin)


def duplicate_object_error(identity: ObjectIdentity, first: str, second: str, context: str = "") -> NylError:
    """Return the error for an object that is defined twice."""
    location = Location.parse(second)
    return NylError(
        Code.OBJECT_TAKEN,
        f"{location}: {identity}{context} is already defined at {first}.",
        "remove or rename one of the two",
        location=location,
    )


def _escape(match: re.Match[str]) -> str:
    return "".join(f"%{byte:02X}" for byte in match.group().encode())


def _shorten(stem: str, reserved: int) -> str:
    # Stems never contain `_`, so a shortened name cannot collide with a regular one.
    kept = stem[: LIMIT - reserved - 1 - _HASH_LENGTH]
    return f"{_INCOMPLETE_ESCAPE.sub('', kept)}_{hashlib.sha256(stem.encode()).hexdigest()[:_HASH_LENGTH]}"
