"""Determine the type of each source of an Application as Argo CD does, and add it to the Release being built.

`add_sources` is the entry point. A Helm source becomes a HelmChart document, and a Kustomize source a Kustomize
document. A directory of plain manifests becomes a glob in `spec.includeRaw`, such as `/apps/api/*.yaml`.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

import msgspec

from nyl.adoption.argocd.applications import (
    DeclaredApplicationSource,
    DirectoryOptions,
    NotConvertible,
    parse_fields,
    read_source_overrides,
)
from nyl.adoption.argocd.charts import add_chart
from nyl.adoption.argocd.drafts import Checkout, Draft, ReviewNote, SourceAccess, repository_path
from nyl.adoption.argocd.kustomizations import add_kustomization
from nyl.adoption.argocd.plugins import is_kustomize_build
from nyl.adoption.argocd.search import KUSTOMIZATION_FILES
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.text import enumerated, without_nuls
from nyl.kubernetes.model.yaml_reading import read_manifests
from nyl.kubernetes.sources.includes import SUFFIXES, IncludeGlobs

_BRACES = re.compile(r"\{([^{}]*)\}")
_SKIP_MARKER = b"+argocd:skip-file-rendering"
_MANIFEST_KEYS = (b"apiVersion", b"kind", b"metadata")


def add_sources(draft: Draft, access: SourceAccess) -> None:
    """Add the documents, includes and files of all sources. Raises NylError for one that cannot be converted."""
    application = draft.application
    for source in application.sources:
        if source.chart or source.url.startswith("oci://"):
            if source.plugin is not None or source.kustomize or source.directory:
                raise NotConvertible(f"Argo CD does not render {source.url} as a Helm chart.")
            add_chart(draft, source, None, access)
        # In `spec.sources`, an entry without a path has no manifests. Other sources can read values files from it.
        elif source.path or not application.spec.sources:
            checkout = access.checkout(source)
            _add_git_source(draft, _with_override_files(draft, source, checkout), checkout, access)


def selects(options: DirectoryOptions, path: str) -> bool:
    """Check whether a directory source reads a file, whose path is relative to the directory."""
    if not path.endswith((*SUFFIXES, ".jsonnet")):
        return False
    if "/" in path and not options.recurse:
        return False
    if options.exclude and _matches(options.exclude, path):
        return False
    return not options.include or _matches(options.include, path)


def _add_git_source(draft: Draft, source: DeclaredApplicationSource, checkout: Checkout, access: SourceAccess) -> None:
    directory = repository_path("", source.path)
    status = draft.application.status
    if not any(checkout.tree.under(directory)):
        raise NotConvertible(f"The directory {source.path} is not in {checkout.tree.name}.", "correct the source path")
    declared = [item for item in (source.helm, source.kustomize, source.directory, source.plugin) if item is not None]
    if len(declared) > 1:
        raise NotConvertible("A source has several types.", "keep one of `helm`, `kustomize`, `directory`, `plugin`")

    def is_detected_by(*names: str) -> bool:
        """A source that declares no type gets it from the files in its directory."""
        return not declared and any(checkout.tree.entry(posixpath.join(directory, name)) for name in names)

    types_reported_by_argocd = status.source_types or (status.source_type,)
    if source.plugin is not None or "Plugin" in types_reported_by_argocd:
        _require_kustomize_plugin(source.plugin or {}, access)
        add_kustomization(draft, source, checkout, access)
    elif source.kustomize is not None or is_detected_by(*KUSTOMIZATION_FILES):
        add_kustomization(draft, source, checkout, access)
    elif source.helm is not None or is_detected_by("Chart.yaml"):
        add_chart(draft, source, checkout, access)
    elif checkout.url is None:  # The source is the project's own working tree.
        _add_directory(draft, directory, source.directory or DirectoryOptions(), checkout)
    else:
        fix = "copy the manifests into this repository, or write a Release with a RemoteManifest for each file"
        raise NotConvertible(f"It deploys plain manifests from {source.url} at {source.target_revision}.", fix)


def _require_kustomize_plugin(plugin: Mapping[str, Any], access: SourceAccess) -> None:
    """Raise NotConvertible unless the plugin only runs `kustomize build`."""
    name = str(plugin.get("name") or "")
    command = access.plugin_command(name) if name else None
    if command is None or not is_kustomize_build(command):
        raise NotConvertible(f"It uses the plugin {name}." if name else "It uses a plugin.")


def _with_override_files(
    draft: Draft, source: DeclaredApplicationSource, checkout: Checkout
) -> DeclaredApplicationSource:
    """Merge the `.argocd-source*.yaml` files, in which tools such as Argo CD Image Updater override a source.

    The files cannot change the source's repository, path, chart or revision.
    """
    metadata = draft.application.metadata
    merged = source
    for suffix in ("", f"-{metadata.name}", f"-{metadata.namespace}_{metadata.name}"):
        file = posixpath.join(repository_path("", source.path), f".argocd-source{suffix}.yaml")
        if (content := checkout.read(file)) is not None:
            patched = _merge_patch(msgspec.to_builtins(merged), read_source_overrides(content, file))
            merged = parse_fields(patched, DeclaredApplicationSource)
            problem = f"The overrides in {file} were copied, and nyl does not read that file."
            draft.reviews.append(ReviewNote(problem, "edit the Release from now on"))
    return replace(merged, url=source.url, path=source.path, chart="", target_revision=source.target_revision)


def _merge_patch(value: Any, patch: Any) -> Any:
    """Apply a JSON merge patch, in which a null removes a key."""
    if not isinstance(patch, dict):
        return patch
    base = value if isinstance(value, dict) else {}
    merged = {**base, **{key: _merge_patch(base.get(key), item) for key, item in patch.items()}}
    removed = {key for key, item in patch.items() if item is None}
    return {key: item for key, item in merged.items() if key not in removed}


def _add_directory(draft: Draft, directory: str, options: DirectoryOptions, checkout: Checkout) -> None:
    """Include the manifests by glob, or by name if a glob would match other files."""
    prefix = f"{directory}/" if directory else ""
    entries = {path: entry for path, entry in checkout.tree.under(directory) if selects(options, path[len(prefix) :])}
    unsupported = [path for path, entry in entries.items() if path.endswith(".jsonnet") or not entry.is_regular]
    if unsupported:
        raise NotConvertible(f"It reads Jsonnet files or symlinks: {enumerated(unsupported, 3)}.")
    files = {path for path, data in checkout.tree.read_many(entries).items() if _is_read_by_argocd(path, data)}
    if not files:
        raise NotConvertible(f"/{directory} contains no manifests.", "correct the source path")
    matcher = IncludeGlobs(checkout.tree, draft.file)
    stem = f"/{prefix}**/*" if options.recurse else f"/{prefix}*"
    globs = [stem + suffix for suffix in SUFFIXES if any(path.endswith(suffix) for path in files)]
    # The Release's file does not exist yet, so `matcher` cannot show that the glob would include it.
    contains_release = options.recurse and draft.file.startswith(prefix)
    if contains_release or files != {path for glob in globs for path in matcher.files(glob)}:
        # Escape glob characters: `a*.yaml` becomes `a[*].yaml`.
        globs = ["/" + re.sub(r"([*?\[])", r"[\1]", path) for path in sorted(files)]
        problem = f"Only some files in /{directory} are deployed, so the Release lists them."
        draft.reviews.append(ReviewNote(problem, "add new files to `spec.includeRaw`"))
    draft.includes += globs


def _is_read_by_argocd(path: str, data: bytes) -> bool:
    """Return False for a file with the skip marker, and for an invalid file that does not look like a manifest."""
    if _SKIP_MARKER in data:
        return False
    try:
        read_manifests(data.decode("utf-8-sig", "replace"), path)
    except NylError:
        return all(key in without_nuls(data) for key in _MANIFEST_KEYS)
    return True


def _matches(glob: str, path: str) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in _expand_braces(glob))


def _expand_braces(glob: str) -> Iterator[str]:
    """Expand `*.{yaml,yml}` to `*.yaml` and `*.yml`."""
    if (match := _BRACES.search(glob)) is None:
        yield glob
        return
    for part in match[1].split(","):
        yield from _expand_braces(glob[: match.start()] + part + glob[match.end() :])
