"""Make a unit follow the units whose resources it reads, as a module does with `terraform_remote_state`.

No unit declares these dependencies, and the project may work without them. A read that matches no unit, or that
contradicts the order of the project, is therefore only a warning.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, partial

from nyl.core.diagnostics import Diagnostic, Problems
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.references import reachable
from nyl.engine.prepare.derived.directories import DirectoryEdges
from nyl.engine.prepare.derived.edges import entry_for, environments_of, find_owners, named_producers, unlinked_warning
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.engine.prepare.units import expand_units, requires_directories
from nyl.engine.rules.stages import listed_stage, unlisted_stage
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import DEPENDENCY_RESOURCES, INFERRED, RenderedUnit, UnitAddress
from nyl.units.source_analysis import Link

_WRITE_ENTRY = "if a unit manages it, add that unit to `spec.dependsOn` with `rerun: true`"
_BREAK_CYCLE = "move the shared values to a unit that both can read, or use `--reapply` after they change"
_CHOOSE_ORDER = "add the unit that must run first to `spec.dependsOn` of the other"
_REORDER_STAGES = "change `github.stages` in nyl.toml, or use `--reapply` after the values change"


class ResourceEdges:
    """The dependencies that follow from the resources that units read, in one version of a project."""

    def __init__(self, sources: AnalyzedSources) -> None:
        self.project = sources.project
        self._sources = sources
        self._directories = DirectoryEdges(sources)
        self._environments = dict(sources.project.environments)
        self._renderings: dict[str, Rendering] = {}
        self._reads = cache(self._find_reads)
        self._owners = cache(self._find_owners)
        self._sensitive_outputs = cache(self._find_sensitive_outputs)
        self._required = cache(self._find_required)
        self._possible_units = cache(self._find_possible_units)
        self._required_environments = cache(self._find_required_environments)
        self._possible_environments = cache(self._find_possible_environments)

    def add(self, environment: Environment, rendering: Rendering) -> Rendering:
        """Return a rendering with the inferred entries and warnings. It must have its `DirectoryEdges` already."""
        self._environments[environment.name] = environment
        self._renderings[environment.name] = rendering
        reads = self._reads(environment.name)
        if not reads:
            return rendering
        units = dict(rendering.units)
        warnings = list(rendering.warnings)
        for name, links in reads.items():
            matched, unmatched = self._match(environment.name, units[name], links)
            warnings += self._unmatched_warnings(environment.name, units[name], matched, unmatched)
            units[name] = _with_resources(units[name], unmatched)
            units[name] = replace(units[name], sensitive_reads=self.sensitive_reads(environment.name, name))
            for producer, link in matched.items():
                is_required = producer in self._required(environment.name)[name]
                conflict = None if is_required else self._conflict(environment.name, name, producer)
                if conflict is not None:
                    warnings.append(unlinked_warning(environment.name, name, link, *conflict))
                    continue
                units[name] = _following(environment.name, units[name], producer, is_required=is_required)
        return replace(rendering, units=units, warnings=tuple(warnings))

    def sensitive_reads(self, environment: str, name: str) -> tuple[str, ...]:
        """Return the names of the sensitive outputs of every unit whose resources a unit may read."""
        names: set[str] = set()
        for link in self._reads(environment).get(name, ()):
            # If a link matches no unit, its warning advises to list the producer in `dependsOn`.
            producers = self._candidates(environment, link) or self._rendering(environment).units[name].depends_on
            for producer in producers:
                names.update(self._sensitive_outputs(producer.environment or environment, producer.unit))
        return tuple(sorted(names))

    def _find_sensitive_outputs(self, environment: str, name: str) -> tuple[str, ...]:
        unit = self._rendering(environment).units.get(name)
        if unit is None:
            return ()
        return self._sources.sensitive_outputs(self._environments[environment], unit)

    def _match(
        self, environment: str, unit: RenderedUnit, links: Sequence[Link]
    ) -> tuple[dict[UnitAddress, Link], list[Link]]:
        """Return the producers of a unit's links, and the links that have none or several."""
        matched: dict[UnitAddress, Link] = {}
        unmatched = []
        for link in links:
            candidates = self._candidates(environment, link)
            if UnitAddress(unit.name) in candidates:
                continue  # A module may read its own previous outputs.
            if len(candidates) == 1:
                matched.setdefault(candidates[0], link)
            else:
                unmatched.append(link)
        return matched, unmatched

    def _unmatched_warnings(
        self, environment: str, unit: RenderedUnit, matched: Mapping[UnitAddress, Link], links: Sequence[Link]
    ) -> Iterator[Diagnostic]:
        # Each `rerun` entry that no other link explains is the answer to one of these warnings.
        answers = _with_rerun_field(environment, unit) - matched.keys()
        if len(answers) >= len({link.target or link.name for link in links}):
            return
        for link in links:
            if link.target is None:
                cause = "nyl cannot determine what it reads"
            elif candidates := self._candidates(environment, link):
                cause = f"what it reads belongs to {enumerated(candidates)}"
            else:
                cause = "what it reads matches no enabled unit"
            yield unlinked_warning(environment, unit.name, link, cause, _WRITE_ENTRY)

    def _conflict(self, environment: str, unit: str, producer: UnitAddress) -> tuple[str, str] | None:
        """Return why a unit cannot wait for a producer and the fix, or None if it can."""
        if producer.environment is None:
            return self._local_conflict(environment, unit, producer.unit)
        if producer.environment in self._required_environments(environment):
            return None
        upstream = reachable(producer.environment, self._possible_environments)
        if later := sorted(other for other in upstream if self._is_later(other, environment)):
            return f"the stage of {later[0]} comes after that of {environment}", _REORDER_STAGES
        if environment in upstream:
            return f"the environments {environment} and {producer.environment} would wait for each other", _BREAK_CYCLE
        return None

    def _local_conflict(self, environment: str, unit: str, producer: str) -> tuple[str, str] | None:
        cause = f"{unit} and {producer} would wait for each other"
        if self._requires(environment, producer, unit):
            return cause, _BREAK_CYCLE
        # Keeping one edge of the cycle would be a guess. If it is wrong, a failed reader blocks the unit that it needs.
        if unit in reachable(producer, partial(self._possible_units, environment)):
            return cause, _CHOOSE_ORDER
        return None

    def _requires(self, environment: str, unit: str, other: str) -> bool:
        """Return whether a unit waits for another one anyway, directly or through further units."""
        return other in reachable(unit, partial(self._required_units, environment))

    def _required_units(self, environment: str, unit: str) -> set[str]:
        return _local_units(self._required(environment).get(unit, ()))

    def _is_later(self, producer: str, consumer: str) -> bool:
        """Return whether the stages list one environment after another. An unlisted producer can move forward."""
        if producer not in self._environments or self._environments[consumer].is_preview:
            return False
        stages = self.project.config.github.stages
        theirs = listed_stage(stages, producer, self._environments[producer].labels)
        own = listed_stage(stages, consumer, self._environments[consumer].labels)
        if own is None:
            own = unlisted_stage(stages)
        return theirs is not None and theirs > own

    def _candidates(self, environment: str, link: Link) -> list[UnitAddress]:
        if link.target is None:
            return []
        return find_owners(self.project, environment, link.target, self._owners)

    def _find_reads(self, environment: str) -> dict[str, Sequence[Link]]:
        reads: dict[str, Sequence[Link]] = {}
        for name, unit in sorted(self._rendering(environment).units.items()):
            if links := self._sources.reads(self._environments[environment], unit):
                reads[name] = links
        return reads

    def _find_owners(self, environment: str) -> Mapping[str, Sequence[str]]:
        owners = defaultdict(list)
        for name, unit in self._rendering(environment).units.items():
            for resource in self._sources.provides(self._environments[environment], unit):
                owners[resource].append(name)
        return owners

    def _find_required(self, environment: str) -> dict[str, list[UnitAddress]]:
        """Return the producers that each unit has anyway, including the references that its driver adds."""
        driver_of = self._sources.driver_of
        expanded, _ = expand_units(environment, self._rendering(environment), driver_of, self.project, Problems())
        return {name: named_producers(environment, unit, driver_of(unit)) for name, unit in expanded.units.items()}

    def _find_possible_units(self, environment: str, unit: str) -> set[str]:
        """Return the units of its environment that one requires, or reads without contradicting the written order."""
        required = self._required_units(environment, unit)
        links = self._reads(environment).get(unit)
        if links is None:
            return required
        matched, _ = self._match(environment, self._rendering(environment).units[unit], links)
        return required | {other for other in _local_units(matched) if not self._requires(environment, other, unit)}

    def _find_required_environments(self, environment: str) -> set[str]:
        return environments_of(address for needs in self._required(environment).values() for address in needs)

    def _find_possible_environments(self, environment: str) -> set[str]:
        """Return the environments that one would wait for if no edge were left out to avoid a cycle."""
        read: set[str] = set()
        for name, links in self._reads(environment).items():
            matched, _ = self._match(environment, self._rendering(environment).units[name], links)
            read |= environments_of(matched)
        in_order = {other for other in read if not self._is_later(other, environment)}
        return self._required_environments(environment) | in_order

    def _rendering(self, name: str) -> Rendering:
        if name not in self._environments:
            return Rendering({})
        if name not in self._renderings:
            environment = self._environments[name]
            rendering = self.project.render_adding(environment, Problems())
            if requires_directories(rendering, self._sources.driver_of):
                rendering = self._directories.add(environment, rendering)
            self._renderings[name] = rendering
        return self._renderings[name]


def _local_units(addresses: Iterable[UnitAddress]) -> set[str]:
    return {address.unit for address in addresses if address.environment is None}


def _with_resources(unit: RenderedUnit, links: Iterable[Link]) -> RenderedUnit:
    resources = sorted({link.target for link in links if link.target is not None})
    return replace(unit, spec={**unit.spec, DEPENDENCY_RESOURCES: resources}) if resources else unit


def _following(environment: str, unit: RenderedUnit, producer: UnitAddress, *, is_required: bool) -> RenderedUnit:
    """Make a unit run after a producer, unless an entry of `dependsOn` already says whether it runs again."""
    if producer in _with_rerun_field(environment, unit):
        return unit
    unit = replace(unit, followed=(*unit.followed, producer))
    if is_required:
        return unit
    entry = {**entry_for(producer), INFERRED: True}
    spec = {**unit.spec, "dependsOn": [*unit.spec.get("dependsOn", ()), entry]}
    return replace(unit, spec=spec, depends_on=(*unit.depends_on, producer), inferred=(*unit.inferred, producer))


def _with_rerun_field(environment: str, unit: RenderedUnit) -> set[UnitAddress]:
    entries = zip(unit.depends_on, unit.spec.get("dependsOn", ()), strict=True)
    return {each.seen_from(environment) for each, entry in entries if isinstance(entry, Mapping) and "rerun" in entry}
