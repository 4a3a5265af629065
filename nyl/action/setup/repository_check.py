"""Check the GitHub settings that a project's generated workflows rely on, for `nyl github check`.

For example, it reports that `prod` has no required reviewer. A setting that the token cannot read is an `Unread`, and
is reported as unchecked. A *release branch* is a branch other than the default one whose pushes deploy.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping
from urllib.parse import urlsplit

from nyl.action.stages.stage_rules import production_environments, release_branch
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.text import enumerated
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.config import comparable_url
from nyl.git.project_remote import project_url, remote_name
from nyl.github import settings_rules as rules
from nyl.github.client import Access, GitHub, token_of
from nyl.github.comment_targets import checked_repository
from nyl.github.context import GITHUB_COM, configured_api_url
from nyl.github.settings import RepositoryFacts, SettingsReader, Unread
from nyl.project.loading.discovery import Project
from nyl.project.resources import StateLocation
from nyl.project.scaffold.existing_workflows import GenerationOptions, generation_options
from nyl.project.scaffold.generated_files import has_header
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import PREVIEW_ENVIRONMENT, PREVIEW_WORKFLOW
from nyl.report.terminal import one_line

OPERATION = "github-check"
_BRANCHES = "refs/heads/"


def check_repository(workspace: Workspace, repository: str | None, server_url: str | None) -> Report:
    """Report every problem and every unreadable setting. Raises the project's errors and client errors."""
    project = workspace.worktree
    server = server_url or workspace.environ.get("GITHUB_SERVER_URL") or GITHUB_COM
    api_url = configured_api_url(workspace.environ, server_url)
    github, reader = _connect(workspace, repository, server, api_url)
    facts = reader.facts()

    names = sorted(project.environments)
    labels = {name: project.environments[name].labels for name in names}
    production = production_environments(project.config.github, labels)
    remote = shlex.quote(remote_name(workspace.repository) or "origin")
    workflow_options = _workflow_options(workspace)

    problems = list(rules.trigger_problems(facts, workflow_options.branch, remote))
    problems += _protection_problems(workspace, reader, facts, production, workflow_options.release_branches)
    for name in names:
        state = project.environments[name].state
        if state.repository is not None:
            problems += _separate_state_problems(github, server, name, state)
    details = {"repository": facts.full_name, "environments": names, "production": production}
    return Report(
        ReportKind.OPERATION, diagnostics=tuple(dict.fromkeys(problems)), operation=OPERATION, details=details
    )


def check_text(report: Report) -> str:
    """Summarize the check, or return '' if an error ended it. The problems themselves are printed as diagnostics."""
    if "repository" not in report.details:
        return ""
    codes = [diagnostic.code for diagnostic in report.diagnostics]
    problems = codes.count(Code.GITHUB_SETTING)
    unchecked = codes.count(Code.GITHUB_UNCHECKED)
    summary = f"{problems or 'no'} problem{'' if problems == 1 else 's'} found"
    if unchecked:
        summary += f"; {unchecked} setting{'' if unchecked == 1 else 's'} could not be checked"
    production = report.details["production"]
    scope = (
        f"Production environments: {enumerated(production)}."
        if production
        else "Reviewers were not checked, because the last stage in `github.stages` has no environment."
    )
    return f"{scope}\n{one_line(report.details['repository'])}: {summary}.\n"


def _connect(workspace: Workspace, repository: str | None, server: str, api_url: str) -> tuple[GitHub, SettingsReader]:
    token = token_of(workspace.environ)
    # A remote on another host is rejected, because a remote must never decide where the token is sent.
    full_name = repository or _repository_name_on(server, project_url(workspace.repository) or "")
    if full_name is None:
        fix = "pass --repository OWNER/NAME, and for GitHub Enterprise also --server-url URL"
        raise NylError(Code.GITHUB_CONTEXT, f"The project has no remote on {server}.", fix)
    if token is None:
        fix = "run `GITHUB_TOKEN=$(gh auth token) nyl github check`, or set GITHUB_TOKEN to another token"
        raise NylError(Code.GITHUB_CONTEXT, "No GitHub API token is set.", fix)
    github = GitHub(Access(api_url, token), workspace.clock, lambda text: workspace.progress(None, text))
    return github, SettingsReader(github, checked_repository(full_name))


def _repository_name_on(server: str, url: str) -> str | None:
    """Return `owner/name` if a Git URL is on that server or on its SSH host, such as `ssh.github.com`."""
    host_and_port, _, full_name = comparable_url(url).partition("/")
    host = host_and_port.partition(":")[0]
    return full_name if host.removeprefix("ssh.") == urlsplit(server).hostname else None


def _workflow_options(workspace: Workspace) -> GenerationOptions:
    """Return the options with which the working tree's workflows were generated, including their branches."""
    generated = {path: content for path, content in github_files(workspace.root).items() if has_header(content)}
    return generation_options(generated)


def _protection_problems(
    workspace: Workspace,
    reader: SettingsReader,
    facts: RepositoryFacts,
    production: Collection[str],
    release_branches: Collection[str],
) -> Iterator[Diagnostic]:
    """Check the GitHub environments, the deploying branches' required check, and this repository's state branches."""
    default_branch_rules = reader.ruleset_rules(facts.default_branch)
    # A private repository on GitHub Free has neither branch rules nor environment protection.
    if isinstance(default_branch_rules, Unread) and default_branch_rules.needs_upgrade:
        yield rules.missing_features(facts)
        return

    project = workspace.worktree
    environments = [project.environments[name] for name in sorted(project.environments)]
    release_branch_of = {each.name: release_branch(each.source, release_branches) for each in environments}
    has_previews = (workspace.root / PREVIEW_WORKFLOW).exists()
    yield from _environment_problems(project, reader, facts, release_branch_of, production, has_previews=has_previews)

    deploying_branches = [facts.default_branch, *filter(None, release_branch_of.values())]
    for branch in dict.fromkeys(deploying_branches):
        ruleset_rules = default_branch_rules if branch == facts.default_branch else reader.ruleset_rules(branch)
        yield from rules.required_check_problems(facts, branch, [ruleset_rules, reader.classic_rules(branch)])

    states_in_repository = [each.state for each in environments if each.state.repository is None]
    uses_deploy_key = bool(project.config.github.deploy_key)
    yield from _state_problems(reader, facts, states_in_repository, uses_deploy_key=uses_deploy_key)


def _environment_problems(
    project: Project,
    reader: SettingsReader,
    facts: RepositoryFacts,
    release_branch_of: Mapping[str, str | None],
    production: Collection[str],
    *,
    has_previews: bool,
) -> Iterator[Diagnostic]:
    """Check that each environment exists on GitHub, and check its required reviewers and allowed branches."""
    listed = reader.environments()
    if isinstance(listed, Unread):
        yield rules.unchecked(listed)
        return
    existing = {environment.name.lower(): environment for environment in listed}  # GitHub ignores their case
    if has_previews and PREVIEW_ENVIRONMENT in existing:
        yield from rules.preview_problems(facts, existing[PREVIEW_ENVIRONMENT])
    elif has_previews and project.config.github.preview.secrets:
        # Without secrets, the environment that GitHub creates for the first job is sufficient.
        yield rules.missing_preview_environment(facts, PREVIEW_ENVIRONMENT)
    for name, branch in release_branch_of.items():
        is_promoted = bool(project.environments[name].source.promotion_path)
        if (environment := existing.get(name.lower())) is None:
            yield rules.missing_environment(
                facts, name, production=name in production, promoted=is_promoted, release_branch=branch
            )
            continue
        if name in production:
            yield from rules.reviewer_problems(facts, environment, promoted=is_promoted)
        policy = environment.deployment_branch_policy
        patterns = reader.patterns(environment.name) if policy and policy.custom_branch_policies else None
        yield from rules.branch_limit_problems(
            facts, environment, patterns, production=name in production, release_branch=branch
        )


def _state_problems(
    reader: SettingsReader, facts: RepositoryFacts, states: Collection[StateLocation], *, uses_deploy_key: bool
) -> Iterator[Diagnostic]:
    """Check that jobs can push to the states' branches, and that rulesets or classic rules protect their history.

    If the jobs push with a deploy key, a ruleset may block pushes, as long as its bypass list includes deploy keys.
    """
    rules_by_branch: dict[str, list[rules.Rules]] = {}
    rulesets_to_bypass = set[int]()
    for ref in dict.fromkeys(ref for state in states for ref in (state.desired_ref, state.observed_ref)):
        if not ref.startswith(_BRANCHES):
            message = f"The state ref {ref} is not a branch, so anyone with write access can delete or rewrite it."
            fix = "limit write access to the repository, or keep a mirror of that ref"
            yield Diagnostic(Code.GITHUB_SETTING, message, fix, Severity.WARNING)
            continue
        branch = ref.removeprefix(_BRANCHES)
        ruleset_rules = reader.ruleset_rules(branch)
        if isinstance(ruleset_rules, Unread) and ruleset_rules.needs_upgrade:
            yield rules.missing_features(facts)
            return
        classic_rules = reader.classic_rules(branch)
        if uses_deploy_key and not isinstance(ruleset_rules, Unread):
            blocking_rules = [rule for rule in ruleset_rules if rule.type in rules.BLOCKING_RULES]
            rulesets_to_bypass.update(rule.ruleset for rule in blocking_rules if rule.ruleset)
        if uses_deploy_key and not isinstance(classic_rules, Unread):
            # A deploy key pushes as an administrator, whom the list of allowed pushers does not restrict.
            classic_rules = [rule for rule in classic_rules if rule.type != "restrictions"]
        rules_by_branch[branch] = [ruleset_rules, classic_rules]
    key_can_bypass = {ruleset: reader.exempts_deploy_keys(ruleset) for ruleset in rulesets_to_bypass}
    yield from rules.state_branch_problems(facts, rules_by_branch, key_can_bypass)


def _separate_state_problems(github: GitHub, server: str, environment: str, state: StateLocation) -> list[Diagnostic]:
    assert state.repository is not None
    fix = f"check the rules on the state branches of {environment} by hand"
    name = _repository_name_on(server, state.repository.pushed_to)
    if name is None:
        return [rules.unchecked(Unread(f"The state repository of {environment} is not on {server}.", fix))]
    try:
        reader = SettingsReader(github, checked_repository(name))
        # The job's own token cannot push to another repository, so a key may be what pushes there.
        return list(_state_problems(reader, reader.facts(), [state], uses_deploy_key=True))
    except NylError as error:
        return [rules.unchecked(Unread(error.diagnostic.message, fix))]
