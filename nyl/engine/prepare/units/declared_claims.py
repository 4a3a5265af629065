"""Find the declared units that claim the same resource, without reading state or running a tool.

Suppose that `dev` and `prod` both deploy `db` with one backend key. `declared_claimants` asks each unit's driver for
its *static* claims, those that follow from its spec and files. `claim_problems` then reports the duplicate.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from functools import cache
from operator import attrgetter
from typing import cast

from nyl.core.canonical import digest
from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.content import rooted
from nyl.engine.prepare.units.units import call_driver_hook, inputs_of
from nyl.engine.rules.resources.claim_conflicts import duplicate_errors
from nyl.engine.rules.resources.claims import Claimant
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import Claims, Data
from nyl.units.claims import ABSENT, ClaimSource, ClaimsResources
from nyl.units.driver import Driver
lazy from nyl.units.source_tree import SourceTree


def declared_claimants(
    project: Project,
    directory: str,
    tree: Callable[[], SourceTree],
    driver_of: Callable[[RenderedUnit], Driver],
    environments: Iterable[Environment] | None = None,
) -> Iterator[Claimant]:
    """Yield the enabled units that have claims, by default those of every declared environment.

    `directory` is the project's directory in `tree`. An invalid unit is yielded with `claims=None`, which means that
    its claims are unknown. Validation reports its errors.
    """
    tree = cache(tree)
    if environments is None:
        environments = project.declared.values()
    for environment in sorted(environments, key=attrgetter("name")):
        rendering = project.render_adding(environment, Problems())
        for name in rendering.broken:
            yield Claimant(environment.name, name, api_version="", kind="", claims=None)
        for unit in rendering.units.values():
            driver = driver_of(unit)
            if has_claims(driver, unit.spec):
                yield _claimant(project, directory, tree, environment.name, unit, driver)


def claim_problems(claimants: Iterable[Claimant], environments: Collection[str]) -> tuple[Diagnostic, ...]:
    """Report the units of the given environments that claim the same resource as a unit of any environment."""
    # Of two conflicting units, the later one gets the error, so the given environments must come last.
    selected_last = sorted(claimants, key=lambda unit: unit.environment in environments)
    found = (error.diagnostic for error in duplicate_errors(selected_last))
    return tuple(problem for problem in found if problem.environment in environments)


def has_claims(driver: Driver | None, spec: Data | None = None) -> bool:
    """Return whether a unit's driver reports claims. A Command has claims only if it sets `spec.claims`.

    If not, a run skips the unit's claim check, which would fail whenever another environment's state is unreadable.
    """
    if driver is None or not callable(getattr(driver, "claims", None)):
        return False
    return not traits_of(driver).declares_claims or "claims" in (spec or {})


def static_claims(unit: RenderedUnit, driver: Driver, source: ClaimSource) -> Claims | None:
    """Return a unit's claims, or None if they are only known at run time. Raises NYL-DRIVER-INVALID."""

    def query() -> Claims | None:
        names = cast(ClaimsResources, driver).claims(unit.spec, source)
        if names is None:
            return None
        if not isinstance(names, list | tuple) or not all(isinstance(name, str) for name in names):
            raise TypeError(f"expected a list of strings, got {names!r}")
        # `Claims` maps each resource to the ID of its instance. `ABSENT` stands for no ID.
        return dict.fromkeys(names, ABSENT)

    return call_driver_hook(unit, "the claimed resources", query)


def claim_namespace(driver: Driver | None) -> object:
    """Return a key that is equal for drivers that name resources alike, such as Terraform and OpenTofu."""
    return getattr(type(driver), "claims", None)  # Such drivers share this method.


def _claimant(
    project: Project,
    directory: str,
    tree: Callable[[], SourceTree],
    environment: str,
    unit: RenderedUnit,
    driver: Driver,
) -> Claimant:
    """Ask the driver for a unit's claims, and give it the unit's source directories, such as a Terraform module."""
    claims = None
    # The path and a content digest of each directory. A teardown uses them to recognize a renamed unit.
    source_identities = set[str]()
    with suppress(NylError):  # An invalid unit's claims stay unknown.
        # A source field with its own revision reads another commit, whose files are not in `tree`.
        local_fields = [field for field in inputs_of(unit, driver).sources if field.revision is None]
        # For example, `/source` -> (the tree, `infra/db`).
        paths = {field.pointer: (tree(), rooted(directory, field.path)) for field in local_fields}
        for source_tree, path in paths.values():
            content_digest = digest(sorted(entry.oid for _, entry in source_tree.entries.under(path)))
            source_identities |= {path, content_digest}
        claim_source = ClaimSource(paths, project=lambda: project, project_directory=lambda: (tree(), directory))
        claims = static_claims(unit, driver, claim_source)
    return Claimant(
        environment,
        unit.name,
        unit.api_version,
        unit.kind,
        claims,
        location=unit.location,
        sources=frozenset(source_identities),
        namespace=claim_namespace(driver),
        former_names=unit.former_names,
    )
