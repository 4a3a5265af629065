"""Check the GitHub settings that a project's generated workflows rely on."""

import shlex
from collections.abc import Collection, Iterator, Mapping
from urllib.parse import urlsplit

from nyl.action.stages.stage_rules import production_environments, release_branch
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.text import enumerated
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.workspace import Workspace
from nyl.git.config import comparable_url
from nyl.git.repository import project_url, remote_name
from nyl.github import settings_rules as rules
from nyl.github.client import Access, GitHub, token_of
from nyl.github.comment_targets import checked_repository
from nyl.github.context import GITHUB_COM, configured_api_url
from nyl.github.settings import RepositoryFacts, SettingsReader, Unread
from nyl.project.resources import StateLocation
from nyl.project.scaffold.existing_workflows import GenerationOptions, generation_options
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import PREVIEW_ENVIRONMENT, PREVIEW_WORKFLOW, has_header
from nyl.report.terminal import one_line

OPERATION = "github-check"
_BRANCHES = "refs/heads/"


def check_repository(workspace: Workspace, repository: str | None, server_url: str | None) -> Report:
    """Report every problem and every unreadable setting. Raises the project's errors and client errors."""
    project = workspace.worktree
    environ = workspace.environ
    server = server_url or environ.get("GITHUB_SERVER_URL") or GITHUB_COM
    api_url = configured_api_url(environ, server_url)
    token = token_of(environ)
    name = repository or _name_on(server, project_url(workspace.repository) or "")
    if name is None:
        raise NylError(
            Code.GITHUB_CONTEXT,
            f"The project has no remote on {server}.",
            "pass --repository OWNER/NAME, and for GitHub Enterprise also --server-url URL",
        )
    if token is None:
        fix = "run `GITHUB_TOKEN=$(gh auth token) nyl github check`, or set GITHUB_TOKEN to another token"
        raise NylError(Code.GITHUB_CONTEXT, "No GitHub API token is set.", fix)
    github = GitHub(Access(api_url, token), workspace.clock, lambda text: workspace.progress(None, text))
    reader = SettingsReader(github, checked_repository(name))
    settings = project.config.github
    facts = reader.facts()
    names = sorted(project.environments)
    production = production_environments(settings, {name: project.environments[name].labels for name in names})
    states = {name: project.environments[name].state for name in names}
    remote = shlex.quote(remote_name(workspace.repository) or "origin")
    generated = _workflow_options(workspace)
    branches = {name: release_branch(project.environments[name].source, generated.release_branches) for name in names}
    problems = list(rules.trigger_problems(facts, generated.branch, remote))
    rulesets = reader.ruleset_rules(facts.default_branch)
    if isinstance(rulesets, Unread) and rulesets.needs_upgrade:
        problems.append(rules.missing_features(facts))
    else:
        preview_secrets = settings.preview.secrets if (workspace.root / PREVIEW_WORKFLOW).exists() else None
        promoted = [name for name in names if project.environments[name].source.promotion_path]
        problems += _environment_problems(reader, facts, branches, production, promoted, preview_secrets)
        for branch in dict.fromkeys((facts.default_branch, *filter(None, branches.values()))):
            active = rulesets if branch == facts.default_branch else reader.ruleset_rules(branch)
            problems += rules.required_check_problems(facts, branch, [active, reader.classic_rules(branch)])
        own = [state for state in states.values() if state.repository is None]
        problems += _state_problems(reader, facts, own, deploy_key=bool(settings.deploy_key))
    for environment, state in states.items():
        if state.repository is not None:
            problems += _separate_state_problems(github, server, environment, state)
    details = {"repository": facts.full_name, "environments": names, "production": production}
    return Report(
        ReportKind.OPERATION, diagnostics=tuple(dict.fromkeys(problems)), operation=OPERATION, details=details
    )


def check_text(report: Report) -> str:
    """Summarize the check. The problems themselves are printed as diagnostics."""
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


def _name_on(server: str, url: str) -> str | None:
    """Return `owner/name` if the URL is on that server. A remote never decides where the token is sent."""
    host, _, name = comparable_url(url).partition("/")
    return name if host.partition(":")[0].removeprefix("ssh.") == urlsplit(server).hostname else None


def _workflow_options(workspace: Workspace) -> GenerationOptions:
    """Return the branches for which the working tree's generated workflows run."""
    generated = {path: content for path, content in github_files(workspace.root).items() if has_header(content)}
    return generation_options(generated)


def _environment_problems(
    reader: SettingsReader,
    facts: RepositoryFacts,
    branches: Mapping[str, str | None],
    production: Collection[str],
    promoted: Collection[str],
    preview_secrets: Collection[str] | None,
) -> Iterator[Diagnostic]:
    """Check each environment. `branches` has its release branch, if any. Without previews, their secrets are None."""
    listed = reader.environments()
    if isinstance(listed, Unread):
        yield rules.unchecked(listed)
        return
    existing = {environment.name.lower(): environment for environment in listed}  # GitHub ignores their case
    if preview_secrets is not None and PREVIEW_ENVIRONMENT in existing:
        yield from rules.preview_problems(facts, existing[PREVIEW_ENVIRONMENT])
    elif preview_secrets:  # otherwise the environment that GitHub creates for the first job is sufficient
        yield rules.missing_preview_environment(facts, PREVIEW_ENVIRONMENT)
    for name, branch in branches.items():
        if (environment := existing.get(name.lower())) is None:
            yield rules.missing_environment(
                facts, name, production=name in production, promoted=name in promoted, release_branch=branch
            )
            continue
        if name in production:
            yield from rules.reviewer_problems(facts, environment, promoted=name in promoted)
        policy = environment.deployment_branch_policy
        patterns = reader.patterns(environment.name) if policy and policy.custom_branch_policies else None
        yield from rules.branch_limit_problems(
            facts, environment, patterns, production=name in production, release_branch=branch
        )


def _state_problems(
    reader: SettingsReader, facts: RepositoryFacts, states: Collection[StateLocation], *, deploy_key: bool
) -> Iterator[Diagnostic]:
    branches: dict[str, list[rules.Rules]] = {}
    blocking = set[int]()
    for ref in dict.fromkeys(ref for state in states for ref in (state.desired_ref, state.observed_ref)):
        if not ref.startswith(_BRANCHES):
            message = f"The state ref {ref} is not a branch, so anyone with write access can delete or rewrite it."
            fix = "limit write access to the repository, or keep a mirror of that ref"
            yield Diagnostic(Code.GITHUB_SETTING, message, fix, Severity.WARNING)
            continue
        branch = ref.removeprefix(_BRANCHES)
        active = reader.ruleset_rules(branch)
        if isinstance(active, Unread) and active.needs_upgrade:
            yield rules.missing_features(facts)
            return
        classic = reader.classic_rules(branch)
        if deploy_key and not isinstance(active, Unread):
            blocking.update(rule.ruleset for rule in active if rule.ruleset and rule.type in rules.BLOCKING_RULES)
        if deploy_key and not isinstance(classic, Unread):
            # A deploy key pushes as an administrator, whom the list of allowed pushers does not restrict.
            classic = [rule for rule in classic if rule.type != "restrictions"]
        branches[branch] = [active, classic]
    exempt = {ruleset: reader.exempts_deploy_keys(ruleset) for ruleset in blocking}
    yield from rules.state_branch_problems(facts, branches, exempt)


def _separate_state_problems(github: GitHub, server: str, environment: str, state: StateLocation) -> list[Diagnostic]:
    assert state.repository is not None
    fix = f"check the rules on the state branches of {environment} by hand"
    name = _name_on(server, state.repository.pushed_to)
    if name is None:
        return [rules.unchecked(Unread(f"The state repository of {environment} is not on {server}.", fix))]
    try:
        reader = SettingsReader(github, checked_repository(name))
        # The job's own token cannot push to another repository, so a key may be what pushes there.
        return list(_state_problems(reader, reader.facts(), [state], deploy_key=True))
    except NylError as error:
        return [rules.unchecked(Unread(error.diagnostic.message, fix))]
