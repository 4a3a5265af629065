"""Check that the previews of an EnvironmentTemplate share no resources, which removing one preview would destroy.

If a unit's backend key is `db.tfstate` in every preview, removing `pr-7` would destroy the database of `pr-8`.
`template_problems` finds that by rendering two *samples* and comparing their claims. A sample is a preview that this
module only renders. If a Command has a teardown but no claims, the teardowns of the two samples are compared instead.
If a declared environment runs that Command too, it needs claims. `missing_claims_errors` checks that, also for a run.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.core.text import suggest
from nyl.engine.prepare.environments.validation import ProjectCheck
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.previews import (
    declared_states,
    default_branch_projects,
    deployed_commands,
    selecting_environment,
)
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.declared_claims import claim_problems, declared_claimants
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.resources.attempts import teardown_inputs
from nyl.engine.rules.resources.previews import declared_owner_of
from nyl.project.loading.discovery import Project
from nyl.project.loading.environments import build_preview
from nyl.project.resources import Environment, EnvironmentTemplate
lazy from nyl.units.source_tree import SourceTree

_SAMPLE_SUFFIXES = ("sample-1", "sample-2")
_CLAIM_OR_DESELECT = (
    "name its resources with `{{ environment.metadata.name }}` and list them in `spec.claims`; if they are shared, "
    "leave the unit out of the template's `unitSelector`"
)


def template_problems(
    workspace: Workspace,
    project: Project,
    template: EnvironmentTemplate,
    tree: Callable[[], SourceTree],
    name: str | None = None,
    states: States | None = None,
    check_inputs: Callable[[Environment, Iterable[CheckedUnit]], Iterable[Diagnostic]] = lambda *_: (),
) -> tuple[Diagnostic, ...]:
    """Render two sample previews of a template, and check that they are valid and share no resources.

    For the template `web`, `nyl validate` renders `web-sample-1` and `web-sample-2`. `nyl preview up` passes the `name`
    of the real preview, such as `pr-7`, and the samples are then `pr-7` and `web-sample-1`. It also passes `states`, to
    check the Commands that the declared environments have deployed.
    `tree` returns the files of `project`, and `check_inputs` checks the input files of the first sample.
    """
    first_name, second_name = _names_to_render(template, name)
    if target_problem := _target_problem(workspace, project, template, first_name):
        return _with_template_name(template, [target_problem])

    first = sample_preview(template, first_name)
    second = sample_preview(template, second_name)
    project = project.with_previews({first.name: first, second.name: second})
    check = ProjectCheck(project, project.folder, workspace.driver_of, tree)
    if unit_problems := check.add_environment(first) or check.add_environment(second):
        return _with_template_name(template, unit_problems)

    claim_conflicts = _claim_conflicts(workspace, project, tree, [first, second])
    units = check.units[first_name].values()
    teardown_problems = _teardown_problems(project, template, units, check.units[second_name], states)
    input_problems = check_inputs(first, units)
    return _with_template_name(template, [*input_problems, *claim_conflicts, *teardown_problems])


def lacks_claims(unit: CheckedUnit) -> bool:
    """Return whether a unit is a Command with a teardown but no `claims`."""
    spec = unit.rendered.spec
    return unit.traits.declares_claims and "teardown" in spec and "claims" not in spec


def missing_claims_errors(
    project: Project, template: EnvironmentTemplate | None, unclaimed: Sequence[CheckedUnit], states: States | None
) -> dict[str, Diagnostic]:
    """Return an error for each `unclaimed` Command that a preview must not run. Raises NYL-REMOTE-UNAVAILABLE.

    Without `states`, only the Environments of `project` are checked.
    """
    if template and template.requires_claims:
        return {unit.name: _required_claims_error(unit) for unit in unclaimed}
    projects = [project]
    deployed = []
    if unclaimed and states:
        # The preview's branch may predate an Environment, or have removed the unit from it.
        projects += default_branch_projects(states.workspace)
        # `prod` may still run an older commit. A removal checks these Commands, so the deployment must too.
        deployed = list(deployed_commands(declared_states(states).values()))
    errors = {}
    for unit in unclaimed:
        names = {unit.name, *unit.rendered.former_names}
        if environment := selecting_environment(names, projects):
            errors[unit.name] = _shared_with_environment_error(unit, f"also runs in {environment}")
        elif owner := declared_owner_of(names, unit.rendered.spec, deployed):
            errors[unit.name] = _shared_with_environment_error(unit, f"is also deployed as {owner}")
    return errors


def sample_names(template: EnvironmentTemplate) -> list[str]:
    """Return two names for samples. They stay within the limit of 63 characters."""
    return [f"{template.name[:50].rstrip('-')}-{suffix}" for suffix in _SAMPLE_SUFFIXES]


def sample_preview(template: EnvironmentTemplate, name: str) -> Environment:
    """Return a preview that is only rendered."""
    return replace(build_preview(name, template.labels, template.spec, template.location), template=template.name)


def _names_to_render(template: EnvironmentTemplate, real_name: str | None) -> tuple[str, str]:
    first, second = sample_names(template)
    if real_name and real_name != first:
        return real_name, first
    return first, second


def _claim_conflicts(
    workspace: Workspace, project: Project, tree: Callable[[], SourceTree], samples: list[Environment]
) -> Iterable[Diagnostic]:
    """Return an error for each unit of the samples that claims the same resource as another unit."""
    declared_units = declared_claimants(project, project.folder, tree, workspace.driver_of)
    sample_units = declared_claimants(project, project.folder, tree, workspace.driver_of, samples)
    conflicts = claim_problems((*declared_units, *sample_units), [sample.name for sample in samples])
    # Both samples can have the same conflict, so keep each unit's first. A dict keeps the last value, hence `reversed`.
    first_by_unit = {conflict.unit: conflict for conflict in reversed(conflicts)}
    return reversed(first_by_unit.values())


def _target_problem(
    workspace: Workspace, project: Project, template: EnvironmentTemplate, name: str
) -> Diagnostic | None:
    """Check that the DeploymentTarget in the template's `spec.target` exists, and that no target is called `name`.

    Each preview publishes its manifests through a copy of that target, and the copy has the preview's name.
    """
    target = template.spec.get("target")
    if target is None:
        return None
    without_previews = project.with_previews({})
    declared = without_previews.kubernetes.target_names()
    if target not in declared:
        message = f"`spec.target` refers to unknown DeploymentTarget {target}."
        fix = suggest(target, declared, "DeploymentTarget")
        return Diagnostic(Code.TARGET_UNKNOWN, message, fix, location=template.location)
    is_real_preview = name not in sample_names(template)
    on_default_branch = default_branch_projects(workspace) if is_real_preview else ()
    if name in declared or any(name in each.kubernetes.target_names() for each in on_default_branch):
        return Diagnostic(
            Code.PREVIEW_INVALID, f"The name {name} belongs to a DeploymentTarget.", "choose another name"
        )
    return None


def _with_template_name(template: EnvironmentTemplate, problems: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
    prefix = f"EnvironmentTemplate {template.name}: "
    return tuple(replace(problem, message=f"{prefix}{problem.message}", environment=None) for problem in problems)


def _required_claims_error(unit: CheckedUnit) -> Diagnostic:
    message = f"Command {unit.name} has a teardown but no `claims`, and the template sets `requireClaims`."
    return Diagnostic(
        Code.PREVIEW_INVALID, message, _CLAIM_OR_DESELECT, Severity.ERROR, None, unit.name, unit.rendered.location
    )


def _teardown_problems(
    project: Project,
    template: EnvironmentTemplate,
    units: Iterable[CheckedUnit],
    second_sample: Mapping[str, CheckedUnit],
    states: States | None,
) -> Iterator[Diagnostic]:
    """Report each Command without claims whose teardown may destroy the resources of `dev` or of another preview."""
    unclaimed = [unit for unit in units if lacks_claims(unit)]
    errors = missing_claims_errors(project, template, unclaimed, states)
    # `nyl validate` deploys nothing, and must not stop the releases of the declared environments.
    only_warns = states is None and not template.requires_claims
    for unit in unclaimed:
        if error := errors.get(unit.name):
            yield replace(error, code=Code.PREVIEW_SHARED, severity=Severity.WARNING) if only_warns else error
        elif unit.name in second_sample and _has_same_teardown(unit, second_sample[unit.name]):
            yield _shared_by_previews_warning(unit)


def _has_same_teardown(one: CheckedUnit, other: CheckedUnit) -> bool:
    return teardown_inputs(one.rendered.spec) == teardown_inputs(other.rendered.spec)


def _shared_with_environment_error(unit: CheckedUnit, other_use: str) -> Diagnostic:
    message = (
        f"Command {unit.name} {other_use} and has no `claims`. nyl cannot tell whether a preview would overwrite and "
        "delete that environment's resources, so no preview may run it."
    )
    claim = f"{unit.name}/{{{{ environment.metadata.name }}}}"
    fix = (
        f"if each preview already has its own resources, add `claims: ['{claim}']` to the unit's spec; otherwise, "
        "put `$NYL_ENVIRONMENT` in their names first, or leave the unit out of the template's `unitSelector`"
    )
    return Diagnostic(Code.PREVIEW_INVALID, message, fix, Severity.ERROR, None, unit.name, unit.rendered.location)


def _shared_by_previews_warning(unit: CheckedUnit) -> Diagnostic:
    message = (
        f"Command {unit.name} has the same teardown in every preview, so nyl cannot tell whether each preview deletes "
        "only its own resources."
    )
    fix = f"{_CLAIM_OR_DESELECT}; then set `spec.requireClaims: true` on the template"
    return Diagnostic(Code.PREVIEW_SHARED, message, fix, Severity.WARNING, None, unit.name, unit.rendered.location)
