"""The attestations that a unit requires of its producers, and their static checks."""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.pointers import field_path, get, join
from nyl.core.structs import replace
from nyl.core.wording import did_you_mean
from nyl.engine.model.references import Reference
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.attestations import declared_names


class Requirement(Struct, frozen=True):
    """The attestations that one `fromUnit` reference or `dependsOn` entry requires."""

    pointer: str
    producer: UnitAddress
    names: tuple[str, ...]
    all_declared: bool
    """`evidence: attested`."""
    external: tuple[str, ...] = ()
    """The required names that only `nyl attest` records."""


def read_requirements(environment: str, unit: RenderedUnit, references: Iterable[Reference]) -> Iterator[Requirement]:
    """Yield a unit's requirements as written, with producers relative to `environment`."""
    producers = {join(reference.pointer, "fromUnit"): reference.producer for reference in references}
    for index, entry in enumerate(unit.spec.get("dependsOn", ())):
        if isinstance(entry, dict):
            producers[f"/dependsOn/{index}"] = unit.depends_on[index]
    for pointer, producer in producers.items():
        fields = get(unit.spec, pointer)
        names, all_declared = tuple(fields.get("attestations", ())), fields.get("evidence") == "attested"
        if names or all_declared:
            yield Requirement(pointer, producer.seen_from(environment), names, all_declared)


def check_requirement(requirement: Requirement, consumer: RenderedUnit, producer: RenderedUnit) -> Requirement:
    """Complete a requirement from its producer's declaration.

    Raises NYL-ATTESTATIONS-UNSUPPORTED and NYL-ATTESTATION-UNDECLARED.
    """
    declared, address = declared_names(producer.spec), requirement.producer

    def error(code: Code, problem: str, fix: str) -> NylError:
        message = f"`{field_path(requirement.pointer, 'spec')}` of unit {consumer.name} requires {problem}."
        return NylError(code, message, fix, unit=consumer.name, location=consumer.location)

    if not declared:
        raise error(
            Code.ATTESTATIONS_UNSUPPORTED,
            f"attestations of {address}, which declares none",
            f"add `spec.attestations` to {address}, or remove `evidence` and `attestations` here",
        )
    if unknown := [name for name in requirement.names if name not in declared]:
        raise error(
            Code.ATTESTATION_UNDECLARED,
            f"attestation {', '.join(unknown)} of {address}, which declares only {', '.join(declared)}",
            did_you_mean(unknown[0], declared, f"add {unknown[0]} to `spec.attestations` of {address}"),
        )
    names = declared if requirement.all_declared else requirement.names
    external = tuple(name for name in declared_names(producer.spec, external=True) if name in names)
    return replace(requirement, names=names, external=external)
