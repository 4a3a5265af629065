"""Compare a unit that `nyl discover` generates with the variables that the repository's *existing jobs* set.

Suppose that an existing job sets `TF_VAR_user: ${{ secrets.USER }}`. That line is a `JobVariable` with the name `user`
and the source `secrets.USER`. Unless a variable file or the spec *assigns* the value, the unit needs two settings:

* [github] in nyl.toml must *export* `TF_VAR_user` to the jobs that run nyl. `github.passed` returns the exported names.
* The unit must *request* it, in `spec.env.passthrough` or `spec.env.optional`.

The `review_*` functions and `unreadable_module_warnings` yield problems for a person to review. The `unexported_*`
functions yield the variables to add to [github]. `set_by_jobs` has the existing jobs' lines, and `roots` has the unit's
root module by environment. `spec` includes the defaults from nyl.toml, unless a function also takes `spec_defaults`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from nyl.adoption.terraform.job_variables import JobVariable
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.core.diagnostics import Location
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.project.github_settings import GitHubSettings, is_reserved_variable
from nyl.units.admission import requested_variables
from nyl.units.terraform.root_module import RootModule

_MAX_LOCATIONS = 3
_IMAGE_TAG_HINT = (
    "a rollback does not restore an exported value, so for an image tag, see "
    "docs/guide/terraform-application.md#deploy-an-image-tag"
)
LIST_IN_SETTINGS = "list them in `secrets` or `variables` under [github] or [github.environments.NAME] in nyl.toml"
_REPEAT_STEP = (
    "repeat the step in .github/actions/nyl-setup/action.yml, and export its output there with "
    '`echo "TF_VAR_<name>=$VALUE" >> "$GITHUB_ENV"`'
)
_OPTIONAL_HINT = "if only some of the unit's environments set a variable, add it to spec.env.optional instead"
_COPY_VALUES = (
    "copy the values to spec.variables; for a secret, list TF_VAR_<name> in spec.env.passthrough, and in `secrets` "
    "under [github] or [github.environments.NAME] in nyl.toml"
)


_LinesByName = dict[str, list[JobVariable]]


def review_unset_variables(
    set_by_jobs: Sequence[JobVariable], root: RootModule, spec: Mapping[str, Any]
) -> Iterator[AdoptionProblem]:
    """Report the module's required variables that are neither assigned nor set by an existing job."""
    if root.may_run_remotely:  # the workspace in HCP Terraform usually has the values
        return
    if unset := [name for name in root.unset_variables if not _occurrences(set_by_jobs, name, root.module.variables)]:
        problem = f"Required variables have no value in the repository: {', '.join(unset)}."
        fix = "set spec.variables or spec.varFiles, or export TF_VAR_<name> (on GitHub, with `github.secrets`)"
        variables = {f"TF_VAR_{name}" for name in unset}
        unrequested = variables.difference(requested_variables(spec, variables))
        if unrequested:
            fix += " and list it in spec.env.optional"
        yield AdoptionProblem(problem, fix, hint=_IMAGE_TAG_HINT)


def review_job_variables(
    set_by_jobs: Sequence[JobVariable],
    roots: Mapping[str, RootModule],
    spec: Mapping[str, Any],
    spec_defaults: Mapping[str, Any],
    github: GitHubSettings,
) -> Iterator[AdoptionProblem]:
    """Report the variables that existing jobs set, and that the unit would lack or would get another value for."""
    lacking, overridden = _lacking_and_overridden(set_by_jobs, roots, {**spec_defaults, **spec}, github)
    from_github, from_steps, from_elsewhere = _split_by_origin(lacking)
    if from_github:
        problem = f"The unit lacks variables that your jobs set from GitHub:{_listed(from_github)}"
        all_exported = all(
            f"TF_VAR_{name}" in github.passed(environment) for name in from_github for environment in roots
        )
        export_fix = "" if all_exported else LIST_IN_SETTINGS
        request_fix = _request_fix(from_github, spec, spec_defaults)
        yield AdoptionProblem(problem, Clauses(export_fix, request_fix), hint=_OPTIONAL_HINT if request_fix else "")
    if from_steps:
        problem = f"The unit lacks variables that your jobs set from a step's output:{_listed(from_steps)}"
        request_fix = _request_fix(from_steps, spec, spec_defaults)
        yield AdoptionProblem(problem, Clauses(_REPEAT_STEP, request_fix), hint=_IMAGE_TAG_HINT)
    if from_elsewhere:
        problem = f"The unit lacks variables that your jobs set:{_listed(from_elsewhere)}"
        yield AdoptionProblem(problem, f"if those jobs run this module, {_COPY_VALUES}", hint=_IMAGE_TAG_HINT)
    if overridden:
        fix = (
            "if those jobs run this module, copy the values to spec.variables; for a secret, remove it from the "
            "variable file, export TF_VAR_<name> in nyl's jobs and list it in spec.env.passthrough"
        )
        yield AdoptionProblem(f"Your jobs override the unit's values with -var:{_listed(overridden)}", fix)


def unreadable_module_warnings(
    set_by_jobs: Sequence[JobVariable], roots: Mapping[str, RootModule], spec: Mapping[str, Any], github: GitHubSettings
) -> Iterator[AdoptionProblem]:
    """If nyl cannot read the module, such as a remote one, report the existing jobs' variables that it may need."""
    possibly_lacking = list[JobVariable]()
    for environment, root in roots.items():
        received = requested_variables(spec, github.passed(environment))
        possibly_lacking += [each for each in set_by_jobs if _may_be_lacking(each, root, received)]
    if names := ", ".join(sorted({each.name for each in possibly_lacking})):
        files = _locations([Location(each.location.file) for each in possibly_lacking])
        problem = "nyl cannot read the unit's module, which may declare variables that your jobs set:"
        yield AdoptionProblem(f"{problem}\n{names} ({files})", f"for those that it declares, {_COPY_VALUES}")


def unexported_variables(
    set_by_jobs: Sequence[JobVariable], roots: Mapping[str, RootModule], github: GitHubSettings
) -> Iterator[JobVariable]:
    """Yield the existing jobs' lines that set a module's variable, if it is neither assigned nor exported."""
    for environment, root in roots.items():
        exported = github.passed(environment)
        for name in root.module.variables:
            if f"TF_VAR_{name}" not in exported and not root.is_assigned(name):
                occurrences = _occurrences(set_by_jobs, name, root.module.variables)
                yield from (replace(each, name=name) for each in occurrences)  # The module's name may differ in case.


def unexported_requests(
    variables: Sequence[JobVariable], environments: Collection[str], spec: Mapping[str, Any], github: GitHubSettings
) -> Iterator[JobVariable]:
    """Yield the existing jobs' lines that set an environment variable which is requested but not exported.

    `variables` are not Terraform inputs, so they have their full names, such as `CLOUDFLARE_API_TOKEN`.
    """
    set_from_github = {each.name for each in variables if each.source}
    requested = requested_variables(spec, set_from_github)
    unexported = {name for name in requested for environment in environments if name not in github.passed(environment)}
    return (each for each in variables if each.name in unexported and not is_reserved_variable(each.name))


def _split_by_origin(variables: _LinesByName) -> tuple[_LinesByName, _LinesByName, _LinesByName]:
    """Split the variables by the origin of all their values: GitHub, a step's output, or anything else."""
    # [github] in nyl.toml can list a value only if it is one of GitHub's secrets or variables.
    from_github = {name: uses for name, uses in variables.items() if all(each.is_listable for each in uses)}
    from_steps = {name: uses for name, uses in variables.items() if all(each.is_step_output for each in uses)}
    from_elsewhere = {name: variables[name] for name in variables.keys() - from_github.keys() - from_steps.keys()}
    return from_github, from_steps, from_elsewhere


def _lacking_and_overridden(
    set_by_jobs: Sequence[JobVariable], roots: Mapping[str, RootModule], spec: Mapping[str, Any], github: GitHubSettings
) -> tuple[_LinesByName, _LinesByName]:
    """Return the variables that the unit has no value for, and those whose assigned value a job overrides."""
    lacking: _LinesByName = {}
    overridden: _LinesByName = {}
    for environment, root in roots.items():
        exported = github.passed(environment)
        received = requested_variables(spec, exported)
        for name in sorted(root.module.variables.keys() - spec.get("variables", {}).keys()):
            occurrences = _occurrences(set_by_jobs, name, root.module.variables)
            if root.is_assigned(name):
                # `-var` overrides a variable file, but `TF_VAR_` does not.
                if options := [each for each in occurrences if each.is_option]:
                    overridden[name] = options
            elif occurrences and f"TF_VAR_{name}" not in received:
                lacking[name] = occurrences
    return lacking, overridden


def _may_be_lacking(variable: JobVariable, root: RootModule, received: Collection[str]) -> bool:
    """Return whether the unit would lack the job's value, supposing that its unreadable module has the variable."""
    is_declaration_known = root.is_readable or variable.name in root.module.variables
    if is_declaration_known:
        return False
    if root.is_assigned(variable.name):
        return variable.is_option  # only `-var` overrides a variable file
    return f"TF_VAR_{variable.name}" not in received


def _occurrences(set_by_jobs: Sequence[JobVariable], name: str, module_variables: Collection[str]) -> list[JobVariable]:
    """Return the lines that assign a variable or, if none does, those that mention it, as `export TF_VAR_user` does."""
    lowered = name.lower()
    # Some jobs convert upper-case names to lower case. `TF_VAR_TAG` therefore counts as `tag`, unless the module also
    # declares `TAG`.
    in_any_case = (each for each in set_by_jobs if each.name.lower() == lowered)
    matching = [each for each in in_any_case if each.name == name or each.name not in module_variables]
    assignments = [each for each in matching if each.is_assignment]
    return assignments or matching


def _listed(variables: Mapping[str, Sequence[JobVariable]]) -> str:
    return "".join(
        f"\n{name} ({_locations([each.location for each in variables[name]])})" for name in sorted(variables)
    )


def _locations(locations: Sequence[Location]) -> str:
    distinct = list(dict.fromkeys(map(str, locations)))
    omitted = len(distinct) - _MAX_LOCATIONS
    more = f" and {omitted} more" if omitted > 0 else ""
    return f"{', '.join(distinct[:_MAX_LOCATIONS])}{more}"


def _request_fix(names: Collection[str], spec: Mapping[str, Any], spec_defaults: Mapping[str, Any]) -> str:
    """Return the edit that requests the variables, or '' if the unit already does."""
    variables = {f"TF_VAR_{name}" for name in names}
    unrequested = variables.difference(requested_variables({**spec_defaults, **spec}, variables))
    if not unrequested:
        return ""
    # A generated unit already requests the module's required variables, so each unrequested one has a default value.
    # Advise `passthrough`, which fails if the variable is unset. With `optional`, Terraform would use that default.
    line = f"passthrough: [{', '.join(sorted(unrequested))}]"
    if "env" in spec:
        return f"add `{line}` under spec.env"
    if "env" in spec_defaults:
        return f"copy the default env from nyl.toml to spec.env, and add `{line}` there"
    return f"add `env: {{{line}}}` under spec"
