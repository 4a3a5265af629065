"""Look up the kinds of a project's units, and check their defaults in nyl.toml, such as `[units.Command]`."""

from collections.abc import Collection, Iterable

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.text import suggest
from nyl.project.config import ProjectConfig
from nyl.project.parsing.kind_schemas import spec_schema, unknown_kind
from nyl.project.resources import UNITS
from nyl.project.templating.units import rendered_kind
from nyl.project.units import RenderedKind, UnitDocument, UnitKind, UnitKinds


def kinds_in_use(
    units: Iterable[UnitDocument], kinds: UnitKinds, config: ProjectConfig, problems: Problems
) -> dict[tuple[str, str], RenderedKind]:
    """Return each kind in use with its defaults, by API version and name. Report every unit of an unknown kind."""
    installed: dict[tuple[str, str], RenderedKind] = {}
    unknown: set[tuple[str, str]] = set()
    for unit in units:
        key = (unit.api_version, unit.kind)
        if key in installed:
            continue
        kind = kinds.find(*key) if key not in unknown else None
        if kind is not None:
            installed[key] = rendered_kind(kind, config.unit_defaults.get(unit.kind, {}))
            continue
        unknown.add(key)
        problems.add(unknown_kind(unit.kind, unit.api_version, kinds.names(unit.api_version), unit.location))
    return installed


def check_defaults(
    config: ProjectConfig, kinds: UnitKinds, used: Collection[tuple[str, str]], problems: Problems
) -> None:
    """Report unknown kinds and fields in the [units.<Kind>] sections. Their values are validated with each unit.

    `used` contains the API version and kind of each unit in the project.
    """
    for name, fields in config.unit_defaults.items():
        matches = _kinds_named(name, kinds, used)
        if not matches:
            known = [kind for api_version in kinds.groups() for kind in kinds.names(api_version)]
            message = f"unknown unit kind `{name}` in [units.{name}]"
            problems.add(_config_error(config, name, message, suggest(name, known, "kind")))
            continue
        properties = {key for kind in matches for key in spec_schema(kind)["properties"]}
        for field in sorted(set(fields) - properties):
            message = f"unknown field `{field}` in [units.{name}]"
            problems.add(_config_error(config, f"{name}.{field}", message, suggest(field, properties, "field")))


def _kinds_named(name: str, kinds: UnitKinds, used: Collection[tuple[str, str]]) -> list[UnitKind]:
    """Return the kinds that `[units.<name>]` may refer to. Several API versions can have a kind of that name."""
    # Try the built-in API version, `UNITS`, and those in use. If none has the kind, try all installed API versions.
    versions = [UNITS, *(version for version, kind in used if kind == name and version != UNITS)]
    matches = [kind for version in versions if (kind := kinds.find(version, name)) is not None]
    return matches or [kind for version in sorted(kinds.groups()) if (kind := kinds.find(version, name)) is not None]


def _config_error(config: ProjectConfig, key: str, message: str, fix: str) -> NylError:
    location = Location(config.file, config.lines.get(key, 0))
    return NylError(Code.CONFIG_INVALID, f"{location}: {message}.", fix, location=location)
