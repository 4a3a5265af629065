"""Render the Releases that `nyl discover` converts from Argo CD Applications, before their files are written.

A conversion first reads each Application's Git sources through `TrialRendering.access`. A source such as
`{repoURL: <this repository>, targetRevision: HEAD}` is read from the working tree, and any other from a tag or commit.
`TrialRendering.render` then renders the new Release from an `OverlaidTree`: the working tree plus the unwritten files.
"""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.applications import Application, DeclaredApplicationSource, NotConvertible
from nyl.adoption.argocd.documents import documents_text
from nyl.adoption.argocd.drafts import Checkout, SourceAccess
from nyl.adoption.argocd.plugins import plugin_command
from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.config import comparable_url, is_other_repository
from nyl.git.project_remote import project_url, remote_name
from nyl.git.refs import is_local
from nyl.git.trees import TreeEntry
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.expansion.chart_references import chart_reference
from nyl.kubernetes.expansion.local_charts import pinned_commit
from nyl.kubernetes.model.resources import Cluster, ReleaseAddress, ReleaseDocument
from nyl.kubernetes.model.yaml_reading import read_manifests
from nyl.kubernetes.rendering.jobs import BundleSource, FreshRelease, ReleaseJob, TargetTemplates
from nyl.kubernetes.rendering.release import render_releases
from nyl.kubernetes.rendering.remote_releases import expansion_project
from nyl.project.files.trees import WholeTree
from nyl.project.repositories import RepositoryLocation

_YAML = (".yaml", ".yml", ".json")


class OverlaidTree:
    """A tree with some files added or replaced in memory."""

    def __init__(self, tree: WholeTree, files: Mapping[str, bytes]) -> None:
        self.name = tree.name
        self.project_folder = tree.project_folder
        self._tree = tree
        self._files = files
        self._entries = {path: TreeEntry("100644", digest_bytes(data)) for path, data in files.items()}

    def files(self, suffixes: tuple[str, ...]) -> Mapping[str, str]:
        """List files by suffix."""
        added = {path: entry.oid for path, entry in self._entries.items() if path.endswith(suffixes)}
        return {**self._tree.files(suffixes), **added}

    def read_many(self, paths: Collection[str]) -> dict[str, bytes]:
        """Read files."""
        added = {path: self._files[path] for path in paths if path in self._files}
        return self._tree.read_many([path for path in paths if path not in added]) | added

    def entry(self, path: str) -> TreeEntry | None:
        """Return the entry at a path, if any."""
        return self._entries.get(path) or self._tree.entry(path)

    def under(self, folder: str) -> Iterator[tuple[str, TreeEntry]]:
        """Yield the entries under a directory, sorted by path."""
        added = {path: entry for path, entry in self._entries.items() if not folder or path.startswith(f"{folder}/")}
        return iter(sorted((dict(self._tree.under(folder)) | added).items()))

    def link_target(self, path: str) -> str:
        """Return the target of a symlink."""
        return self._tree.link_target(path)


class TrialRendering(Struct, frozen=True, dict=True):
    """Opens the Applications' Git sources, and renders Releases from files in memory."""

    session: RenderSession
    applications: Sequence[Application]

    @cached_property
    def remote_url(self) -> str | None:
        """The URL of the project's remote."""
        return project_url(self.session.repository)

    @cached_property
    def assumed_url(self) -> str | None:
        """Guess the URL under which the Applications know this repository, as when it is a fork or copy.

        The guess is the most common source URL whose files exist here. Unless the project's remote is missing or local,
        the URL must also end in the same name, as `acme/infra` and `me/infra` do. The result is None if there is no
        such URL, or if a source has the URL of the project's remote, so that no guess is needed.
        """
        sources = [source for item in self.applications for source in item.sources if not source.chart]
        remote = _comparable(self.remote_url or "")
        if any(_comparable(source.url) == remote for source in sources):
            return None
        if self.remote_url and not is_local(self.remote_url):
            repository_name = posixpath.basename(remote)
            sources = [item for item in sources if posixpath.basename(_comparable(item.url)) == repository_name]
        urls = [source.url for source in sources if self._has_files(source)]
        return max(urls, key=urls.count, default=None)

    @property
    def access(self) -> SourceAccess:
        """The functions with which a conversion opens Git sources, builds kustomizations and looks up plugins."""
        return SourceAccess(
            self._checkout, self._build_kustomization, lambda name: plugin_command(name, self._yaml_files)
        )

    def is_own(self, url: str) -> bool:
        """Check whether a URL refers to the project's repository."""
        return _comparable(url) == _comparable(self.assumed_url or self.remote_url or "")

    def may_be_repository(self, url: str, repository: RepositoryLocation | None) -> bool:
        """Return False if an Application's URL certainly refers to another repository. None is the project's."""
        if repository is not None:
            known_urls = [repository.url, repository.pushed_to]
        elif self.remote_url:
            known_urls = [self.remote_url, self.assumed_url or self.remote_url]
        else:
            return True
        # Argo CD ignores the case of a URL.
        return not all(is_other_repository(url.lower(), known.lower()) for known in known_urls)

    def render(self, release: ReleaseDocument, files: Mapping[str, bytes], cluster: Cluster | None) -> FreshRelease:
        """Render a Release as if `files` were in the working tree, allowing any namespace. Raises NylError."""
        tree = OverlaidTree(self.session.tree, files)
        job = ReleaseJob(
            address=ReleaseAddress("", release.name),
            source=BundleSource(tree, release),
            project=expansion_project(tree, self.session.project.config),
            templates=TargetTemplates({"values": {}}).with_inputs(None),
            destination=release.namespace,
            kube_version=cluster.kube_version if cluster else None,
            api_versions=cluster.api_versions if cluster else (),
            restricts_namespaces=False,
        )
        ((_, rendered),) = render_releases(self.session, [job], {})
        return rendered

    @cached_property
    def _yaml_files(self) -> dict[str, bytes]:
        return yaml_files(self.session.tree)

    @cached_property
    def _worktree_revisions(self) -> set[str]:
        """The values of `targetRevision` that are read from the working tree: the default and current branches."""
        repository = self.session.repository
        remote = f"refs/remotes/{remote_name(repository)}/"
        current = self._symbolic_ref("HEAD").removeprefix("refs/heads/")
        default = self._symbolic_ref(f"{remote}HEAD").removeprefix(remote)
        revisions = {"", "HEAD", current, default}
        # A copy of a repository can have another name for the default branch. `main` and `master` therefore count as
        # the default branch if it is unknown, or if the remote has no branch with that name.
        for name in ("main", "master"):
            if not default or repository.resolve(remote + name) is None:
                revisions.add(name)
        return revisions

    def _symbolic_ref(self, ref: str) -> str:
        """Return the ref to which `ref` points, or "" if it is not a symbolic ref."""
        return self.session.repository.git("symbolic-ref", "-q", ref).stdout.decode(errors="replace").strip()

    def _has_files(self, source: DeclaredApplicationSource) -> bool:
        """Check whether the working tree has a source's directory, or a values file that is read from the source."""
        prefix = f"${source.ref}/"  # `$values/prod.yaml` is read from the source that has `ref: values`.
        helm_options = (item.helm for application in self.applications for item in application.sources if item.helm)
        for options in helm_options:
            for file in options.value_files:
                if file.startswith(prefix) and self.session.tree.entry(file.removeprefix(prefix)):
                    return True
        directory = posixpath.normpath(source.path).strip("/")
        return any(self.session.tree.under(directory))

    def _checkout(self, source: DeclaredApplicationSource) -> Checkout:
        """Open a source's files. A branch other than the working tree's is rejected, because it is not reproducible."""
        url = source.url
        revision = source.target_revision
        if self.is_own(url) and revision.removeprefix("refs/heads/") in self._worktree_revisions:
            return Checkout(self.session.tree)
        fix = "pin `targetRevision` to a tag or full commit ID, or run `nyl discover` in a clone of that branch"
        unpinned = f"It follows {revision or 'HEAD'} of {url}, which is not checked out here."
        if revision in ("", "HEAD", "main", "master"):  # Treated as branches without querying the remote.
            raise NotConvertible(unpinned, fix)
        git = self.session.git_files
        title = f"the source {url}"
        try:
            commit = pinned_commit(git, chart_reference(f"git+{url}", "", revision), title)
        except NylError as error:
            if error.diagnostic.code is Code.CHART_UNPINNED:
                raise NotConvertible(unpinned, fix) from None
            raise
        return Checkout(git.tree(url, commit, title), url)

    def _build_kustomization(self, directory: str, files: Mapping[str, bytes]) -> dict[str, Any]:
        """Render a temporary Release that only builds `directory`, and return the objects by their output path."""
        metadata = {"name": "overrides"}
        file = "overrides.nyl.yaml"
        release = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": metadata}
        text = documents_text([release, {**release, "kind": "Kustomize", "spec": {"path": f"/{directory}"}}])
        document = ReleaseDocument(
            metadata["name"], namespace=None, inputs={}, location=Location(file, 1), index=0, document=release
        )
        rendered = self.render(document, {**files, file: text.encode()}, None)
        objects = {}
        offset = 0  # `bodies` is the concatenated content of the rendered files, each of which has one object.
        for path, size in zip(rendered.release.files, rendered.release.sizes, strict=True):
            objects[path] = read_manifests(rendered.bodies[offset : offset + size].decode(), path)[0].value
            offset += size
        return objects


def yaml_files(tree: WholeTree) -> dict[str, bytes]:
    """Read all YAML and JSON files of a repository."""
    return tree.read_many([path for path, entry in tree.under("") if entry.is_regular and path.endswith(_YAML)])


def _comparable(url: str) -> str:
    """Normalize like Argo CD, which ignores case and accepts `git@host/path`."""
    return comparable_url(url).lower().removeprefix("git@")
