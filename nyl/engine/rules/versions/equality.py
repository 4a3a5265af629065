"""Decide which environments run the same version of a unit.

Environments render a unit differently and deploy it from different commits, so their keys and commits often differ.
Two deployments are equal if they agree in the release values, images and files that both have, and one of these holds:

* They have the same *origin*, the last commit that changed the unit.
* Both were up to date at one commit, according to their states or to the source history.
* Their specs and files are equal, as after a revert.
* They are Kubernetes trees that were rendered from equal files and charts, apart from each target's configuration.

Two environments' builds of an image have different digests. They agree if their builders are equal, or, once a builder
has run again, if the same commits had last changed them. That also holds for a build that was promoted.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Protocol

from msgspec import Struct

from nyl.engine.model.versions import BuildOrigin
from nyl.engine.rules.versions.cells import UnitCell
from nyl.engine.rules.versions.release_values import comparable, image_name, short_value
from nyl.state.model.documents import DesiredUnit


class SourceHistory(Protocol):
    """The commits behind the deployed ones."""

    def contains(self, tip: str, commit: str) -> bool:
        """Return whether `commit` is known to be `tip` or one of its ancestors."""


class Build(Struct, frozen=True):
    """The version of the unit that has built a release value. Equal versions of one `unit` have the same `number`."""

    unit: str
    number: int


class DeployedCell(Struct, frozen=True, eq=False):
    """A unit's last success in one environment."""

    cell: UnitCell
    document: DesiredUnit
    stage: int
    origin: str
    """The commit that introduced the version, or the deployed one if that is unknown."""
    title: str
    order: tuple[int, int] | None
    """Greater for a newer origin. None if the origin is unknown."""
    values: Mapping[str, str]
    """The release values by pointer. They are not masked."""
    releases: Mapping[str, tuple[str, ...]] | None
    """For a Kubernetes tree, each Release's images, or None if they are unknown. They are not masked either."""
    sources: Mapping[str, str]
    """For a Kubernetes tree, the digests of the files and charts that it was rendered from, by name."""
    build_origins: Mapping[str, BuildOrigin]
    """By pointer, for the release values whose builder is known."""
    unchanged_at: frozenset[str] = frozenset()
    """The commits from `open_comparisons` up to which the source history has no change to the unit."""
    builds: Mapping[str, Build] = {}
    """By pointer, the release values whose builder still has the version that built them. See `builds.py`."""

    @property
    def environment(self) -> str:
        """The environment's name."""
        return self.cell.snapshot.environment

    @property
    def reads(self) -> Mapping[str, str]:
        """The files that the unit read outside `spec.files`, with their blob IDs. A pattern has none."""
        assert self.cell.receipt is not None
        return self.cell.receipt.reads


type Group = Sequence[DeployedCell]
"""The deployments of one version."""
type Comparison = tuple[DeployedCell, DeployedCell]
"""Two deployments of a unit. The commit of the second one contains that of the first."""


def group_versions(deployments: Sequence[DeployedCell], history: SourceHistory) -> list[Group]:
    """Group the equal deployments, in the order of their first environments."""
    groups: list[list[DeployedCell]] = []
    for deployed in deployments:
        joined = None
        for group in list(groups):
            if not any(_is_equal(deployed, other, history) for other in group):
                continue
            # Equality is not transitive: a stage without a tag equals both the stage with 1.0 and the one with 1.1.
            if not all(_agree(one, other) for one in joined or [deployed] for other in group):
                continue
            if joined is None:
                joined = group
                joined.append(deployed)
            else:  # The deployment shows that two groups are equal, as after a rollback.
                joined += group
                groups.remove(group)
        if joined is None:
            groups.append([deployed])
    return [*groups]


def open_comparisons(deployments: Sequence[DeployedCell], history: SourceHistory) -> Iterator[Comparison]:
    """Yield the deployments that are equal unless the unit has changed between their commits."""
    if len({each.origin for each in deployments}) < 2:
        return
    for older, newer in permutations(deployments, 2):
        commit = newer.document.source_commit
        if older.origin == newer.origin or not _agree(older, newer):
            continue
        # The ancestry comes last, because it walks the history once for each deployed commit.
        if not _is_equal(older, newer, history) and history.contains(commit, older.document.source_commit):
            yield older, newer


def _is_equal(one: DeployedCell, other: DeployedCell, history: SourceHistory) -> bool:
    if not _agree(one, other):
        return False
    if one.origin == other.origin or _were_current_together(one, other, history):
        return True
    first, second = one.document, other.document
    is_unchanged = first.source_commit in other.unchanged_at or second.source_commit in one.unchanged_at
    has_equal_inputs = (first.spec, first.inputs) == (second.spec, second.inputs)
    return is_unchanged or (has_equal_inputs and _has_equal_reads(one, other)) or _has_equal_sources(one, other)


def _has_equal_reads(one: DeployedCell, other: DeployedCell) -> bool:
    """Compare the files outside `spec.files` that both have read. A provisioner may have run in only one of them."""
    shared = one.reads.keys() & other.reads.keys()
    if any(one.reads[path] != other.reads[path] for path in shared):
        return False
    # If both have read every match of `site/**`, a page that only one has read was added or deleted.
    patterns = [path for path in shared if not one.reads[path]]
    unshared = one.reads.keys() ^ other.reads.keys()
    return not any(_matches(path, pattern) for path in unshared for pattern in patterns)


def _matches(path: str, pattern: str) -> bool:
    """Match `dir/**` or `dir/*.suffix`. Unlike in a glob, no other character is special."""
    directory, name = posixpath.split(pattern)
    if name == "**":
        return f"/{path}".startswith(posixpath.join("/", directory, ""))
    return posixpath.dirname(path) == directory and path.endswith(name.removeprefix("*"))


def _has_equal_sources(one: DeployedCell, other: DeployedCell) -> bool:
    """Compare two trees by their sources. Their fingerprints always differ, and their origins are unknown."""
    return bool(one.sources) and one.sources == other.sources


def _agree(one: DeployedCell, other: DeployedCell) -> bool:
    # Twelve environments have 66 pairs for each unit, and most of them are identical.
    if one.values == other.values and one.releases == other.releases and one.document.inputs == other.document.inputs:
        return True
    return _has_equal_values(one, other) and _has_equal_images(one, other) and _has_equal_files(one, other)


def _has_equal_values(one: DeployedCell, other: DeployedCell) -> bool:
    if one.values == other.values:
        return True
    builds = _separate_builds(one, other)
    # Two registries can have different builds under one tag.
    if any(one.values[field] != other.values[field] and not _has_equal_builders(one, other, field) for field in builds):
        return False
    compared = (one.values.keys() & other.values.keys()) - builds
    return all(comparable(one.values[field]) == comparable(other.values[field]) for field in compared)


def _has_equal_images(one: DeployedCell, other: DeployedCell) -> bool:
    """Compare the images that a Release has in both trees. A sidecar that only production has is configuration."""
    if not (one.releases and other.releases):
        return True
    builds = _separate_builds(one, other)
    first, second = _images(one, builds), _images(other, builds)
    return all(first[key] == second[key] for key in first.keys() & second.keys())


def _images(deployed: DeployedCell, builds: Collection[str]) -> dict[tuple[str, str], set[str]]:
    """Return the versions of each image, by Release and name. Omit the images that come from the fields `builds`."""
    built = {comparable(deployed.values[field]) for field in builds}
    versions = defaultdict[tuple[str, str], set[str]](set)
    for release, images in (deployed.releases or {}).items():
        for image in images:
            if built.isdisjoint((comparable(image), short_value(image))):
                versions[release, image_name(image)].add(comparable(image))
    return versions


def _separate_builds(one: DeployedCell, other: DeployedCell) -> set[str]:
    """Return the values that were built in two environments. One environment's rebuild is a new version."""
    first, second = one.build_origins, other.build_origins
    shared = first.keys() & second.keys() & one.values.keys() & other.values.keys()
    return {field for field in shared if first[field].environment != second[field].environment}


def _has_equal_builders(one: DeployedCell, other: DeployedCell, field: str) -> bool:
    first, second = one.builds.get(field), other.builds.get(field)
    if first and second and first.unit == second.unit:
        return first == second
    return one.build_origins[field].commits == other.build_origins[field].commits


def _has_equal_files(one: DeployedCell, other: DeployedCell) -> bool:
    """Compare only the files that both use, because `dev.tfvars` is no part of production's version."""
    first, second = one.document.inputs.files, other.document.inputs.files
    if first == second:
        return True
    digests = {(file.source, file.path): file.digest for file in first if not file.unused}
    used = (file for file in second if not file.unused)
    return all(digests.get((file.source, file.path), file.digest) == file.digest for file in used)


def _were_current_together(one: DeployedCell, other: DeployedCell, history: SourceHistory) -> bool:
    """Each is up to date from its deployed commit to its environment's, so check whether these two ranges overlap."""
    if one.cell.current_at is None or other.cell.current_at is None:
        return False
    is_one_in_time = history.contains(other.cell.current_at, one.document.source_commit)
    return is_one_in_time and history.contains(one.cell.current_at, other.document.source_commit)
