"""Apply the cautions of a rollback or a hotfix to a command's result, from the states that the command has read."""

from collections.abc import Iterable

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import command
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, PromotionStatus, Report
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.rollbacks.cautions import DeployedVersion, deploys_source, source_deployments
from nyl.engine.source_commit.positions import deployed_version


class SafeAdvice(Struct):
    """Corrects the fixes that advise a plain reconcile, also of another environment than their own."""

    workspace: Workspace
    _versions: dict[str, DeployedVersion | None] = {}

    def report(self, report: Report) -> Report:
        """Correct a report's diagnostics, and the commands that its renderers add."""
        sections = tuple(self._section(each, is_page=report.activity is not None) for each in report.environments)
        return replace(report, environments=sections, diagnostics=self.diagnostics(report.diagnostics))

    def diagnostics(self, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
        """Correct the fix of each diagnostic."""
        return tuple(replace(each, fix=self._fix(each)) for each in diagnostics)

    def _fix(self, diagnostic: Diagnostic) -> str:
        fix = diagnostic.fix
        if diagnostic.code is Code.PROMOTION_KEPT:
            return fix  # It promotes the commit of --source before each reconcile, which therefore keeps that commit.
        for name in sorted(self.workspace.overridden_states):
            if source_deployments(fix, name) and (version := self._version(name)):
                fix = version.safe_fix(fix)
        return fix

    def _section(self, section: EnvironmentReport, *, is_page: bool) -> EnvironmentReport:
        name = section.environment
        section = replace(section, diagnostics=self.diagnostics(section.diagnostics))
        version = self._version(name)
        if version is None:
            return section
        run = version.without_deletions(section.continuation or command("reconcile", name))
        promotions = tuple(_with_warning(each, version) for each in section.promotions)
        section = replace(section, continuation=run, promotions=promotions)
        # A hotfix's caution may fetch, so it is left out unless the status page or an approval shows it.
        is_shown = is_page or any(unit.stop and unit.stop.lifted_by for unit in section.units)
        if is_shown and deploys_source(run, name):
            return replace(section, caution=version.caution([run]))
        return section

    def _version(self, name: str) -> DeployedVersion | None:
        if name not in self._versions:
            self._versions[name] = self._read_version(name)
        return self._versions[name]

    def _read_version(self, name: str) -> DeployedVersion | None:
        snapshot = self.workspace.overridden_states.get(name)
        try:
            environment = self.workspace.worktree.environments.get(name)
        except NylError:
            return None  # a reconcile would stop at the same error
        if snapshot is None or environment is None:
            return None
        return deployed_version(self.workspace, environment, snapshot)


def _with_warning(path: PromotionStatus, version: DeployedVersion) -> PromotionStatus:
    """Warn if deploying a new promotion replaces a hotfix. One that the hotfix has replaced has a warning already."""
    caution = version.caution(source_deployments(path.command, version.environment.name))
    if not caution or path.warnings:
        return path
    return replace(path, warnings=(f"Caution: {caution}.",))
