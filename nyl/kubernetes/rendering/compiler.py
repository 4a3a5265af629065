"""Render all Releases of a DeploymentTarget, and assemble them into one directory of manifests.

`compile_target` finds the Releases, resolves their inputs and calls `compile_releases`. An unchanged Release is taken
from the local cache or, with `reuse`, copied from the published branch. The others are rendered.

Releases depend on each other only through CustomResourceDefinitions, which determine whether a kind is namespaced (its
scope). For example, if `web` has a Widget and is rendered before the Release that defines Widgets, the Widget gets no
default namespace. `web` is then rendered a second time.
"""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any

from nyl.core.structs import replace
from nyl.core.system import collector_paused
from nyl.core.text import counted
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.inputs.resolution import ResolvedInputs
from nyl.kubernetes.inputs.sources import PublishedCommit
from nyl.kubernetes.model.layout import RenderedRelease
from nyl.kubernetes.model.manifests import KindName, KindScope, digest_of
from nyl.kubernetes.model.resources import DeploymentTarget, ReleaseAddress
from nyl.kubernetes.model.tree import RenderedTree
from nyl.kubernetes.rendering.assembly import TreeAssembly
from nyl.kubernetes.rendering.file_contents import ReleaseBytes
from nyl.kubernetes.rendering.jobs import ReleaseJob
from nyl.kubernetes.rendering.release_cache import ReleaseCache
from nyl.kubernetes.rendering.reuse import PublishedReleases, Reuse, release_record
from nyl.kubernetes.rendering.selection import TargetReleases, release_jobs, select_releases
lazy from nyl.kubernetes.rendering.release import render_releases


def compile_target(
    session: RenderSession, target: DeploymentTarget, open_published_tree: Callable[[], PublishedCommit]
) -> RenderedTree:
    """Render a target. `open_published_tree` is called only if an input is read from that tree.

    Raises all errors of the first stage that fails: groups, inputs, Releases or assembly.
    """
    with collector_paused():
        selection = select_releases(session, target)
        return compile_releases(selection, selection.inputs(open_published_tree))


def compile_releases(selection: TargetReleases, inputs: ResolvedInputs, reuse: Reuse | None = None) -> RenderedTree:
    """Render a target whose Releases and inputs are known. `reuse` allows copying Releases from the branch."""
    session = selection.session
    target = selection.target
    with collector_paused():
        jobs = release_jobs(selection, inputs)
        releases = counted(len(jobs), "Release")
        session.announce(f"rendering {releases} of DeploymentTarget {target.name}")
        compiled = CompiledReleases(session, jobs, PublishedReleases(selection, reuse) if reuse else None)
        reason = "unchanged" if reuse else "cached"
        rest = f"; the rest are {reason}" if compiled.rendered < len(jobs) else ""
        session.announce(f"rendered {compiled.rendered} of {releases}{rest}")
        assembly = TreeAssembly(selection, inputs, compiled.releases)
        return replace(
            assembly.tree(compiled.contents(selection.folders)), records=partial(compiled.records, selection)
        )


class CompiledReleases:
    """The rendered Releases of a set of jobs."""

    def __init__(
        self,
        session: RenderSession,
        jobs: Mapping[ReleaseAddress, ReleaseJob],
        published: PublishedReleases | None = None,
    ) -> None:
        """Render all jobs. Raises their errors together."""
        self._session = session
        self._jobs = jobs
        self._published = published
        self._cache = ReleaseCache(
            session.known, lambda tools: digest_of(session.versions_of(tools)), session.downloads
        )
        self._rendered: set[ReleaseAddress] = set()
        self._releases: dict[ReleaseAddress, RenderedRelease] = {}
        self._bodies: dict[ReleaseAddress, bytes] = {}
        """The concatenated contents of each Release's files."""
        self._scopes: dict[KindName, KindScope] = {}
        self._compile()

    @property
    def releases(self) -> Mapping[ReleaseAddress, RenderedRelease]:
        """The Releases in the order of their jobs."""
        return {address: self._releases[address] for address in self._jobs}

    @property
    def rendered(self) -> int:
        """The number of Releases rendered in this run."""
        return len(self._rendered)

    def contents(self, folders: Mapping[ReleaseAddress, str]) -> list[ReleaseBytes]:
        """Return a content reader for each Release. `folders` has each Release's directory in the output."""
        return [
            ReleaseBytes(folders[address], release, partial(self._read_bodies, address))
            for address, release in self._releases.items()
        ]

    def records(self, selection: TargetReleases) -> dict[str, Any]:
        """Return the records with which a later run can reuse these Releases, for `_nyl/index.json`."""
        return {
            str(address): record
            for address, job in self._jobs.items()
            if (record := release_record(selection, job, self._releases[address]))
        }

    def _compile(self) -> None:
        self._load_cached()
        uncached = [job for address, job in self._jobs.items() if address not in self._releases]
        self._render(uncached, self._published)
        # All CustomResourceDefinitions are known only now.
        outdated = [self._jobs[address] for address, release in self._releases.items() if self._has_old_scope(release)]
        self._render(outdated)
        self._cache.flush()

    def _load_cached(self) -> None:
        for address, record in self._cache.load(self._jobs).items():
            # `is_reused` marks files that were copied from the branch. A run that may not copy them, such as a forced
            # one, must not take them from the cache either.
            if record.is_reused and self._published is None:
                continue
            self._releases[address] = record.release
            self._scopes.update(record.release.scopes)

    def _has_old_scope(self, release: RenderedRelease) -> bool:
        """Check whether a Release was rendered with an outdated scope for one of its custom kinds."""
        return any(self._scopes.get(kind) != used_scope for kind, used_scope in release.custom_kind_scopes.items())

    def _render(self, jobs: Collection[ReleaseJob], published: PublishedReleases | None = None) -> None:
        """Render jobs, or copy their files from `published`. The renderer is imported only if there is a job."""
        if not jobs:
            return
        is_trusted = published is not None and published.reuse.is_trusted
        for job, fresh in render_releases(self._session, jobs, self._scopes, published):
            self._releases[job.address] = fresh.release
            self._bodies[job.address] = fresh.bodies
            self._scopes.update(fresh.release.scopes)
            if not fresh.is_reused:
                self._rendered.add(job.address)
            # Files from the branch are cached only if the unit's receipt proves that the unit published them.
            if is_trusted or not fresh.is_reused:
                self._cache.keep(job, fresh)

    def _read_bodies(self, address: ReleaseAddress) -> bytes:
        """Return a Release's file contents from memory or the cache, rendering it again if necessary."""
        if address not in self._bodies:
            job = self._jobs[address]
            cached = self._cache.bodies(job.key)
            # A render of another commit may have replaced the entry, because the key does not cover file contents.
            if cached is None or not self._releases[address].has_contents(cached):
                self._render([job])
            else:
                self._bodies[address] = cached
        return self._bodies[address]
