"""Collect the parts of a Release while `nyl discover` converts an Argo CD Application.

Each Application gets a `Draft`. The converter of each source reads files through `SourceAccess`, and adds documents,
supporting files and review notes to the draft. For example, a Helm source adds a HelmChart and maybe a `values.yaml`.
"""

import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.applications import Application, DeclaredApplicationSource, NotConvertible
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.project.files.trees import WholeTree

_VARIABLE = re.compile(r"\$(?:\{([^}]*)\}|([*#$@!?0-9-]|\w+))", re.ASCII)
"""Matches `${NAME}`, `$NAME`, and a special one-character name such as in `$$` or `$1`."""


class ReviewNote(Struct, frozen=True):
    """A warning for the user about a possible difference between an Application and its Release."""

    problem: str
    fix: str
    disables: bool = False
    """Whether the Release is excluded from publishing until the user has reviewed it."""


class Checkout(Struct, frozen=True):
    """The files of a Git source. `url` is None for the working tree."""

    tree: WholeTree
    url: str | None = None

    def read(self, path: str) -> bytes | None:
        """Return a file's content, or None if there is none.

        Like Argo CD, it follows symlinks. Raises NylError for one that leaves the repository.
        """
        return TreeReader(self.tree).file(path, self.tree.name)

    def exists(self, path: str) -> bool:
        """Check for a file or directory, following symlinks as `read` does."""
        target = TreeReader(self.tree).resolve(path)
        return self.tree.entry(target) is not None or any(self.tree.under(target))


class SourceAccess(Struct, frozen=True):
    """The functions through which a conversion reads Git repositories and runs Kustomize."""

    checkout: Callable[[DeclaredApplicationSource], Checkout]
    """Opens a Git source. Raises NylError."""
    build: Callable[[str, Mapping[str, bytes]], object]
    """Builds a directory's kustomization with some files overlaid. Results can be compared. Raises NylError."""
    plugin_command: Callable[[str], str | None]
    """Returns the command of a config management plugin, if the repository defines it."""


@dataclass
class Draft:
    """A Release under construction. Paths are relative to the repository root."""

    application: Application
    directory: str
    """The directory of the ApplicationGroup, which has the settings that the Releases in that directory share."""
    documents: list[dict[str, Any]] = field(default_factory=list)
    includes: list[str] = field(default_factory=list)
    """The globs of plain manifests, for `spec.includeRaw`."""
    files: dict[str, bytes] = field(default_factory=dict)
    """The supporting files to create, such as values files."""
    reviews: list[ReviewNote] = field(default_factory=list)
    namespaces: list[str] = field(default_factory=list)
    """The namespaces of the rendered objects other than the destination, for `spec.additionalNamespaces`."""

    @property
    def name(self) -> str:
        """The name of the Application and the Release."""
        return self.application.metadata.name

    @property
    def file(self) -> str:
        """The Release's file."""
        return f"{self.directory}/{self.name}.yaml"

    @property
    def enabled(self) -> bool:
        """Whether the Release can be published without a review."""
        return not any(review.disables for review in self.reviews)

    def free_path(self, name: str) -> str:
        """Return an unused path in `directory`: `api/values.yaml`, then `api/1/values.yaml`, and so on."""
        folder = f"{self.directory}/{self.name}"
        path = posixpath.join(folder, name)
        number = 0
        while path in self.files:
            number += 1
            path = posixpath.join(folder, str(number), name)
        return path

    def add_file(self, name: str, content: bytes) -> str:
        """Add a supporting file, and return its path. The leading slash makes it relative to the repository root."""
        path = self.free_path(name)
        self.files[path] = content
        return f"/{path}"

    def add_document(self, kind: str, metadata: Mapping[str, str], spec: Mapping[str, Any]) -> None:
        """Add a HelmChart or Kustomize document, without its unset fields."""
        fields = {key: value for key, value in spec.items() if value}
        self.documents.append({"apiVersion": "k8s.nyl/v1", "kind": kind, "metadata": metadata, "spec": fields})

    def review_capabilities(self, kube_version: str, api_versions: tuple[str, ...]) -> None:
        """Disable the Release if its source overrides the cluster's capabilities."""
        if kube_version or api_versions:
            problem = "It sets its own `kubeVersion` or `apiVersions`, but a Release uses those of its Cluster."
            self.reviews.append(ReviewNote(problem, "check that the Cluster's `spec.kubernetes` fits", disables=True))

    def substitute(self, text: str, source: DeclaredApplicationSource) -> str:
        """Expand Argo CD's build variables. As in Argo CD, `$$` is a dollar sign and unknown variables are empty."""
        metadata = self.application.metadata
        spec = self.application.spec
        is_outside_argocd_namespace = self.application.status.controller_namespace not in ("", metadata.namespace)
        variables = {
            "$": "$",
            "ARGOCD_APP_NAME": f"{metadata.namespace}_{self.name}" if is_outside_argocd_namespace else self.name,
            "ARGOCD_APP_NAMESPACE": spec.destination.namespace,
            "ARGOCD_APP_PROJECT_NAME": spec.project,
            "ARGOCD_APP_SOURCE_REPO_URL": source.url,
            "ARGOCD_APP_SOURCE_PATH": source.path,
            "ARGOCD_APP_SOURCE_TARGET_REVISION": source.target_revision,
        }

        def value(match: re.Match[str]) -> str:
            braced_name, bare_name = match.groups()
            name = bare_name or braced_name
            if name.startswith(("ARGOCD_APP_REVISION", "KUBE_")):
                fix = "replace the variable with a value, and make that a Release input afterwards"
                raise NotConvertible(f"It uses ${name}, which only Argo CD can set.", fix)
            return variables.get(name, "")

        return _VARIABLE.sub(value, text)


def repository_path(directory: str, path: str) -> str:
    """Return a path relative to the repository root, or "" for the root itself. Raises NotConvertible.

    `path` is relative to `directory`, unless it starts with a slash.
    """
    resolved = posixpath.normpath(path.lstrip("/") if path.startswith("/") else posixpath.join(directory, path))
    if resolved.split("/")[0] == "..":
        raise NotConvertible(f"The path {path} is outside its repository.", "correct the path")
    return "" if resolved == "." else resolved
