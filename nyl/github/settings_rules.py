"""Compare a repository's settings with those that the generated workflows rely on. All functions are pure.

For example, if every branch can deploy to the GitHub environment `prod`, every branch can read its secrets. The caller
reads the settings from GitHub, and passes them to the independent checks here. A setting that the token could not read
is an `Unread`, and is reported as unchecked.

Several checks take these facts about a nyl environment:

* `production`: it is in the last stage of the deployment order, or is named or labelled as production.
* `promoted`: it receives its versions by promotion, which is an alternative to required reviewers.
* `release_branch`: the branch from which it deploys, or None for the default branch.
"""

from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.github.settings import BranchRule, DeploymentEnvironment, RefPattern, RepositoryFacts, Unread

REQUIRED_CHECK = "Plan"
"""The status check that the generated workflows report for a pull request."""
_PATTERN_RULES = {
    "branch_name_pattern": "restricts branch names",
    "commit_message_pattern": "restricts commit messages",
    "commit_author_email_pattern": "restricts commit authors",
    "committer_email_pattern": "restricts committers",
}
"""Whether these reject a push depends on their patterns."""
BLOCKING_RULES = {
    "pull_request": "requires pull requests",
    "required_signatures": "requires signed commits",
    "required_status_checks": "requires status checks",
    "required_deployments": "requires deployments",
    "merge_queue": "requires the merge queue",
    "workflows": "requires workflows",
    "code_scanning": "requires code scanning",
    "creation": "restricts creations",
    "update": "restricts updates",
    "restrictions": "restricts who can push",
    **_PATTERN_RULES,
}
"""The rules that can reject nyl's pushes to a state branch."""
_PROTECTING_RULES = {
    "deletion": ("deleted", "`Restrict deletions`"),
    "non_fast_forward": ("force-pushed", "`Block force pushes`"),
}
"""The rules that protect a state branch's history: what can happen without each rule, and its label on GitHub."""
_PROMOTE = "promote to it (see docs/integrations/github-setups.md#without-required-reviewers)"
_BRANCHES = "{branches}"
"""Stands for the affected branches in a message until all of them are known."""

Rules = Sequence[BranchRule] | Unread
"""A branch's rules from one source: either the rulesets or the classic branch protection."""


def unchecked(unread: Unread) -> Diagnostic:
    """Report a setting that could not be read."""
    return Diagnostic(Code.GITHUB_UNCHECKED, unread.message, unread.fix)


def missing_features(repository: RepositoryFacts) -> Diagnostic:
    """Report a private repository on GitHub Free, where none of the settings exist."""
    return _problem(
        f"GitHub Free has no environment protection or branch rules for the private repository {repository.full_name}, "
        "so anyone with write access can change or delete every branch, including the state.",
        "upgrade to GitHub Pro or Team and check again; until then, limit write access and mirror the state branches",
    )


def trigger_problems(repository: RepositoryFacts, branch: str | None, remote: str) -> Iterator[Diagnostic]:
    """Check that the workflows run for the default branch, which may have been renamed.

    `branch` is the branch that triggers the workflows, or None if there are no workflows.
    """
    if branch not in (None, repository.default_branch):
        yield _problem(
            f"The workflows run for {branch}, but the default branch is {repository.default_branch}.",
            f"run `git fetch {remote} && git remote set-head {remote} --auto && nyl update github`, then push",
        )


def missing_environment(
    repository: RepositoryFacts, name: str, *, production: bool, promoted: bool, release_branch: str | None
) -> Diagnostic:
    """Report a missing environment, which is an error only for production."""
    branch = release_branch or repository.default_branch
    protection = f"{branch} as the only branch"
    if not promoted:
        protection = f"{protection}; then select `Required reviewers`, or {_PROMOTE}"
    return Diagnostic(
        Code.GITHUB_SETTING,
        f"The GitHub environment {name} does not exist, so the first deployment creates it without protection.",
        f"create it at {repository.html_url}/settings/environments" + (f", with {protection}" if production else ""),
        Severity.ERROR if production else Severity.WARNING,
    )


def reviewer_problems(
    repository: RepositoryFacts, environment: DeploymentEnvironment, *, promoted: bool
) -> Iterator[Diagnostic]:
    """Check a production environment's reviewers. In a private repository, they need GitHub Enterprise."""
    name = environment.name
    where = _environment_page(repository, environment)
    rule = next((rule for rule in environment.protection_rules if rule.reviewers), None)
    if rule is None and promoted:
        # A promotion takes the place of reviewers, whom a sole owner or a private repository may not have.
        return
    if rule is None:
        yield Diagnostic(
            Code.GITHUB_SETTING,
            f"The environment {name} has no required reviewers.",
            f"select `Required reviewers` {where}, or {_PROMOTE}"
            + ("; reviewers need GitHub Enterprise" if repository.private else ""),
            Severity.WARNING if repository.private else Severity.ERROR,
        )
        return

    def check_bypass(is_allowed: bool | None, risk: str, fix: str) -> Iterator[Diagnostic]:
        if is_allowed is None:
            yield unchecked(Unread(f"GitHub did not report whether {risk} {name}.", f"{fix} {where}"))
        elif is_allowed:
            yield _problem(f"{risk.capitalize()} {name}.", f"{fix} {where}")

    can_self_review = None if rule.prevent_self_review is None else not rule.prevent_self_review
    yield from check_bypass(
        can_self_review, "reviewers can approve their own deployments to", "select `Prevent self-review`"
    )
    yield from check_bypass(
        environment.can_admins_bypass, "administrators can skip the review of", "clear `Allow administrators to bypass`"
    )


def branch_limit_problems(
    repository: RepositoryFacts,
    environment: DeploymentEnvironment,
    patterns: Sequence[RefPattern] | Unread | None,
    *,
    production: bool,
    release_branch: str | None,
) -> Iterator[Diagnostic]:
    """Check that the environment's branch can deploy to it, and that no other ref can deploy to production.

    `patterns` are the environment's `Selected branches and tags`, or None if that option is not chosen.
    """
    name = environment.name
    where = _environment_page(repository, environment)
    branch = release_branch or repository.default_branch
    fix = f"choose `Selected branches and tags` {where}, with {branch} as the only rule"
    if isinstance(patterns, Unread):
        yield unchecked(patterns)
    elif patterns is None:
        if production:
            who = "Every protected branch" if environment.deployment_branch_policy else "Every branch"
            yield _problem(f"{who} can deploy to {name} and read its secrets.", fix)
    else:
        if not any(pattern.type == "branch" and fnmatchcase(branch, pattern.name) for pattern in patterns):
            yield _problem(f"{branch} cannot deploy to {name}.", f"add a deployment branch rule for {branch} {where}")
        others = [f"{pattern.type} {pattern.name}" for pattern in patterns if pattern != RefPattern(branch)]
        if production and others:
            yield _problem(f"Other refs can deploy to {name} and read its secrets: {', '.join(others)}.", fix)


def missing_preview_environment(repository: RepositoryFacts, name: str) -> Diagnostic:
    """Warn that the environment for the previews' secrets is missing."""
    message = f"The GitHub environment {name} does not exist, so preview jobs receive no environment secrets."
    fix = f"create it at {repository.html_url}/settings/environments, and add the secrets in `github.preview.secrets`"
    return Diagnostic(Code.GITHUB_SETTING, message, fix, Severity.WARNING)


def preview_problems(repository: RepositoryFacts, environment: DeploymentEnvironment) -> Iterator[Diagnostic]:
    """Check that the preview jobs can run unattended, for pull requests and on a schedule."""
    name = environment.name
    where = _environment_page(repository, environment)
    if any(rule.reviewers for rule in environment.protection_rules):
        message = f"The environment {name} has required reviewers, so previews are not removed without an approval."
        yield _problem(message, f"clear `Required reviewers` {where}")
    if environment.deployment_branch_policy:
        message = (
            f"The environment {name} limits its branches, which can block the jobs that deploy and remove previews."
        )
        yield Diagnostic(Code.GITHUB_SETTING, message, f"choose `No restriction` {where}", Severity.WARNING)


def required_check_problems(repository: RepositoryFacts, branch: str, sources: Sequence[Rules]) -> list[Diagnostic]:
    """Check that a ruleset or the classic protection makes `REQUIRED_CHECK` required on a branch that deploys."""
    rules, unread = _split(sources)
    if any(REQUIRED_CHECK in rule.checks for rule in rules):
        return []
    return unread or [
        _problem(
            f"`{REQUIRED_CHECK}` is not a required check on {branch}.",
            f"add a ruleset for {branch} at {repository.html_url}/settings/rules that requires the "
            f"status check `{REQUIRED_CHECK}`",
        )
    ]


def state_branch_problems(
    repository: RepositoryFacts, branches: Mapping[str, Sequence[Rules]], exempt: Mapping[int, bool | Unread]
) -> Iterator[Diagnostic]:
    """Check that jobs can push to the state branches, and that their history is protected.

    Branches with the same cause and fix share one problem. `exempt` says, for each ruleset, whether the jobs'
    deploy key bypasses it. It is empty without a deploy key.
    """
    affected: dict[Diagnostic, list[str]] = {}
    for branch, sources in branches.items():
        rules, unread = _split(sources)
        # `nyl/**` would miss nested branches: GitHub matches a final `**` like `*`, which stops at a slash.
        pattern = "nyl/**/*" if branch.startswith("nyl/") else branch
        problems = [*unread, *_push_problems(repository, pattern, rules, exempt)]
        missing = [words for name, words in _PROTECTING_RULES.items() if all(rule.type != name for rule in rules)]
        if missing and not unread:
            effects, options = zip(*missing, strict=True)
            fix = f"add a ruleset for `{pattern}` at {repository.html_url}/settings/rules with {' and '.join(options)}"
            problems.append(_problem(f"The state {_BRANCHES} can be {' or '.join(effects)}.", fix))
        for problem in problems:
            affected.setdefault(problem, []).append(branch)
    for problem, names in affected.items():
        named = f"{'branch' if len(names) == 1 else 'branches'} {enumerated(names, 6)}"
        yield replace(problem, message=problem.message.replace(_BRANCHES, named))


def _push_problems(
    repository: RepositoryFacts, pattern: str, rules: Sequence[BranchRule], exempt: Mapping[int, bool | Unread]
) -> Iterator[Diagnostic]:
    """Yield a problem for each ruleset or classic protection that can reject a job's push.

    A rule's `ruleset` is an ID, or None for classic protection. Its `owner`, such as `organization acme`, is set if the
    ruleset is defined outside the repository.
    """
    for ruleset, owner in dict.fromkeys((rule.ruleset, rule.owner) for rule in rules):
        types = {rule.type for rule in rules if rule.ruleset == ruleset}
        reasons = [words for name, words in BLOCKING_RULES.items() if name in types]
        bypasses = False if ruleset is None else exempt.get(ruleset, False)
        if not reasons or bypasses is True:
            continue
        if isinstance(bypasses, Unread):
            yield unchecked(bypasses)
            continue
        if ruleset is None:
            source = "a classic branch protection rule"
            fix = (
                f"change that rule's pattern at {repository.html_url}/settings/branches so that it does not match "
                f"`{pattern}`, or replace it with a ruleset that excludes those branches"
            )
        else:
            source = f"ruleset {ruleset}" + (f" of the {owner}" if owner else "")
            where = f"in the {owner}'s settings" if owner else f"at {repository.html_url}/settings/rules/{ruleset}"
            fix = f"exclude `{pattern}` from the ruleset's target branches {where}"
            fix += ", or add deploy keys to its bypass list" if ruleset in exempt else ""
        is_certain = not types.isdisjoint(BLOCKING_RULES.keys() - _PATTERN_RULES)
        yield Diagnostic(
            Code.GITHUB_SETTING,
            f"Jobs {'cannot' if is_certain else 'may be unable to'} push to the state {_BRANCHES}, "
            f"because {source} {enumerated(reasons)}.",
            fix,
            Severity.ERROR if is_certain else Severity.WARNING,
        )


def _split(sources: Sequence[Rules]) -> tuple[list[BranchRule], list[Diagnostic]]:
    rules = [rule for source in sources if not isinstance(source, Unread) for rule in source]
    return rules, [unchecked(source) for source in sources if isinstance(source, Unread)]


def _environment_page(repository: RepositoryFacts, environment: DeploymentEnvironment) -> str:
    return f"for {environment.name} at {repository.html_url}/settings/environments"


def _problem(message: str, fix: str) -> Diagnostic:
    return Diagnostic(Code.GITHUB_SETTING, message, fix)
