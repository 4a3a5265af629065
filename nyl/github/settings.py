"""Read a repository's environments and branch rules with GET requests.

A setting that GitHub does not show to the token is returned as `Unread`, to tell it from an absent one.
A missing permission affects every branch, so `Unread.message` names no branch and can be reported once.
"""

from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import quote

import msgspec
from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.github.client import Asked, GitHub


class Unread(Struct, frozen=True):
    """Why a setting could not be read, and how to make it readable."""

    message: str
    fix: str
    needs_upgrade: bool = False
    """The account's plan does not offer the setting for this repository."""


class RepositoryFacts(Struct, frozen=True):
    """A repository's general settings."""

    full_name: str
    html_url: str
    default_branch: str
    private: bool


class DeploymentRule(Struct, frozen=True):
    """One of an environment's protection rules."""

    type: str
    reviewers: tuple[Any, ...] = ()
    prevent_self_review: bool | None = None


class BranchPolicy(Struct, frozen=True):
    """An environment's limit to protected branches or to a list of patterns."""

    custom_branch_policies: bool


class RefPattern(Struct, frozen=True):
    """A pattern of the branches or tags that can deploy to an environment."""

    name: str
    type: str = "branch"


class DeploymentEnvironment(Struct, frozen=True):
    """A GitHub environment."""

    name: str
    protection_rules: tuple[DeploymentRule, ...] = ()
    deployment_branch_policy: BranchPolicy | None = None
    can_admins_bypass: bool | None = None
    """GitHub returns this field, but its API description does not promise it."""


class BranchRule(Struct, frozen=True):
    """A rule of a ruleset, or of a classic branch protection if `ruleset` is None."""

    type: str
    ruleset: int | None = None
    checks: tuple[str, ...] = ()
    owner: str | None = None
    """Who defined the ruleset if not the repository, such as `organization acme`."""


class SettingsReader:
    """Reads the settings of one repository. Raises NYL-GITHUB-UNAVAILABLE if GitHub does not respond."""

    def __init__(self, github: GitHub, repository: str) -> None:
        self._github = github
        self._name = repository
        self._path = f"/repos/{repository}"

    def facts(self) -> RepositoryFacts:
        """Raises NYL-GITHUB-REFUSED if the token cannot see the repository."""
        asked = Asked(f"read the repository {self._name}", "metadata: read")
        return msgspec.convert(self._github.get(asked, self._path), RepositoryFacts)

    def environments(self) -> list[DeploymentEnvironment] | Unread:
        """Return all environments."""
        listed = self._list("the environments", "Actions", "environments", "environments")
        return listed if isinstance(listed, Unread) else msgspec.convert(listed, list[DeploymentEnvironment])

    def patterns(self, environment: str) -> list[RefPattern] | Unread:
        """Return the patterns of an environment that has custom branch policies."""
        path = f"environments/{quote(environment, safe='')}/deployment-branch-policies"
        listed = self._list(f"the deployment branches of {environment}", "Actions", path, "branch_policies")
        return listed if isinstance(listed, Unread) else msgspec.convert(listed, list[RefPattern])

    def ruleset_rules(self, branch: str) -> list[BranchRule] | Unread:
        """Return the active rules of the repository's and the organization's rulesets. The branch need not exist."""
        listed = self._list("the rulesets", "Metadata", f"rules/branches/{quote(branch, safe='')}")
        return listed if isinstance(listed, Unread) else [_ruleset_rule(rule) for rule in listed]

    def classic_rules(self, branch: str) -> list[BranchRule] | Unread:
        """Return a branch's classic protection as the equivalent rules."""
        path = f"{self._path}/branches/{quote(branch, safe='')}/protection"
        found = self._read("the classic branch protection", "Administration", partial(self._github.get, path=path))
        if not isinstance(found, Unread):
            return _classic_rules(found)
        # Only the text tells these 404 responses from the one for a missing permission.
        if "404 Branch not found" in found.message:
            message = f"Cannot read the classic protection of branches that do not exist yet in {self._name}."
            return Unread(
                message, Sentence("push the project and run ", command("state init", all=True), ", then check again")
            )
        return [] if "404 Branch not protected" in found.message else found

    def exempts_deploy_keys(self, ruleset: int) -> bool | Unread:
        """Return whether deploy keys can push despite a ruleset."""
        what = f"the bypass list of ruleset {ruleset}"
        found = self._read(what, "Metadata", partial(self._github.get, path=f"{self._path}/rulesets/{ruleset}"))
        if isinstance(found, Unread):
            return found
        if "bypass_actors" not in found:
            return Unread(f"Cannot read {what}.", "use the token of an account that can edit the ruleset")
        return any(actor["actor_type"] == "DeployKey" for actor in found["bypass_actors"])

    def _list(self, what: str, permission: str, path: str, key: str | None = None) -> list[Any] | Unread:
        return self._read(what, permission, partial(self._github.pages, path=f"{self._path}/{path}", key=key))

    def _read[T](self, what: str, permission: str, call: Callable[[Asked], T]) -> T | Unread:
        try:
            return call(Asked(f"read {what} in {self._name}", permission))
        except NylError as error:
            if error.diagnostic.code is not Code.GITHUB_REFUSED:
                raise
            fix = f"use a token with read access to `{permission}`, or check the repository's settings by hand"
            return Unread(error.diagnostic.message, fix, "403 Upgrade to GitHub" in error.diagnostic.message)


def _ruleset_rule(rule: dict[str, Any]) -> BranchRule:
    checks = (rule.get("parameters") or {}).get("required_status_checks", ())
    level = rule.get("ruleset_source_type", "Repository").lower()
    owner = None if level == "repository" else f"{level} {rule.get('ruleset_source', '')}".strip()
    return BranchRule(rule["type"], rule.get("ruleset_id"), tuple(check["context"] for check in checks), owner)


def _classic_rules(protection: dict[str, Any]) -> list[BranchRule]:
    def enabled(name: str) -> bool:
        return bool((protection.get(name) or {}).get("enabled"))

    checks = tuple((protection.get("required_status_checks") or {}).get("contexts", ()))
    pushers = protection.get("restrictions") or {}
    applies = {
        # A list of allowed pushers does not count if it includes GitHub Actions, because workflows can then push.
        "restrictions": bool(pushers) and all(app.get("slug") != "github-actions" for app in pushers.get("apps", ())),
        "pull_request": "required_pull_request_reviews" in protection,
        "required_signatures": enabled("required_signatures"),
        "update": enabled("lock_branch"),
        "deletion": not enabled("allow_deletions"),
        "non_fast_forward": not enabled("allow_force_pushes"),
    }
    rules = [BranchRule(name) for name, active in applies.items() if active]
    return [*rules, BranchRule("required_status_checks", checks=checks)] if checks else rules
