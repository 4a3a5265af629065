"""Find the warnings in a pull request's plan that its base branch has too.

For example, an unused PromotionPath causes a warning in every plan. The pull request that adds the path should get a
comment about it, but later pull requests should not. `with_base_warnings` therefore repeats each warning's check at the
base commit, and sets the warning's `on_base` flag if the base has the same problem.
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
from nyl.engine.prepare.environments.checkout_upgrade import upgrade_warnings
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.promotion_paths import unused_path_warnings
from nyl.engine.prepare.environments.secrets_checks import prepared_sops_warnings
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.run.standing_warnings import standing_warnings


def with_base_warnings(invocation: Invocation, report: Report, base: str, prepare: PrepareAt) -> Report:
    """Set `on_base` for each warning whose cause is the same at commit `base`.

    `prepare(environment, commit)` renders and validates an environment at a commit, or raises NylError.
    """
    warnings = _BaseWarnings(invocation, report, base, prepare)
    sections = [replace(each, diagnostics=warnings.marked(each.diagnostics)) for each in report.environments]
    return replace(report, environments=tuple(sections), diagnostics=warnings.marked(report.diagnostics))


class _BaseWarnings:
    """Compares warnings with the base. It reads an environment there only when a warning needs it, and only once."""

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
        return tuple(map(self._with_on_base, diagnostics))

    def _with_on_base(self, problem: Diagnostic) -> Diagnostic:
        if problem.severity is not Severity.WARNING:
            return problem
        with suppress(NylError):  # A warning that cannot be compared counts as the pull request's own.
            if self._has_base():
                return replace(problem, on_base=self._is_on_base(problem))
        return problem

    def _is_on_base(self, warning: Diagnostic) -> bool:
        """Return whether the base has the problem that a warning reports. Some codes have a check of their own."""
        workspace = self._workspace
        base = self._base
        name = warning.environment or ""
        match warning.code:
            case Code.UNIT_MISSING:  # A Terraform root module has no unit.
                return warning in _missing_unit_warnings(workspace, base)
            case Code.SECRET_ROTATED:  # A secret has changed since the units last ran.
                return not changed_secrets(workspace, name, base)
            case Code.SECRET_MISSING | Code.SECRET_UNENCRYPTED:
                # Check the SOPS file of `base`, even if the environment takes its units from a promoted commit.
                prepared = self._environment_at_base(name)
                return prepared is not None and warning in prepared_sops_warnings(workspace, prepared, base)
            case Code.PROMOTION_UNUSED:
                return _is_among(warning, unused_path_warnings(workspace.project_at(base), name))
            case Code.PROMOTION_NEEDED:  # The Environment's `values` differ from those at its promoted commit.
                before = workspace.project_at(base).environments.get(name)
                return before is not None and before.values == workspace.worktree.environments[name].values
            case Code.UNIT_DRIFTED:  # `nyl verify` has recorded it, and the pull request leaves the unit as it is.
                return True
            case Code.STATE_MISSING:
                return False  # A missing state does not depend on the commit, so the base need not be rendered.
            case Code.SOURCE_OVERRIDE_ENDED:
                # The next run undoes a hotfix that was deployed with --source. This merge would start that run, so the
                # warning belongs to the pull request, although the base lacks the hotfix too.
                return False
            case Code.ENVIRONMENT_UNKNOWN:
                return name not in workspace.project_at(base).environments
        return self._is_among_base_warnings(warning, name)

    def _is_among_base_warnings(self, warning: Diagnostic, environment: str) -> bool:
        prepared = self._environment_at_base(environment)
        if prepared is None:
            return False
        # `notices` are the warnings that need no state, as about an untracked input file, so they are checked first.
        return _is_among(warning, prepared.notices) or _is_among(warning, self._state_warnings(environment))

    def _find_environment_at_base(self, environment: str) -> PreparedEnvironment | None:
        """Return an environment as the base branch deploys it, or None if it is missing, invalid or was not planned."""
        section = self._sections.get(environment)
        if section is None or section.source is None:
            return None
        # `section.source` is the planned commit. A pinned or promoted environment keeps it after the merge.
        follows_branch = section.source == self._pull_request_commit
        commit = self._base if follows_branch else section.source
        with suppress(NylError):
            if environment in self._workspace.project_at(self._base).environments:
                return self._prepare(environment, commit)
        return None

    def _find_state_warnings(self, environment: str) -> tuple[Diagnostic, ...]:
        """Return the warnings from comparing the base's units with the state, such as about a failed attestation.

        This runs no unit's `fingerprint` command.
        """
        prepared = self._environment_at_base(environment)
        section = self._sections[environment]
        if prepared is None or section.is_uninitialized:
            return ()
        with suppress(NylError):
            snapshot = self._invocation.states.store(prepared.environment).read(cached=True)
            survey, _ = survey_recorded(self._invocation, prepared, snapshot)
            warnings = (
                *standing_warnings(prepared, survey.resolutions, survey.ledger, section.units),
                *upgrade_warnings(prepared, prepared.units, snapshot),
                *survey.warnings,
            )
            # The warning about a script that a rollback skips is listed among the survey's errors.
            errors_and_skipped_scripts = survey.unit_diagnostics(only=None)
            return (*warnings, *errors_and_skipped_scripts)
        return ()


def _is_among(warning: Diagnostic, others: Iterable[Diagnostic]) -> bool:
    """Return whether one of `others` has the same code, unit and message.

    An unrelated edit can move a warning's line, and its suggested fix repeats the command's options. Both are ignored.
    """
    return any((each.code, each.unit, each.message) == (warning.code, warning.unit, warning.message) for each in others)


def _missing_unit_warnings(workspace: Workspace, commit: str) -> list[Diagnostic]:
    project = workspace.project_at(commit)
    renderings = (project.render_adding(environment, Problems()) for environment in project.environments.values())
    units = (unit for rendering in renderings for unit in rendering.units.values())
    tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
    return list(missing_unit_warnings(workspace, project, tree, units))
