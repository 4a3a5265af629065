"""The spec of an OciImage: its JSON Schema, its typed form and the repository that it names."""

import ipaddress
import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.pointers import join
from nyl.units.inputs import InputFiles, Inputs, SourceField
from nyl.units.sources import SOURCE_SCHEMA, source_field

_DOCKER_HUB = "docker.io"
_DOCKER_HUB_ALIASES = (_DOCKER_HUB, "index.docker.io", "registry-1.docker.io")
_DOCKER_HUB_KEY = "https://index.docker.io/v1/"
BUILDAH = "buildah"
BUILDX = "buildx"
_HOST = r"(localhost|[a-z0-9][a-z0-9-]*(\.[a-z0-9-]+)+|[a-z0-9][a-z0-9.-]*(?=:))(:[0-9]+)?"
"""`localhost`, a name with a dot such as `registry.example.com`, or any name with a port such as `registry:5000`."""
_END = r"(?![\s\S])"
"""Matches only at the very end. In Python, `$` also matches before a trailing newline."""
_PATH_COMPONENT = r"[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*"
_TAG = r"(?!nyl-[0-9a-f]{16}$)[A-Za-z0-9_][A-Za-z0-9._-]{0,127}"
_STRINGS: Mapping[str, Any] = {"type": "array", "items": {"type": "string", "minLength": 1}, "uniqueItems": True}
_SECRET: Mapping[str, Any] = {"type": "string", "minLength": 1}
SCHEMA: Mapping[str, Any] = {
    "type": "object",
    "required": ["context", "repository"],
    "properties": {
        "context": {
            **SOURCE_SCHEMA,
            "description": "The build context directory. The first ignore file that exists excludes files from it: "
            "`<dockerfile>.containerignore`, `<dockerfile>.dockerignore`, `.containerignore` or `.dockerignore`. The "
            "context never contains `.git`, and a Git LFS pointer in it is an error. An exception such as "
            "`!**/*.proto` makes nyl search every ignored directory, so start each with a directory's name.",
        },
        "contexts": {
            "type": "object",
            "propertyNames": {"pattern": rf"^[a-z0-9][a-z0-9._/:-]*{_END}"},
            "additionalProperties": SOURCE_SCHEMA,
            "description": "Named build contexts for `COPY --from=NAME` and `FROM NAME`. Each can be in another "
            "repository.",
        },
        "dockerfile": {
            "type": "string",
            "minLength": 1,
            "description": "The Dockerfile's path, relative to the build context or, with a leading `/`, to the "
            "root of the context's repository. Default: `Dockerfile`.",
        },
        "target": {
            "type": "string",
            "pattern": rf"^[A-Za-z0-9][A-Za-z0-9._-]*{_END}",
            "description": "The stage to build. Default: the last stage.",
        },
        "repository": {
            "type": "string",
            "pattern": f"^{_HOST}(/{_PATH_COMPONENT})+{_END}",
            "maxLength": 255,
            "x-reason": "must be a lowercase image name with a registry and without a tag, such as "
            "registry.example.com/web",
            "description": "The repository to push to, such as `registry.example.com/web`.",
        },
        "platforms": {
            **_STRINGS,
            "minItems": 1,
            "items": {
                "type": "string",
                "pattern": rf"^[a-z0-9]+/[a-z0-9_]+(/[a-z0-9.]+)?{_END}",
                "x-reason": "must be a platform such as linux/amd64",
            },
            "description": "The platforms to build for, such as `linux/amd64`. Multiple platforms produce an "
            "image index. Default: the builder's platform.",
        },
        "buildArgs": {
            "type": "object",
            "propertyNames": {"pattern": f"^[A-Za-z_][A-Za-z0-9_]*{_END}"},
            "description": "Values for the Dockerfile's `ARG` instructions. Non-string values are passed as JSON. "
            "`NYL_BUILD_COMMIT` defaults to the build context's commit. A new commit alone does not rebuild the image, "
            "so it can be an older commit that had the same files. `SOURCE_DATE_EPOCH` sets the date of the image "
            "and, except in Docker's classic image store, of its files. Without it, two builds with buildx get "
            "different digests, and buildah uses the commit's date. If the Dockerfile declares that `ARG`, even with "
            "a default, set a value here. Otherwise it gets the commit's date, and the steps after `WORKDIR` lose "
            "their cache.",
        },
        "buildSecrets": {
            "type": "object",
            "propertyNames": {"pattern": f"^[A-Za-z0-9_.-]+{_END}"},
            "additionalProperties": _SECRET,
            "description": "Secret keys by ID, for `RUN --mount=type=secret,id=ID`.",
        },
        "tags": {
            **_STRINGS,
            "items": {
                "type": "string",
                "pattern": f"^{_TAG}{_END}",
                "x-reason": "must be at most 128 letters, digits, dots, dashes and underscores, and must not "
                "have the reserved form nyl-<16 hex digits>",
            },
            "description": "Tags to set in addition to the `nyl-` tags derived from the execution key and the digest. "
            "nyl moves them to each new image, as `docker push` does. It also moves `1.1.0` if you forget to change "
            "the version, so make version tags immutable in the registry.",
        },
        "moveTags": {
            "type": "boolean",
            "description": "Whether to move a tag regardless of the image that it points to. Otherwise, the unit moves "
            "a tag from its own image, or from another image that nyl built if the unit has set that tag before in "
            "this environment. Any other existing tag fails the unit before it sets any of these tags. nyl remembers "
            "the unit's 50 previous tags, so reusing an older one can fail too. Default: false.",
        },
        "builder": {
            "description": "Settings for the image builder.",
            "type": "object",
            "additionalProperties": False,
            "properties": {
                "tool": {
                    "enum": [BUILDX, BUILDAH],
                    "description": "The tool that builds and pushes the image. With `buildah`, set "
                    "`BUILDAH_FORMAT=docker` in `env` to keep a base image's health check. "
                    "buildah needs neither a daemon nor root. In a container, it often needs `STORAGE_DRIVER=vfs` and "
                    "`BUILDAH_ISOLATION=chroot`. With `buildx`, nyl turns off the provenance and SBOM attestations. "
                    "Default: `buildx`.",
                },
                "ssh": {
                    "type": "boolean",
                    "description": "Whether to forward the SSH agent to `RUN --mount=type=ssh`. Requires "
                    "`SSH_AUTH_SOCK` in `env.passthrough`. Default: false.",
                },
            },
        },
        "cache": {
            "type": "object",
            "additionalProperties": False,
            "properties": {
                "from": {**_STRINGS, "description": "Caches to read, passed as `--cache-from`."},
                "to": {**_STRINGS, "description": "Caches to write, passed as `--cache-to`."},
            },
            "description": "Build cache locations, in the builder's syntax. `type=gha` needs `ACTIONS_*` in "
            "`env.optional`. GitHub hides those variables from `run` steps, so export them in an earlier step, for "
            "example with `crazy-max/ghaction-github-runtime`.",
        },
        "registryAuth": {
            "type": "object",
            "minProperties": 1,
            "propertyNames": {"pattern": f"^{_HOST}{_END}"},
            "additionalProperties": {
                "type": "object",
                "additionalProperties": False,
                "required": ["usernameSecret", "passwordSecret"],
                "properties": {
                    "usernameSecret": {**_SECRET, "description": "The key of the secret that contains the username."},
                    "passwordSecret": {
                        **_SECRET,
                        "description": "The key of the secret that contains the password or token.",
                    },
                },
            },
            "description": "Credentials by registry host. Default: the runner's credentials, such as those from "
            "`docker login`.",
        },
    },
}
CONTEXT = "/context"
"""The JSON Pointer to `spec.context`."""
_CONTEXTS_POINTER = "/contexts"
IGNORE_FILES = (".containerignore", ".dockerignore")


class ImageRepository(Struct, frozen=True):
    """A fully qualified repository name, such as registry.example.com/web."""

    name: str

    @property
    def host(self) -> str:
        """The registry, with its port."""
        return self.name.partition("/")[0]

    @property
    def path(self) -> str:
        """The name within the registry."""
        path = self.name.partition("/")[2]
        return f"library/{path}" if self.host in _DOCKER_HUB_ALIASES and "/" not in path else path

    @property
    def is_loopback(self) -> bool:
        """Whether the registry is on this machine, in which case it may use any certificate or plain HTTP."""
        return is_loopback(self.host.partition(":")[0])

    @property
    def api(self) -> str:
        """The base URL of the repository's manifests and blobs."""
        host = "registry-1.docker.io" if self.host in _DOCKER_HUB_ALIASES else self.host
        return f"https://{host}/v2/{self.path}"


class PinnedImage(Struct, frozen=True, order=True):
    """An image that is named by its repository and digest."""

    repository: str
    digest: str

    @classmethod
    def parse(cls, text: str) -> PinnedImage | None:
        """Parse `NAME@DIGEST` or `NAME:TAG@DIGEST`. Return None for other text, and for a name without a registry."""
        pattern = rf"(?P<name>{_HOST}(/{_PATH_COMPONENT})+)(:[\w.-]+)?@(?P<digest>sha256:[0-9a-f]{{64}})"
        found = re.fullmatch(pattern, text) if "@sha256:" in text else None
        return cls(found["name"], found["digest"]) if found else None

    def __str__(self) -> str:
        return f"{self.repository}@{self.digest}"


class Login(Struct, frozen=True):
    """The keys of the secrets that contain one registry's username and password."""

    username: str
    password: str


class ImageSpec(Struct, frozen=True):
    """The spec of one image."""

    context: SourceField
    contexts: Mapping[str, SourceField]
    dockerfile: str
    """Normalized and relative to the context directory, or with a leading `/` to its repository's root."""
    repository: str
    tool: str
    target: str | None = None
    platforms: tuple[str, ...] = ()
    build_args: Mapping[str, str] | None = None
    tags: tuple[str, ...] = ()
    move_tags: bool = False
    cache_from: tuple[str, ...] = ()
    cache_to: tuple[str, ...] = ()
    logins: Mapping[str, Login] | None = None
    """By registry host. None selects the user's credentials."""
    build_secrets: Mapping[str, str] = {}
    """Maps the IDs in the Dockerfile to secret keys."""
    ssh: bool = False

    @property
    def dockerfile_path(self) -> str:
        """The Dockerfile's path in the source of the build context."""
        return posixpath.join(self.context.path, self.dockerfile)

    def sources(self) -> Iterator[tuple[SourceField, tuple[str, ...]]]:
        """Yield each build context with its ignore files in order of precedence."""
        per_dockerfile = tuple(f"{self.dockerfile}{name}" for name in IGNORE_FILES)
        yield self.context, tuple(posixpath.join(self.context.path, name) for name in (*per_dockerfile, *IGNORE_FILES))
        for source in self.contexts.values():
            yield source, tuple(posixpath.join(source.path, name) for name in IGNORE_FILES)

    @property
    def inputs(self) -> Inputs:
        """The Dockerfile and the context files that are not ignored.

        Only these files are checked out (`private`), and only for an execution (`execution_only`).
        """
        directories = (
            InputFiles((source.path,), source.pointer, ignore, submodules=True) for source, ignore in self.sources()
        )
        dockerfile = InputFiles((self.dockerfile_path,), CONTEXT, follow_symlinks=True, submodules=True)
        sources = (self.context, *self.contexts.values())
        return Inputs(sources=sources, files=(*directories, dockerfile), private=True, execution_only=True)


def image_spec(spec: Mapping[str, Any]) -> ImageSpec:
    """Parse a spec, whose build arguments may be unresolved."""
    cache = spec.get("cache", {})
    return ImageSpec(
        context=source_field(CONTEXT, spec["context"]),
        contexts={
            name: source_field(join(_CONTEXTS_POINTER, name), source)
            for name, source in sorted(spec.get("contexts", {}).items())
        },
        dockerfile=posixpath.normpath(spec.get("dockerfile", "Dockerfile")),
        repository=spec["repository"],
        tool=spec.get("builder", {}).get("tool", BUILDX),
        target=spec.get("target"),
        platforms=tuple(spec.get("platforms", ())),
        build_args={name: _text(value) for name, value in sorted(spec.get("buildArgs", {}).items())},
        tags=tuple(spec.get("tags", ())),
        move_tags=bool(spec.get("moveTags")),
        cache_from=tuple(cache.get("from", ())),
        cache_to=tuple(cache.get("to", ())),
        logins=_logins(spec["registryAuth"]) if spec.get("registryAuth") else None,
        build_secrets=spec.get("buildSecrets", {}),
        ssh=bool(spec.get("builder", {}).get("ssh")),
    )


def secret_keys(spec: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the secret keys in `spec.registryAuth` and `spec.buildSecrets`."""
    logins = _logins(spec.get("registryAuth", {}))
    keys = (key for login in logins.values() for key in (login.username, login.password))
    return tuple(dict.fromkeys((*keys, *spec.get("buildSecrets", {}).values())))


def is_loopback(name: str) -> bool:
    """Return whether a host name without a port refers to this machine."""
    if name == "localhost":
        return True
    try:
        return ipaddress.ip_address(name).is_loopback
    except ValueError:
        return False


def login_keys(host: str) -> tuple[str, ...]:
    """Return the keys that auth files may use for a registry, most common first."""
    if host in _DOCKER_HUB_ALIASES:
        return (_DOCKER_HUB_KEY, *_DOCKER_HUB_ALIASES)
    return (host, f"https://{host}", f"http://{host}", f"https://{host}/v1/", f"https://{host}/v2/")


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, sort_keys=True)


def _logins(auth: Mapping[str, Mapping[str, str]]) -> dict[str, Login]:
    return {host: Login(login["usernameSecret"], login["passwordSecret"]) for host, login in auth.items()}
