"""Find the environments and units that a command's options select, and reject unknown names.

For `nyl plan -e dev --unit db`, `select_environments` finds `dev`, and `units_by_environment` assigns `db` to it.
For the order of several environments, see docs/concepts/how-nyl-works.md.
"""

from collections.abc import Iterable, Mapping, Sequence, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import did_you_mean, suggest
from nyl.engine.model.requests import Selection
from nyl.engine.model.unit_graph import cycle_of, dependency_order
from nyl.project.resources import Environment, EnvironmentGroup


def select_environments(
    environments: Mapping[str, Environment], groups: Mapping[str, EnvironmentGroup], selection: Selection
) -> tuple[Environment, ...]:
    """Return the selected environments, sorted by name. Labels and groups select no previews.

    Raises NYL-ENVIRONMENT-UNKNOWN if a name, label selector or group has no match.
    """
    chosen: dict[str, Environment] = {}
    for name in selection.names:
        if name not in environments:
            is_list_of_environments = set(name.split(",")) <= environments.keys()  # as in `-e dev,prod`
            if is_list_of_environments:
                fix = f"repeat the option: `-e {name.replace(',', ' -e ')}`"
                raise NylError(Code.ENVIRONMENT_UNKNOWN, f"Environment {name} was not found.", fix)
            raise _unknown(f"Environment {name} was not found.", name, environments)
        chosen[name] = environments[name]
    if selection.labels is not None:
        matching = _declared_with_labels(environments.values(), selection.labels)
        if not matching:
            pairs = ",".join(f"{key}={value}" for key, value in selection.labels.items())
            known = {f"{key}={value}" for each in environments.values() for key, value in each.labels.items()}
            fix = suggest(pairs, known, "label") if known else "set `metadata.labels` in the Environments, or use -e"
            raise NylError(Code.ENVIRONMENT_UNKNOWN, f"No Environment has the labels {pairs}.", fix)
        chosen |= matching
    for name in selection.groups:
        if name not in groups:
            raise _unknown(f"EnvironmentGroup {name} was not found.", name, groups, "EnvironmentGroup")
        members = _declared_with_labels(environments.values(), groups[name].match_labels)
        if not members:
            raise _unknown(f"EnvironmentGroup {name} does not match any Environment.", "", environments)
        chosen |= members
    return tuple(chosen[name] for name in sorted(chosen))


def _declared_with_labels(environments: Iterable[Environment], labels: Mapping[str, str]) -> dict[str, Environment]:
    return {env.name: env for env in environments if not env.is_preview and labels.items() <= env.labels.items()}


def _unknown(message: str, name: str, known: Iterable[str], kind: str = "Environment") -> NylError:
    names = sorted(known)
    if kind == "Environment" and not names:
        return NylError(Code.ENVIRONMENT_UNKNOWN, message, f"declare it with `nyl create environment {name or 'NAME'}`")
    return NylError(Code.ENVIRONMENT_UNKNOWN, message, suggest(name, names, kind))


def order_environments(dependencies: Mapping[str, Set[str]]) -> tuple[str, ...]:
    """Sort environments by dependency, then by name. Raises NYL-DEPENDENCY-CYCLE."""
    cycle = cycle_of(dependencies)
    if cycle:
        raise NylError(
            Code.DEPENDENCY_CYCLE,
            f"Environments form a dependency cycle: {' → '.join(cycle)}.",
            f"remove one of the cross-environment references between {', '.join(sorted(set(cycle)))}",
        )
    return dependency_order(dependencies)


def units_by_environment(units: Sequence[str], environments: Sequence[str]) -> dict[str, frozenset[str]] | None:
    """Group `--unit` arguments by environment, or return None if there are none. Raises NYL-USAGE."""
    if not units:
        return None
    named: dict[str, set[str]] = {name: set() for name in environments}
    for text in units:
        environment, unit = unit_option(text, environments)
        named[environment].add(unit)
    return {name: frozenset(members) for name, members in named.items()}


def unit_option(text: str, environments: Sequence[str]) -> tuple[str, str]:
    """Parse a `--unit` or `--approve` argument into its environment and unit.

    Raises NYL-USAGE if the unit is missing or the environment is ambiguous or not selected.
    """
    environment, slash, unit = text.rpartition("/")
    if not unit:
        raise NylError(
            Code.USAGE, f'The unit argument "{text}" has no unit name.', "use <unit> or <environment>/<unit>"
        )
    if not slash:
        if len(environments) != 1:
            raise _usage_error(text, f"is ambiguous because {len(environments)} environments are selected", unit)
        environment = environments[0]
    if environment not in environments:
        raise _usage_error(text, f"refers to environment {environment}, which is not selected", unit)
    return environment, unit


def check_unit_names(environment: str, named: Iterable[str], known: Iterable[str]) -> None:
    """Raise NYL-UNIT-UNKNOWN for a named unit that the environment does not have."""
    names = sorted(known)
    for unit in sorted(named):
        if unit not in names:
            raise NylError(
                Code.UNIT_UNKNOWN,
                f"Unit {unit} was not found in environment {environment}.",
                did_you_mean(unit, names, Sentence("run ", command("get units", environment), " to list the units")),
                environment=environment,
            )


def no_such_unit(environment: str, unit: str, known: Iterable[str], otherwise: str | None = None) -> NylError:
    """Build NYL-UNIT-UNKNOWN for a unit that nyl's state lacks.

    `otherwise` is the fix to show if no known unit has a similar name.
    """
    listed = Sentence("run ", command("status", environment), " to list the recorded units")
    return NylError(
        Code.UNIT_UNKNOWN,
        f"Unit {unit} was not found in the state of {environment}.",
        did_you_mean(unit, known, otherwise or listed),
        environment=environment,
        unit=unit,
    )


def _usage_error(text: str, problem: str, unit: str) -> NylError:
    return NylError(Code.USAGE, f"The unit argument {text} {problem}.", f"write <environment>/{unit}")


def named_units(environment: str, units: Sequence[str]) -> tuple[str, ...]:
    """Return the sorted unit names of `--unit` options, without environment prefixes. Raises NYL-USAGE."""
    named = units_by_environment(units, (environment,)) or {}
    return tuple(sorted(named.get(environment, ())))
