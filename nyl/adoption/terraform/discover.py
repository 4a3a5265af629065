"""`nyl discover`: generate units and environments for the Terraform root modules of a working tree.

Suppose that a repository applies `envs/dev/app` in `dev` and `envs/prod/app` in `prod`. Each use of a module is a
*deployment*. `discover` turns these two deployments into one unit, in `units/app.yaml`:

1. Find the modules, infer their deployments, and prepare a file for each new environment.
2. Build a *proposal*. For each deployment, it has a `draft` with the name, kind and file, and a `proposed` spec:

       proposal.files == {"units/app.yaml": [(dev_draft, dev_proposed), (prod_draft, prod_proposed)]}

3. Validate the proposal, and merge each file's entries into one YAML document. With --write, write the files.

A deployment is *requested* if the directory argument and -e select it. If the unit `app` already exists for `dev`, the
draft for `prod` *extends* that unit, which only adds `prod` to its `enabled` line.

A problem with one module (`AdoptionProblem`) never fails the command. Either the module is skipped, or the problem
becomes a *review*: a comment in the unit's file for a person to check. Some reviews disable the unit.
"""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial

from nyl.adoption.terraform.drafts import UnitDraft, read_text
from nyl.adoption.terraform.environments import assign_environments, new_environments, placement_in
from nyl.adoption.terraform.job_variables import JobVariable, job_variables, other_job_variables, unsearchable_job_files
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.adoption.terraform.layouts.inference import infer_deployments
from nyl.adoption.terraform.layouts.reading import read_layout
from nyl.adoption.terraform.modules import FoundModules, find_modules, skip_reason
from nyl.adoption.terraform.proposal import (
    DiscoverRequest,
    DiscoveryProposal,
    DraftWithUnit,
    build_proposal,
    validate_proposal,
)
from nyl.adoption.terraform.review import AdoptionProblem, review_warnings
from nyl.adoption.terraform.secret_lists import secret_list_warnings
from nyl.adoption.terraform.templates import unit_yaml, with_enabled_environment
from nyl.adoption.terraform.units import ProposedUnit
from nyl.adoption.terraform.variable_reviews import unexported_requests, unexported_variables
from nyl.core.manual import STACK_FILES
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.config import FILE_NAME, NEW_PROJECT, unrendered_default_warnings
from nyl.project.editing.resources import Edit, EditedTree, apply_edit, check_creatable
from nyl.project.files.paths import check_no_symlink
from nyl.project.loading.discovery import Project
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.directories import STACK_FILE, missing_stack_units, stack_units
from nyl.units.terraform.discovery import source_files

_STACK_REASON = "terragrunt-stack"
_SKIP_WARNINGS = {
    "unsupported-path": AdoptionProblem(
        "Skipped, because the path contains .git, template tags, backslashes or unprintable characters.",
        "rename the directory if the module should be deployed",
    ),
    _STACK_REASON: AdoptionProblem(
        "Not adopted, because `nyl discover` writes no units for a Terragrunt stack file.",
        f"declare a unit for each `unit` block; see {STACK_FILES}",
    ),
    "other-environment": AdoptionProblem(
        "Skipped, because the module does not belong to the environment given with -e.",
        "run `nyl discover` without -e, or with the module's directory and environment",
    ),
}
_UNSEARCHABLE_JOB_FILE = AdoptionProblem(
    "Not searched for the variables that its jobs set, because it may be UTF-16 or binary.",
    "save the file as UTF-8, or check that the units receive its variables",
)


def discover(workspace: Workspace, request: DiscoverRequest) -> Report:
    """Generate a unit for each root module that has none. Checks all new files before writing any."""
    modules = find_modules(workspace, request.directory)
    config_edits = [] if (workspace.folder / FILE_NAME).is_file() else [Edit(FILE_NAME, NEW_PROJECT)]
    deployments, environment_files = _deployments_and_environments(
        workspace, modules, config_edits, request.environment
    )
    project = workspace.project_of(EditedTree(workspace.worktree_files, *config_edits, *environment_files.values()))
    if request.environment:
        placement_in(project, request.environment)  # Called only to raise an error if the environment is unknown.
    proposal = build_proposal(workspace, request, project, modules, deployments, environment_files)
    edits_of = partial(_edits, modules.tree, config_edits)
    proposal = validate_proposal(workspace, proposal, edits_of)
    edits = edits_of(proposal)
    _check_writable(workspace, proposal, edits)
    if request.write:
        for edit in edits:
            apply_edit(workspace.root, edit)
    return _report(workspace, request, project, modules, proposal, edits)


def _deployments_and_environments(
    workspace: Workspace, modules: FoundModules, config_edits: Sequence[Edit], chosen: str | None
) -> tuple[Sequence[RootDeployment], Mapping[str, Edit]]:
    """Return the deployments, and a file for each environment that does not exist yet. `chosen` is the value of -e."""
    # The inference considers the whole repository, so that its result does not depend on the searched directory.
    inferred_deployments = infer_deployments(read_layout(modules.tree, modules.roles, modules.roots))
    declared = workspace.worktree.environments
    searched = set(modules.searched)
    deployments = assign_environments(inferred_deployments, declared, chosen, is_searched=lambda path: path in searched)
    needed_names = {each.environment for each in deployments if each.environment}
    if chosen and any(each.environment == chosen for each in inferred_deployments):
        needed_names.add(chosen)
    elif chosen:
        # No module suggests the name in -e, so it may be a typo such as `prdo`. Remove the name, which
        # `assign_environments` may have put on deployments. `new_environments` still creates the environment if its
        # name is well known, such as `staging`, or if the project has no environment yet.
        needed_names.discard(chosen)
    return deployments, new_environments(workspace, config_edits, needed_names, chosen)


def _edits(tree: SourceTree, config_edits: Sequence[Edit], proposal: DiscoveryProposal) -> list[Edit]:
    """Return the files to write, or none if there is no unit to write. `config_edits` adds a missing nyl.toml."""
    environment_files = proposal.environment_files
    environment_edits = [environment_files[name] for name in proposal.environments if name in environment_files]
    unit_edits = [Edit(file, _file_text(tree, entries).encode()) for file, entries in proposal.files.items()]
    return [*config_edits, *environment_edits, *unit_edits] if unit_edits else []


def _file_text(tree: SourceTree, entries: Sequence[DraftWithUnit]) -> str:
    """Return a new unit's YAML, or an extended unit's file with the entries' environments enabled."""
    (first_draft, first_proposed), *others = entries
    if first_draft.extends is None:
        return unit_yaml(first_proposed, first_draft.target_environments, *(proposed for _, proposed in others))
    text = read_text(tree, first_draft.file)
    for draft, _ in entries:
        text = with_enabled_environment(text, str(draft.deployment.environment))
    return text


def _check_writable(workspace: Workspace, proposal: DiscoveryProposal, edits: Sequence[Edit]) -> None:
    existing_files = {draft.file for draft, _ in proposal.units if draft.extends}
    for edit in edits:
        if edit.path in existing_files:
            check_no_symlink(workspace.root, edit.path, "replace the symlink with a file")
        else:
            check_creatable(workspace.root, edit.path)


def _report(
    workspace: Workspace,
    request: DiscoverRequest,
    project: Project,
    modules: FoundModules,
    proposal: DiscoveryProposal,
    edits: Sequence[Edit],
) -> Report:
    skipped = _skip_reasons(modules, proposal)
    if request.environment:
        fallback_environments = [request.environment]
    else:  # Use the declared environments, or the new ones if the project declares none.
        fallback_environments = sorted(workspace.worktree.environments or proposal.environment_files)
    details = {
        "environments": proposal.environments or fallback_environments,
        "newEnvironments": [
            {"name": name, "file": edit.path, "yaml": (edit.content or b"").decode()}
            for name, edit in proposal.environment_files.items()
            if edit in edits
        ],
        "units": [_describe_file(entries, _file_text(modules.tree, entries)) for entries in proposal.files.values()],
        "skipped": [{"path": path or ".", "reason": reason} for path, reason in sorted(skipped.items())],
        "terragrunt": [path or "." for path in modules.terragrunt],
        "written": [edit.path for edit in edits if request.write],
    }
    problems = [*_module_problems(proposal, skipped), *_job_variable_warnings(modules.tree, project, proposal)]
    problems += [(path, _UNSEARCHABLE_JOB_FILE) for path in unsearchable_job_files(modules.tree)]
    warnings = review_warnings(problems)
    warnings += tuple(unrendered_default_warnings(project.config))
    return Report(ReportKind.OPERATION, operation="discover", details=details, diagnostics=warnings)


def _skip_reasons(modules: FoundModules, proposal: DiscoveryProposal) -> dict[str, str]:
    generated = {draft.deployment.directory for draft, _ in proposal.requested_units}
    reasons: dict[str, str] = {}
    for path in modules.searched:
        if path in generated:
            continue
        if reason := skip_reason(path, modules.roles[path], proposal.directories_with_unit):
            reasons[path] = reason
        elif path in proposal.failures:
            reasons[path] = "invalid"
        else:  # The module could have a unit, so only -e can have excluded it.
            reasons[path] = "other-environment"
    return reasons | _skipped_stacks(modules, proposal.directories_with_unit)


def _skipped_stacks(modules: FoundModules, directories_with_unit: Collection[str]) -> dict[str, str]:
    if not modules.stacks:
        return {}
    units = stack_units(modules.tree, source_files(modules.tree))
    return {
        directory: _STACK_REASON
        if missing_stack_units(units, posixpath.join(directory, STACK_FILE), directories_with_unit)
        else "covered"  # Existing units already deploy the whole stack.
        for directory in modules.stacks
    }


def _module_problems(proposal: DiscoveryProposal, skipped: Mapping[str, str]) -> Iterator[tuple[str, AdoptionProblem]]:
    """Yield each problem to print as a warning, with its module's directory."""
    unknown_kind_warning = AdoptionProblem(
        f"No lock file or version file identifies the tool; using {proposal.assumed_kind}.",
        "pass --kind before the units are written, or edit their `kind` afterwards",
    )
    requested = proposal.requested_units
    for draft, spec in requested:
        is_kind_known = draft.deployment.kind or draft.extends or proposal.is_kind_in_workflows
        if not is_kind_known:
            yield spec.directory, unknown_kind_warning
    yield from ((path, _SKIP_WARNINGS[reason]) for path, reason in skipped.items() if reason in _SKIP_WARNINGS)
    yield from ((path, proposal.failures[path]) for path, reason in skipped.items() if reason == "invalid")
    yield from ((spec.directory, review) for _, spec in requested for review in (*spec.reviews, *spec.warnings))


def _job_variable_warnings(
    tree: SourceTree, project: Project, proposal: DiscoveryProposal
) -> list[tuple[str, AdoptionProblem]]:
    """Warn if existing CI jobs pass a value from GitHub, such as `TF_VAR_token`, that nyl's jobs would lack."""
    github = project.config.github
    non_input_variables = list(other_job_variables(tree))  # those not named `TF_VAR_*`, such as a provider's token
    missing = list[JobVariable]()
    for draft, proposed in proposal.requested_units:
        spec = {**project.config.unit_defaults.get(proposed.kind, {}), **proposed.spec}
        module_by_environment = proposed.instances
        missing += unexported_variables(job_variables(tree, draft.deployment), module_by_environment, github)
        missing += unexported_requests(non_input_variables, module_by_environment, spec, github)
    return [(project.config.file, problem) for problem in secret_list_warnings(tree, missing)]


def _describe_file(entries: Sequence[DraftWithUnit], text: str) -> dict[str, object]:
    requested = [(draft, proposed) for draft, proposed in entries if draft.is_requested]
    first, _ = requested[0]
    requested_specs = [proposed for _, proposed in requested]
    reviews = dict.fromkeys(review for proposed in requested_specs for review in proposed.reviews)
    return {
        "name": first.name,
        "kind": first.kind,
        "path": first.deployment.directory or ".",
        "file": first.file,
        "enabled": any(proposed.enabled for proposed in requested_specs),
        "dependsOn": sorted({name for proposed in requested_specs for name in (*proposed.depends_on, *proposed.after)}),
        "review": [{"problem": item.problem, "fix": item.fix, "disables": item.disables} for item in reviews],
        "yaml": text,
        "environments": [entry for draft, proposed in requested for entry in _describe_environments(draft, proposed)],
    }


def _describe_environments(draft: UnitDraft, proposed: ProposedUnit) -> Iterator[dict[str, object]]:
    enabled_status = "review" if proposed.reviews else "ready"
    for environment, settings in proposed.instances.items():
        yield {
            "name": environment,
            "inferredFrom": draft.deployment.inferred_from or None,
            "path": proposed.directory or ".",
            "backendFiles": list(draft.deployment.backend_files),
            "varFiles": list(draft.deployment.var_files),
            "workspace": settings.workspace,
            "status": enabled_status if proposed.enabled else "disabled",
        }
