"""Build Environments and the other non-unit resources from documents that have passed their JSON Schema.

The parameter `found` has the documents of one kind, with their locations. Repositories and groups are built first,
because `build_environments` needs them for these steps:

1. `merged_spec` adds the defaults of the EnvironmentGroups that select the Environment by its labels.
2. `_environment` converts the spec, and checks its ref names and state path.
3. `check_state_collisions` checks that no two environments would overwrite each other's state.

`check_defaults` concerns the defaults of units, which are the [units.<Kind>] sections of nyl.toml.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import pairwise, permutations
from typing import Any

from msgspec import Struct

from nyl.core.clock import parse_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.core.text import suggest
from nyl.project.config import ProjectConfig
from nyl.project.parsing.values import spec_schema
from nyl.project.resources import (
    RESOURCES,
    UNITS,
    Admission,
    DriftRepair,
    Enforcement,
    Environment,
    EnvironmentGroup,
    EnvironmentSource,
    EnvironmentTemplate,
    EvidenceLevel,
    GitRepository,
    Policy,
    PromotionPath,
    StateLocation,
    ValueSelector,
    repository_location,
    resolve_repository,
)
from nyl.project.units import UnitKind, UnitKinds

_COORDINATION_REFS = ("lease", "runs", "signals", "evidence")
"""The refs and ref directories that coordinate an environment's runs, as in `refs/nyl/dev/lease`."""
_STATE_ENTRIES = frozenset({"desired", "observed", "state.yaml"})
"""The files and directories that nyl writes in an environment's `state.path`."""
_VALUES = "values"

_Document = Mapping[str, Any]
_Origins = dict[str, EnvironmentGroup]
"""The group that first set each default, by a field path such as `values.region`."""


def build_repositories(found: Iterable[tuple[_Document, Location]], problems: Problems) -> dict[str, GitRepository]:
    """Build GitRepositories by name, reporting invalid URLs."""
    result = {}
    for document, location in found:
        name = document["metadata"]["name"]
        try:
            result[name] = GitRepository(name, repository_location(document["spec"], location), location)
        except NylError as error:
            problems.add(error)
    return result


def build_groups(found: Iterable[tuple[_Document, Location]]) -> dict[str, EnvironmentGroup]:
    """Build EnvironmentGroups by name."""
    result = {}
    for document, location in found:
        name = document["metadata"]["name"]
        spec = document["spec"]
        labels = spec["environmentSelector"].get("matchLabels", {})
        result[name] = EnvironmentGroup(name, labels, spec.get("defaults", {}), location)
    return result


def build_environments(
    found: Iterable[tuple[_Document, Location]],
    groups: Mapping[str, EnvironmentGroup],
    repositories: Mapping[str, GitRepository],
    problems: Problems,
) -> dict[str, Environment]:
    """Build Environments by name with their group defaults, reporting conflicts."""
    result = {}
    for document, location in found:
        metadata = document["metadata"]
        name = metadata["name"]
        labels = metadata.get("labels", {})
        spec = merged_spec(document.get("spec", {}), name, labels, groups.values(), problems)
        try:
            result[name] = _environment(name, labels, spec, location, repositories)
        except NylError as error:
            problems.add(error.about(environment=name))
    check_state_collisions(result.values(), problems)
    return result


def build_templates(found: Iterable[tuple[_Document, Location]]) -> dict[str, EnvironmentTemplate]:
    """Build EnvironmentTemplates by name."""
    result = {}
    for document, location in found:
        metadata = document["metadata"]
        spec = dict(document["spec"])
        name = metadata["name"]
        ttl = parse_duration(spec.pop("ttl"))
        requires_claims = spec.pop("requireClaims", False)
        result[name] = EnvironmentTemplate(name, metadata.get("labels", {}), spec, ttl, location, requires_claims)
    return result


def build_promotion_paths(found: Iterable[tuple[_Document, Location]]) -> dict[str, PromotionPath]:
    """Build PromotionPaths by name."""
    result = {}
    for document, location in found:
        name = document["metadata"]["name"]
        spec = document["spec"]
        result[name] = PromotionPath(
            name=name,
            from_environment=spec["from"]["environment"],
            to_environment=spec["to"]["environment"],
            evidence=EvidenceLevel(spec.get("evidence", EvidenceLevel.PUBLISHED)),
            required_soak_time=parse_duration(spec["requiredSoakTime"]) if "requiredSoakTime" in spec else None,
            values={key: ValueSelector(**value["select"]) for key, value in spec.get("values", {}).items()},
            location=location,
            plan_pull_requests=spec.get("planPullRequests"),
        )
    return result


def build_policies(found: Iterable[tuple[_Document, Location]]) -> dict[str, Policy]:
    """Build Policies by name."""
    result = {}
    for document, location in found:
        name = document["metadata"]["name"]
        spec = document["spec"]
        result[name] = Policy(
            name=name,
            spec=spec,
            enforcement=Enforcement(spec.get("enforcement", Enforcement.DENY)),
            files=tuple(spec["files"]) if "files" in spec else None,
            timeout=parse_duration(spec.get("timeout", "5m")),
            environment_labels=spec.get("environmentSelector", {}).get("matchLabels", {}),
            unit_labels=spec.get("unitSelector", {}).get("matchLabels", {}),
            location=location,
        )
    return result


def build_preview(
    name: str, labels: Mapping[str, str], spec: Mapping[str, Any], location: Location, commit: str | None = None
) -> Environment:
    """Build a preview from a template's labels and spec. It runs from `commit`, which need not be on any branch."""
    return replace(
        _environment(name, labels, spec, location, {}),
        source=EnvironmentSource(commit=commit, is_preview=commit is not None),
        state=StateLocation.of_preview(name),
        allow_unprotected_source=True,
    )


def other_preview(preview: Environment) -> Environment:
    """Return a fictitious second preview, such as `pr-0` for `pr-7`. Only the name's last character differs.

    Rendering a unit for both shows which of its values, such as image tags, the previews would share.
    """
    name = preview.name[:-1] + ("1" if preview.name.endswith("0") else "0")
    metadata = {**preview.document["metadata"], "name": name}
    document = {**preview.document, "metadata": metadata}
    return replace(preview, name=name, state=StateLocation.of_preview(name), document=document)


def _environment(
    name: str,
    labels: Mapping[str, str],
    spec: Mapping[str, Any],
    location: Location,
    repositories: Mapping[str, GitRepository],
) -> Environment:
    source = spec.get("source", {})
    admission = spec.get("admission", {})
    protected = spec.get("protectedRefs")
    if "revision" in source:
        _checked_ref(source["revision"], "source.revision", location)
    if source.get("commit") and not source.get("revision"):
        message = f"{location}: Environment {name} sets `spec.source.commit` without `spec.source.revision`."
        raise NylError(
            Code.RESOURCE_INVALID, message, "set `spec.source.revision` to a branch or tag", location=location
        )
    return Environment(
        name=name,
        labels=labels,
        match_labels=spec.get("unitSelector", {}).get("matchLabels", {}),
        values=spec.get("values", {}),
        source=EnvironmentSource(
            source.get("revision"), source.get("commit"), source.get("fromPromotion", {}).get("path")
        ),
        state=_state(name, spec.get("state", {}), location, repositories),
        protected_refs=tuple(protected) if protected is not None else None,
        allow_unprotected_source=spec.get("allowUnprotectedSource", False),
        drift_repair=DriftRepair(spec.get("driftRepair", "converge")),
        admission=Admission(tuple(admission.get("passthrough", ("*",))), tuple(admission.get("secrets", ("*",)))),
        location=location,
        document=_jinja_document(name, labels, spec),
    )


def _checked_ref(name: str, field: str, location: Location) -> str:
    from nyl.git.refs import check_ref_name, full_ref

    try:
        return full_ref(check_ref_name(name))
    except NylError as error:
        raise error.at(location, f"`spec.{field}`") from None


def _state(
    name: str, state: Mapping[str, Any], location: Location, repositories: Mapping[str, GitRepository]
) -> StateLocation:
    default = StateLocation.usual(name)
    prefix = state.get("coordinationRefPrefix", default.coordination_prefix)
    return StateLocation(
        repository=resolve_repository(state, repositories, location),
        desired_ref=_checked_ref(state.get("desiredRef", default.desired_ref), "state.desiredRef", location),
        observed_ref=_checked_ref(state.get("observedRef", default.observed_ref), "state.observedRef", location),
        path=_state_path(state.get("path", ""), location),
        coordination_prefix=_checked_ref(prefix.rstrip("/"), "state.coordinationRefPrefix", location),
    )


def _state_path(path: str, location: Location) -> str:
    parts = [part for part in path.split("/") if part not in ("", ".")]
    leaves_tree = path.startswith("/") or ".." in parts
    enters_git_directory = ".git" in map(str.lower, parts)
    if leaves_tree or enters_git_directory or "\0" in path:
        message = f"{location}: `spec.state.path` must be a relative path without `..` or `.git`, not {path!r}."
        raise NylError(Code.PATH_REFUSED, message, "use a directory name such as `dev`", location=location)
    return "/".join(parts)


def _jinja_document(name: str, labels: Mapping[str, str], spec: Mapping[str, Any]) -> _Document:
    """Return the `environment` variable of Jinja templates: the merged resource, without repository URLs."""
    visible = dict(spec)
    if "state" in visible:
        visible["state"] = {key: value for key, value in visible["state"].items() if key != "repository"}
    return {
        "apiVersion": RESOURCES,
        "kind": "Environment",
        "metadata": {"name": name, "labels": dict(labels)},
        "spec": {"values": {}, **visible},
    }


# Merging the defaults of EnvironmentGroups


class _Conflict(Struct, frozen=True):
    """Two groups that set different defaults for the field at `path`."""

    path: str
    one: EnvironmentGroup
    other: EnvironmentGroup


def merged_spec(
    spec: Mapping[str, Any],
    name: str,
    labels: Mapping[str, str],
    groups: Iterable[EnvironmentGroup],
    problems: Problems,
) -> dict[str, Any]:
    """Merge an Environment's spec over its groups' defaults. Only `values` is merged recursively.

    Conflicting defaults are reported as NYL-GROUP-CONFLICT, even if the Environment overrides them.
    """
    defaults: dict[str, Any] = {}
    origins: _Origins = {}
    for group in sorted(groups, key=lambda group: group.name):
        if all(labels.get(key) == value for key, value in group.match_labels.items()):
            for conflict in _add_defaults(defaults, group, origins):
                problems.add(_conflict_error(name, conflict))
    result = {**defaults, **spec}
    if _VALUES in defaults:
        result[_VALUES] = deep_merge(defaults[_VALUES], spec.get(_VALUES, {}))
    return result


def deep_merge(under: Mapping[str, Any], over: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two mappings recursively. `over` takes precedence."""
    result = dict(under)
    for key, value in over.items():
        existing = result.get(key)
        if isinstance(existing, dict) and isinstance(value, dict):
            result[key] = deep_merge(existing, value)
        else:
            result[key] = value
    return result


def _add_defaults(defaults: dict[str, Any], group: EnvironmentGroup, origins: _Origins) -> list[_Conflict]:
    conflicts: list[_Conflict] = []
    for field, value in group.defaults.items():
        if field == _VALUES:
            conflicts += _add_values(defaults.setdefault(_VALUES, {}), value, (_VALUES,), group, origins)
        elif field in defaults and not _json_equal(defaults[field], value):
            conflicts.append(_Conflict(field, origins[field], group))
        else:
            defaults[field] = value
            origins.setdefault(field, group)
    return conflicts


def _add_values(
    into: dict[str, Any],
    values: Mapping[str, Any],
    path: tuple[str, ...],
    group: EnvironmentGroup,
    origins: _Origins,
) -> list[_Conflict]:
    conflicts: list[_Conflict] = []
    for key, value in values.items():
        field = ".".join((*path, key))
        existing = into.get(key)
        if key not in into:
            into[key] = _copy_mappings(value)
            _record_origin(into[key], (*path, key), group, origins)
        elif isinstance(existing, dict) and isinstance(value, dict):
            conflicts += _add_values(existing, value, (*path, key), group, origins)
        elif not _json_equal(existing, value):
            conflicts.append(_Conflict(field, origins[field], group))
    return conflicts


def _copy_mappings(value: Any) -> Any:
    """Copy nested mappings for merging in place. Unlike `deepcopy`, this also separates YAML aliases."""
    return {key: _copy_mappings(item) for key, item in value.items()} if isinstance(value, dict) else value


def _record_origin(value: Any, path: tuple[str, ...], group: EnvironmentGroup, origins: _Origins) -> None:
    origins.setdefault(".".join(path), group)
    if isinstance(value, dict):
        for key, child in value.items():
            _record_origin(child, (*path, key), group, origins)


def _json_equal(one: Any, other: Any) -> bool:
    """Compare JSON values strictly: `true` differs from `1`."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_json_equal(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_json_equal, one, other))
    return type(one) is type(other) and bool(one == other)


def _conflict_error(environment: str, conflict: _Conflict) -> NylError:
    one = conflict.one
    other = conflict.other
    return NylError(
        Code.GROUP_CONFLICT,
        f"{other.location}: EnvironmentGroups {one.name} ({one.location}) and {other.name} set conflicting "
        f"defaults for `spec.{conflict.path}` of Environment {environment}.",
        "remove the default from one group, or change its `spec.environmentSelector`",
        location=other.location,
        environment=environment,
    )


# Checking for state collisions


class _RefName(Struct, frozen=True):
    """A ref or ref directory that an environment uses in one repository."""

    repository: str
    """The URL, or "" for the project's repository."""
    parts: tuple[str, ...]
    is_state: bool
    """False for a coordination ref."""
    environment: Environment

    @property
    def ref(self) -> str:
        return "/".join(self.parts)


def check_state_collisions(environments: Iterable[Environment], problems: Problems) -> None:
    """Report environments whose state or coordination refs collide.

    Git cannot store both `a` and `a/b` as refs, so nested names collide too.
    """
    declared = list(environments)
    _check_state_paths(declared, problems)
    names = sorted(
        (name for environment in declared for name in _ref_names(environment)),
        key=lambda name: (name.repository, name.parts, name.is_state),
    )
    # Sorting puts each name directly before those that are equal to it or nested under it.
    for first, second in pairwise(names):
        is_equal_or_nested = second.parts[: len(first.parts)] == first.parts
        if first.repository != second.repository or not is_equal_or_nested:
            continue
        # Environments may share a state ref. `_check_state_paths` has checked their directories in it.
        if first.parts == second.parts and first.is_state and second.is_state:
            continue
        problems.add(
            _collision_error(
                second.environment,
                f"ref {second.ref} (Environment {second.environment.name}) collides with {first.ref} "
                f"(Environment {first.environment.name})",
                "change the ref names in `spec.state` so that none is equal to or nested under another",
            )
        )


def _ref_names(environment: Environment) -> Iterator[_RefName]:
    state = environment.state
    repository = state.repository.url if state.repository else ""
    for ref in dict.fromkeys((state.desired_ref, state.observed_ref)):
        yield _RefName(repository, tuple(ref.split("/")), True, environment)
    for name in _COORDINATION_REFS:
        parts = (*state.coordination_prefix.split("/"), environment.name, name)
        yield _RefName(repository, parts, False, environment)


def _check_state_paths(environments: Iterable[Environment], problems: Problems) -> None:
    """Report overlapping directories in a shared state ref, once for each pair of environments."""
    by_ref: dict[tuple[str, str], list[Environment]] = {}
    for environment in environments:
        state = environment.state
        url = state.repository.url if state.repository else ""
        for ref in dict.fromkeys((state.desired_ref, state.observed_ref)):
            by_ref.setdefault((url, ref), []).append(environment)
    errors_by_pair: dict[tuple[str, str], NylError] = {}
    for (_, ref), sharing in by_ref.items():
        for outer, inner in permutations(sharing, 2):
            if _state_occupies(outer.state.path, inner.state.path):
                first, second = sorted((outer, inner), key=lambda environment: environment.name)
                message = f"the state directories of Environments {first.name} ({first.location}) and {second.name}"
                fix = "set a separate `spec.state.path` for each environment"
                error = _collision_error(second, f"{message} overlap in {ref}", fix)
                errors_by_pair.setdefault((first.name, second.name), error)
    for problem in errors_by_pair.values():
        problems.add(problem)


def _state_occupies(outer: str, inner: str) -> bool:
    """Return whether the state at `outer` occupies the path `inner`.

    The state at `dev` occupies `dev` and `dev/desired`, but not `dev/eu`.
    """
    outer_parts, inner_parts = ([part for part in path.split("/") if part] for path in (outer, inner))
    rest = inner_parts[len(outer_parts) :]
    return inner_parts[: len(outer_parts)] == outer_parts and (not rest or rest[0] in _STATE_ENTRIES)


def _collision_error(environment: Environment, message: str, fix: str) -> NylError:
    return NylError(
        Code.RESOURCE_INVALID,
        f"{environment.location}: {message}.",
        fix,
        location=environment.location,
        environment=environment.name,
    )


# Checking the defaults of units


def check_defaults(
    config: ProjectConfig, kinds: UnitKinds, used: Collection[tuple[str, str]], problems: Problems
) -> None:
    """Report unknown kinds and fields in the [units.<Kind>] sections. Their values are validated with each unit.

    `used` contains the API version and kind of each unit in the project.
    """
    for name, fields in config.unit_defaults.items():
        matches = _kinds_named(name, kinds, used)
        if not matches:
            known = [kind for group in kinds.groups() for kind in kinds.names(group)]
            message = f"unknown unit kind `{name}` in [units.{name}]"
            problems.add(_config_error(config, name, message, suggest(name, known, "kind")))
            continue
        properties = {key for kind in matches for key in spec_schema(kind)["properties"]}
        for field in sorted(set(fields) - properties):
            message = f"unknown field `{field}` in [units.{name}]"
            problems.add(_config_error(config, f"{name}.{field}", message, suggest(field, properties, "field")))


def _kinds_named(name: str, kinds: UnitKinds, used: Collection[tuple[str, str]]) -> list[UnitKind]:
    """Find a kind in the built-in API group and those that its units use. Failing that, search all installed groups."""
    groups = [UNITS, *(group for group, kind in used if kind == name and group != UNITS)]
    matches = [kind for group in groups if (kind := kinds.find(group, name)) is not None]
    return matches or [kind for group in sorted(kinds.groups()) if (kind := kinds.find(group, name)) is not None]


def _config_error(config: ProjectConfig, key: str, message: str, fix: str) -> NylError:
    location = Location(config.file, config.lines.get(key, 0))
    return NylError(Code.CONFIG_INVALID, f"{location}: {message}.", fix, location=location)
