"""Compare a pull request's plan with its base branch, which may already have some of the work and the warnings."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from enum import Enum, auto
from functools import cache
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.core.tracing import trace_error
from nyl.engine.discovery.missing_units import missing_unit_warnings
from nyl.engine.discovery.unplanned_roots import ChangedFiles, deleted_root_warnings, unplanned_root_warnings
from nyl.engine.model.results import Action, EnvironmentReport, Report, UnitReport
from nyl.engine.prepare.environment import PreparedEnvironment, SourceProjects, prepare_environment, render_environment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.secrets_checks import prepared_sops_warnings
from nyl.engine.prepare.secrets_files import SecretsFile
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.validation import unused_path_warnings
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.execution_key import execution_key
from nyl.engine.run.own_inputs import own_inputs
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.run.standing_warnings import standing_warnings
from nyl.project.units import RenderedUnit, UnitAddress

_Prepare = Callable[[str, str], PreparedEnvironment]
_DECIDING_FIELDS = ("dependsOn", "approval", "routineReplacements")
"""These are not in the execution key, but can start waiting work. An edit of `timeout`, say, must not approve it."""


class _Origin(Enum):
    """The cause of a unit's work."""

    PULL_REQUEST = auto()
    BASE = auto()
    UNKNOWN = auto()


def with_base_work(workspace: Workspace, report: Report, base: str) -> Report:
    """Set `on_base` for each unit with work whose declaration, files and producers are the same at commit `base`.

    Also set it for each warning whose cause is the same there. Errors are not reported: a unit that cannot be compared
    gets `is_uncompared`, and such a warning counts as the pull request's own.
    """
    invocation = Invocation.unrendered(workspace)
    with closing(invocation.sources) as sources:
        prepare = cache(lambda name, commit: prepare_proposal(workspace, sources, name, commit))
        report = _BaseWarnings(invocation, report, base, prepare).marked(report)
        comparison = _Comparison(invocation, report, base, prepare)
        sections = (_with_spec_changes(workspace, comparison.marked(section), base) for section in report.environments)
        return replace(report, environments=tuple(sections))


def _with_spec_changes(workspace: Workspace, section: EnvironmentReport, base: str) -> EnvironmentReport:
    """Set `spec_changes` for an edit that the units' actions do not show, such as a new deletion policy."""
    proposal = workspace.updated_merge or workspace.head
    if proposal is None or section.source != proposal:
        return section
    has_own_work = any(_has_work(row) and not row.on_base for row in section.units)
    if has_own_work or not (section.state_changes or section.is_new):
        return section
    name = section.environment
    with suppress(NylError):
        if SourceRemote(workspace).has_commit(base):
            return replace(section, spec_changes=_specs(workspace, name, base) != _specs(workspace, name, proposal))
    return replace(section, spec_changes=True)


def _specs(workspace: Workspace, environment: str, commit: str) -> Mapping[str, Mapping[str, Any]]:
    project = workspace.project_at(commit)
    if environment not in project.environments:
        return {}
    return {name: unit.spec for name, unit in project.render(project.environments[environment]).units.items()}


def with_unplanned_roots(workspace: Workspace, report: Report, base: str) -> Report:
    """Add a warning for each root module that was changed or deleted since commit `base`, but has no plan."""
    proposal = workspace.updated_merge or workspace.head
    planned = [section.environment for section in report.environments]
    stateless = [section.environment for section in report.environments if section.is_new]
    warnings = list[Diagnostic]()
    with suppress(NylError):  # The plan reports an invalid project, and the base may have none.
        if proposal is not None and SourceRemote(workspace).has_commit(base):
            changes = ChangedFiles(workspace, base, proposal)
            warnings += unplanned_root_warnings(changes, planned)
            warnings += deleted_root_warnings(changes, stateless)
    return replace(report, diagnostics=(*report.diagnostics, *warnings))


class _BaseWarnings:
    """Finds the warnings of a plan that the base branch has too."""

    def __init__(self, invocation: Invocation, report: Report, base: str, prepare: _Prepare) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._base = base
        self._prepare = prepare
        self._proposal = self._workspace.updated_merge or self._workspace.head
        self._sections = {section.environment: section for section in report.environments}
        self._has_base = cache(lambda: SourceRemote(self._workspace).has_commit(base))
        self._version = cache(self._find_version)
        self._standing = cache(self._find_standing)

    def marked(self, report: Report) -> Report:
        """Set `on_base` for the report's warnings."""
        sections = (
            replace(each, diagnostics=tuple(map(self._marked, each.diagnostics))) for each in report.environments
        )
        return replace(report, environments=tuple(sections), diagnostics=tuple(map(self._marked, report.diagnostics)))

    def _marked(self, problem: Diagnostic) -> Diagnostic:
        with suppress(NylError):
            if problem.severity is Severity.WARNING and self._has_base():
                return replace(problem, on_base=self._is_on_base(problem))
        return problem

    def _is_on_base(self, warning: Diagnostic) -> bool:
        workspace = self._workspace
        base = self._base
        name = warning.environment or ""
        match warning.code:
            case Code.UNIT_MISSING:
                return warning in _missing_unit_warnings(workspace, base)
            case Code.SECRET_ROTATED:
                return not _changed_secrets(workspace, name, base)
            case Code.SECRET_MISSING | Code.SECRET_UNENCRYPTED:
                # The file comes from the base branch, even if the units come from a promoted commit.
                prepared = self._version(name)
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
        prepared = self._version(name)
        if prepared is None:
            return False
        # The notices need no state, so they come first.
        return _is_among(warning, prepared.notices) or _is_among(warning, self._standing(name))

    def _find_version(self, environment: str) -> PreparedEnvironment | None:
        """Return an environment as the base branch deploys it."""
        section = self._sections.get(environment)
        if section is None or section.source is None:
            return None
        source = self._base if section.source == self._proposal else section.source
        with suppress(NylError):
            if environment in self._workspace.project_at(self._base).environments:
                return self._prepare(environment, source)
        return None

    def _find_standing(self, environment: str) -> tuple[Diagnostic, ...]:
        """Return the warnings that follow from the base branch and the state. This runs no fingerprint."""
        prepared = self._version(environment)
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
                *survey.errors(None),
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


def _has_work(unit: UnitReport) -> bool:
    return unit.verdict is not Action.NONE or unit.moved_from is not None


class _Comparison:
    """Compares a plan's units with the base branch. The result decides which destructions the merge approves."""

    def __init__(self, invocation: Invocation, report: Report, base: str, prepare: _Prepare) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._base = base
        self._prepare = prepare
        self._sources = {section.environment: section.source for section in report.environments}
        self._stateless = {section.environment for section in report.environments if section.is_new}
        self._working = {
            UnitAddress(row.unit, section.environment): row
            for section in report.environments
            for row in section.units
            if _has_work(row) and not section.awaits_promotion
        }
        # The plan lists producers first, so a consumer finds their results here.
        self._origin = cache(self._find_origin)
        self._versions = cache(self._find_versions)
        self._rotated = cache(self._find_rotated)

    def marked(self, section: EnvironmentReport) -> EnvironmentReport:
        """Set `on_base` and `is_uncompared` for an environment's units, and its `base_source`."""
        # No merge starts the work in a promoted environment, so none of it is pending on the base branch.
        if section.awaits_promotion or not any(map(_has_work, section.units)):
            return section
        versions = self._versions(section.environment)
        if not isinstance(versions, _Origin):
            section = replace(section, base_source=versions[0].source.commit)
        units = []
        for row in section.units:
            if _has_work(row):
                origin = self._origin(UnitAddress(row.unit, section.environment))
                row = replace(row, on_base=origin is _Origin.BASE, is_uncompared=origin is _Origin.UNKNOWN)
            units.append(row)
        return replace(section, units=tuple(units))

    def _find_origin(self, address: UnitAddress) -> _Origin:
        versions = self._versions(str(address.environment))
        if isinstance(versions, _Origin):
            return versions
        old, new = versions
        row = self._working[address]
        if unit_inputs(old, row.unit) != unit_inputs(new, row.unit) or row.unit in self._rotated(new.name):
            return _Origin.PULL_REQUEST
        # A teardown uses the recorded inputs, so no fingerprint or producer causes it.
        if row.unit not in new.units or row.verdict is Action.TEARDOWN:
            return _Origin.BASE
        origins = {self._origin(producer) for producer in self._changing_producers(new, row)}
        if _Origin.PULL_REQUEST in origins:
            return _Origin.PULL_REQUEST
        own = self._fingerprint_origin(old, new, row)
        if own is _Origin.BASE and _Origin.UNKNOWN in origins:
            return _Origin.UNKNOWN
        return own

    def _find_versions(self, environment: str) -> tuple[PreparedEnvironment, PreparedEnvironment] | _Origin:
        """Return an environment as the base and the pull request deploy it, or else the origin of all its work."""
        workspace = self._workspace
        commit = self._sources[environment]
        try:
            if commit is None or not SourceRemote(workspace).has_commit(self._base):
                return _Origin.UNKNOWN
            before = workspace.project_at(self._base).environments.get(environment)
            declared = workspace.worktree.environments[environment]
            if before is None or before.state != declared.state:
                return _Origin.PULL_REQUEST
            if before.source == declared.source:
                if commit == (workspace.updated_merge or workspace.head):
                    base_commit = self._base
                elif self._rotated(environment):
                    base_commit = commit  # only the secrets differ
                else:
                    return _Origin.BASE  # the environment does not follow the base branch, so both deploy this commit
            elif before.source.promotion_path:
                trace_error(f"Cannot compare {environment}, because it runs a promoted commit on the base branch.")
                return _Origin.UNKNOWN
            else:
                revision = before.source.commit or before.source.revision or self._base
                base_commit = SourceRemote(workspace).revision(revision)
            return self._prepare(environment, base_commit), self._prepare(environment, commit)
        except NylError as error:
            adds_project = error.diagnostic.code is Code.PROJECT_MISSING
            return _Origin.PULL_REQUEST if adds_project else _Origin.UNKNOWN

    def _find_rotated(self, environment: str) -> set[str]:
        """Return the units that run because the pull request changes their secrets, or sets `secrets.redeploy`."""
        workspace = self._workspace
        if environment in self._stateless:  # no receipt shows the rotation
            prepared = self._prepare(environment, str(self._sources[environment]))
            return units_with_changed_secrets(workspace, prepared, self._base)
        rows = [row for at, row in self._working.items() if at.environment == environment and row.rotated_secrets]
        if not rows:
            return set()
        if not workspace.config_at(self._base).secrets.redeploy:
            return {row.unit for row in rows}
        changed = _changed_secrets(workspace, environment, self._base)
        return {row.unit for row in rows if changed.intersection(row.rotated_secrets)}

    def _changing_producers(self, prepared: PreparedEnvironment, row: UnitReport) -> Iterator[UnitAddress]:
        """Yield the producers whose work contributes to a unit's plan."""
        unit = prepared.units[row.unit]
        unrelated = row.forecast.independent_of if row.forecast else frozenset()
        for producer in (*map(UnitAddress, unit.needs), *unit.foreign):
            address = UnitAddress(producer.unit, producer.environment or prepared.name)
            if address in self._working and address not in unrelated:
                yield address

    def _fingerprint_origin(self, old: PreparedEnvironment, new: PreparedEnvironment, row: UnitReport) -> _Origin:
        """Compare a unit's fingerprint or rendered manifests, which can depend on any file."""
        unit = new.units[row.unit]
        if not new.has_fingerprint(row.unit):
            return _Origin.BASE
        trees = {self._workspace.objects.resolve(each.source.commit, "^{tree}") for each in (old, new)}
        if len(trees) == 1:
            return _Origin.BASE
        if row.input_values is None and (unit.references or unit.promotions):
            trace_error(f"Cannot compare {new.name}/{row.unit}, because its inputs are not known yet.")
            return _Origin.UNKNOWN
        values = row.input_values or {}
        try:
            before, after = (fingerprint_of(self._invocation, each, row.unit, values) for each in (old, new))
        except NylError:
            return _Origin.UNKNOWN
        return _Origin.BASE if before == after else _Origin.PULL_REQUEST


def prepare_proposal(workspace: Workspace, sources: SourceProjects, name: str, commit: str) -> PreparedEnvironment:
    """Prepare an environment at a commit, without checking the commit against protected refs. Raises NylError."""
    project = workspace.project_at(commit)

    def units_of(other: str) -> Mapping[str, RenderedUnit] | None:
        return project.render(project.environments[other]).units if other in project.environments else None

    declared = workspace.worktree.environments[name]
    rendered = render_environment(workspace, declared, Source(commit, is_proposal=True), sources)
    return prepare_environment(workspace, rendered, units_of)


def unit_inputs(prepared: PreparedEnvironment, name: str) -> object:
    """Return a value that identifies a unit's declaration and files, or None for an undeclared unit."""
    unit = prepared.units.get(name)
    if unit is None:
        return None
    key = execution_key(unit.driver, {**unit.rendered.spec, "dependsOn": []}, prepared.inputs[name].record)
    return unit.rendered.kind, key, [unit.rendered.spec.get(field) for field in _DECIDING_FIELDS]


def units_with_changed_secrets(workspace: Workspace, prepared: PreparedEnvironment, base: str) -> set[str]:
    """Return the units that request a SOPS secret whose value differs from that at commit `base`."""
    if not workspace.config.secrets.uses_sops:
        return set()
    changed = _changed_secrets(workspace, prepared.name, base)
    return {name for name, unit in prepared.units.items() if changed & unit.requested_secrets}


def _changed_secrets(workspace: Workspace, environment: str, base: str) -> set[str]:
    file = SecretsFile(workspace, environment, workspace.updated_merge or workspace.head)
    return file.current.changed_keys(file.at(base))


def fingerprint_of(
    invocation: Invocation, prepared: PreparedEnvironment, name: str, values: Mapping[str, Any]
) -> object:
    """Identify a unit's fingerprint or rendered manifests, given its references' values. Raises NylError."""
    with invocation.open_slots() as slots:
        own = own_inputs(invocation, prepared, slots, Promotions())
        spec, inputs = own.evaluate(prepared.units[name], values)
    return spec, inputs.fingerprint
