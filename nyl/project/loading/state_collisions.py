"""Report environments that would overwrite each other's state or coordination refs.

| Two environments in one repository use | Collision |
| --- | --- |
| One state ref, with the `state.path`s `dev` and `prod`, or `dev` and `dev/eu` | No |
| One state ref, with `dev` twice, or `dev` and `dev/desired` | Yes, both would write the same files |
| The refs `a` and `a/b` | Yes, Git cannot store both |
"""

from collections.abc import Iterable, Iterator
from itertools import pairwise, permutations

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.project.resources import Environment

_COORDINATION_REFS = ("lease", "runs", "signals", "evidence")
"""The refs and ref directories that coordinate an environment's runs, as in `refs/nyl/dev/lease`."""
_STATE_ENTRIES = frozenset({"desired", "observed", "state.yaml"})
"""The files and directories that nyl writes in an environment's `state.path`."""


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
    """Add an error to `problems` for each collision."""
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
    """Return whether the state in `outer` uses `inner`, as `dev` uses `dev` and `dev/desired`, but not `dev/eu`."""
    outer_parts, inner_parts = ([part for part in path.split("/") if part] for path in (outer, inner))
    rest = inner_parts[len(outer_parts) :]
    return inner_parts[: len(outer_parts)] == outer_parts and (not rest or rest[0] in _STATE_ENTRIES)


def _collision_error(environment: Environment, message: str, fix: str) -> NylError:
    at = environment.location
    return NylError(Code.RESOURCE_INVALID, f"{at}: {message}.", fix, location=at, environment=environment.name)
