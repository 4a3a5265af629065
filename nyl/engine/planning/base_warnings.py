"""Find the warnings in a pull request's plan that its base branch has too.

For example, an unused PromotionPath causes a warning in every plan until it is fixed. Only the pull request that adds
it should get a comment for that.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import cache

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.engine.discovery.missing_units import missing_unit_warnings
from nyl.engine.model.results import Report
from nyl.engine.planning.base_branch import PrepareAt, changed_secrets, proposed_commit
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.secrets_checks import prepared_sops_warnings
from nyl.engine.prepare.validation import unused_path_warnings
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.run.standing_warnings import standing_warnings


def with_base_warnings(invocation: Invocation, report: Report, base: str, prepare: PrepareAt) -> Report:
    """Set `on_base` for each warning whose cause is the same at commit `base`."""
    warnings = _BaseWarnings(invocation, report, base, prepare)
    sections = [replace(each, diagnostics=warnings.marked(each.diagnostics)) for each in report.environments]
    return replace(report, environments=tuple(sections), diagnostics=warnings.marked(report.diagnostics))


class _BaseWarnings:
    """Renders and surveys an environment at the base only when a warning needs it, and only once."""

    def __init__(self, invocation: Invocation, report: Report, base: str, prepare: PrepareAt) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._base = base
        self._prepare = prepare
        self._pull_request_commit = proposed_commit(self._workspace)
        self._sections = {section.environment: section for section in report.environments}
        self._has_base = cache(lambda: SourceRemote(self._workspace).has_commit(base))
        self._environment_at_base = cache(self._find_environment_at_base)
        self._state_warnings = cache(self._find_state_warnings)

    def marked(self, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
        """Set `on_base` for each warning among the diagnostics."""
        return tuple(map(self._marked, diagnostics))

    def _marked(self, problem: Diagnostic) -> Diagnostic:
        if problem.severity is not Severity.WARNING:
            return problem
        with suppress(NylError):  # A warning that cannot be compared counts as the pull request's own.
            if self._has_base():
                return replace(problem, on_base=self._is_on_base(problem))
        return problem

    def _is_on_base(self, warning: Diagnostic) -> bool:
        """Repeat the check that produced a warning, at the base."""
        workspace = self._workspace
        base = self._base
        name = warning.environment or ""
        match warning.code:
            case Code.UNIT_MISSING:
                return warning in _missing_unit_warnings(workspace, base)
            case Code.SECRET_ROTATED:
                return not changed_secrets(workspace, name, base)
            case Code.SECRET_MISSING | Code.SECRET_UNENCRYPTED:
                # The file comes from the base branch, even if the units come from a promoted commit.
                prepared = self._environment_at_base(name)
                return prepared is not None and warning in prepared_sops_warnings(workspace, prepared, base)
            case Code.PROMOTION_UNUSED:
                return _is_among(warning, unused_path_warnings(workspace.project_at(base), name))
            case Code.PROMOTION_NEEDED:
                before = workspace.project_at(base).environments.get(name)
                return before is not None and before.values == workspace.worktree.environments[name].values
            case Code.STATE_MISSING:
                return False  # it does not follow from a commit, so the base need not be rendered
            case Code.SOURCE_OVERRIDE_ENDED:
                return False  # the base lacks the hotfix too, but this merge starts the run that removes it
            case Code.ENVIRONMENT_UNKNOWN:
                return name not in workspace.project_at(base).environments
        prepared = self._environment_at_base(name)
        if prepared is None:
            return False
        # The notices need no state, so they come first.
        return _is_among(warning, prepared.notices) or _is_among(warning, self._state_warnings(name))

    def _find_environment_at_base(self, environment: str) -> PreparedEnvironment | None:
        """Return an environment as the base branch deploys it."""
        section = self._sections.get(environment)
        if section is None or section.source is None:
            return None
        # An environment that is pinned or promoted deploys the same commit before and after the merge.
        follows_branch = section.source == self._pull_request_commit
        commit = self._base if follows_branch else section.source
        with suppress(NylError):
            if environment in self._workspace.project_at(self._base).environments:
                return self._prepare(environment, commit)
        return None

    def _find_state_warnings(self, environment: str) -> tuple[Diagnostic, ...]:
        """Return the warnings that follow from the base branch and the state. This runs no fingerprint."""
        prepared = self._environment_at_base(environment)
        section = self._sections[environment]
        if prepared is None or section.is_new:
            return ()
        with suppress(NylError):
            snapshot = self._invocation.states.store(prepared.environment).read(cached=True)
            survey, _ = survey_recorded(self._invocation, prepared, snapshot)
            return (
                *standing_warnings(prepared, survey.resolutions, survey.ledger, section.units),
                *prepared.upgrade_warnings(prepared.units, snapshot),
                *survey.warnings,
                *survey.errors(only=None),
            )
        return ()


def _is_among(warning: Diagnostic, others: Iterable[Diagnostic]) -> bool:
    """Ignore the line, which an unrelated edit can move, and the fix, which repeats the command's options."""
    return any((each.code, each.unit, each.message) == (warning.code, warning.unit, warning.message) for each in others)


def _missing_unit_warnings(workspace: Workspace, commit: str) -> list[Diagnostic]:
    project = workspace.project_at(commit)
    renderings = (project.render_adding(environment, Problems()) for environment in project.environments.values())
    units = (unit for rendering in renderings for unit in rendering.units.values())
    tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
    return list(missing_unit_warnings(workspace, project, tree, units))
