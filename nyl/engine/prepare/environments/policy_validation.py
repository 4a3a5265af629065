"""Validate the declarations of a project's policies. `policies.py` loads and selects them."""

from collections.abc import Collection, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.engine.prepare.environments.policies import declared_files, selected_labels
from nyl.engine.prepare.repository.content import CommitContent
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, Policy
from nyl.units.allow_lists import denied_requests


def policy_problems(
    project: Project, content: CommitContent, units: Mapping[str, Collection[CheckedUnit]], *, is_complete: bool
) -> Iterator[Diagnostic]:
    """Validate a project's policies. `units` has the units of each environment that is being validated.

    `is_complete` means that `units` has all the project's environments. Only then is an unused policy reported.
    """
    for policy in project.policies.values():
        environments = [project.environments[name] for name in units]
        affected_environments = [each for each in environments if _checks_any(policy, project, each, units[each.name])]
        try:
            declared_files(policy, content)  # raises if a glob matches no file
        except NylError as error:
            yield from error.at(_field_location(project, policy, "/spec/files")).diagnostics
        for environment in affected_environments:
            if denied := admission_error(policy, environment):
                yield from denied.at(_field_location(project, policy, "/spec/env")).diagnostics
        if is_complete and not affected_environments and not _selects_previews(policy, project):
            message = f"Policy {policy.name} selects no Terraform or OpenTofu unit, so it never runs."
            fix = "correct `spec.environmentSelector` and `spec.unitSelector`, or add their labels to the resources"
            yield Diagnostic(Code.POLICY_UNUSED, message, fix, Severity.WARNING, location=policy.location)


def admission_error(policy: Policy, environment: Environment) -> NylError | None:
    """Return an error if a policy requests a variable or secret that the environment's `spec.admission` denies."""
    denied = denied_requests(policy.spec, environment.admission)
    if not denied:
        return None
    return NylError(
        Code.ADMISSION_DENIED,
        f"Policy {policy.name} requests {', '.join(denied)}, which environment {environment.name} does not allow.",
        f"remove it from the policy, or add it to `spec.admission` in environment {environment.name}",
        environment=environment.name,
    )


def _field_location(project: Project, policy: Policy, pointer: str) -> Location:
    return Location(policy.location.file, project.resource_line(policy.location, pointer))


def _checks_any(policy: Policy, project: Project, environment: Environment, units: Collection[CheckedUnit]) -> bool:
    names = {unit.name for unit in units if unit.supports_policies}
    is_selected = policy.selects_environment(environment.labels)
    return is_selected and any(map(policy.selects_unit, selected_labels(project, environment, names)))


def _selects_previews(policy: Policy, project: Project) -> bool:
    return any(policy.selects_environment(template.labels) for template in project.templates.values())
