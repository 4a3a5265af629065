"""Tear down a preview's units, without deleting the resources of a permanent environment such as `dev`.

Suppose that `db` is a Command in the preview `pr-7`. It succeeded at commit A, and then failed halfway at commit B,
which changed its `teardown`. Both may have created resources, and no operator cleans up after a preview. `db` therefore
has two *candidates* for a teardown, and nyl runs both: the *recorded* document from A, and the *failed attempt* from B.

Now suppose that `dev` runs `db` too. nyl cannot know what a script deletes, so it skips each candidate that has no
claims. If that leaves nothing to run, the result depends on the command:

* If the command must leave nothing behind, as `nyl preview down` must, `db` stays recorded and fails with an error. nyl
  calls it *doubtful*, because `pr-7` may have resources of its own.
* Otherwise, `db` is released with a warning.

A unit of any other kind has one teardown, which runs as it does outside a preview.
"""

from collections.abc import Callable, Mapping, Sequence, Set
from functools import cached_property, partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Sentence, preview_command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.history.recorded_units import RecordedUnit
from nyl.engine.prepare.repository.content import rooted
from nyl.engine.prepare.states.previews import (
    declared_states,
    default_branch_projects,
    deployed_commands,
    selecting_environment,
)
from nyl.engine.prepare.states.states import ReadState
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.resources import previews
from nyl.engine.rules.resources.attempts import attempts_of, teardown_inputs
from nyl.engine.rules.resources.previews import DeployedScript, TeardownCandidate
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.units.commands.named_files import NamedFiles, without_verify
from nyl.units.driver import ReceiptFacts, TeardownOrder
from nyl.units.outcomes import Failed, Removed, TeardownOutcome

_SHARED_FIX = (
    "if the preview has resources of its own, delete them manually; to settle who owns a resource, name it with "
    "`{{ environment.metadata.name }}` and list it in `spec.claims`"
)


class _LoadedCandidate(Struct, frozen=True):
    unit: RecordedUnit
    must_succeed: bool
    """False for a failed attempt. If its teardown fails too, the unit is still removed, with a warning."""


class Sharing(Struct, frozen=True):
    """What to do with a unit that may share its resources. With neither field, it is torn down."""

    release_warning: Diagnostic | None = None
    """Set if the unit must be released instead."""
    doubt: NylError | None = None
    """Set if the unit is doubtful, or cannot be checked. It is then neither torn down nor released."""


class PreviewTeardowns(Struct, frozen=True, dict=True):
    """The teardowns of one run in a preview. A unit goes through these methods in order:

    1. `check_sharing` returns whether the unit is released instead.
    2. `read` selects the candidates to run, and loads their files. It keeps them in `_candidates` and `_leftovers`.
    3. `tear_down` runs them and combines their outcomes.
    """

    executor: UnitExecutor
    observed_of: Callable[[str], ObservedUnit | None]
    corrected: Mapping[str, DesiredUnit]
    """Unit -> its declaration in the commit given with --source, which replaces all its candidates.

    This repairs a broken teardown. The declaration may be wrong too, so it is not stored in the state.
    """
    rerun_if_incomplete: CommandLine | None
    """The command that the user should repeat after a doubtful unit's error, such as `nyl preview down`.

    It is None if the running command may leave resources behind, in which case no unit is doubtful.
    """
    _candidates: dict[str, list[_LoadedCandidate]] = {}
    _leftovers: dict[str, list[str]] = {}
    """Unit -> why resources may remain after its teardowns."""

    def check_sharing(self, document: DesiredUnit) -> Sharing:
        """Find out whether a Command's teardown may delete others' resources. `document` is its recorded one."""
        name = document.unit.name
        if not _is_command(document):
            return Sharing()
        try:
            reason = self._shared_reason(self.corrected.get(name, document), recorded=document)
        except NylError as error:
            return Sharing(doubt=error)
        if reason is None:
            return Sharing()
        if doubt := self._doubt_error(document, reason):
            return Sharing(doubt=doubt)
        failed_attempts = () if name in self.corrected else attempts_of(document, self.observed_of(name)).versions
        # A failed attempt with claims has the preview's own resources, so its teardown must run.
        if any("claims" in attempt.spec for attempt in failed_attempts):
            return Sharing()
        return Sharing(_shared_warning(document, f"was removed without a teardown, because {reason}"))

    def warn(self, warning: Diagnostic) -> None:
        """Add a warning to the run's report, unless it is there already."""
        if warning not in self.executor.warnings:
            self.executor.warnings.append(warning)

    def read(self, documents: Sequence[DesiredUnit]) -> Mapping[str, RecordedUnit | NylError]:
        """Load the files of all teardowns of these units. Return each unit or its error, as for a doubtful one."""
        found: dict[str, RecordedUnit | NylError] = {}
        for recorded in documents:
            name = recorded.unit.name
            try:
                found[name] = self._load(self.corrected.get(name, recorded), recorded=recorded)
                if _is_command(recorded):
                    self._candidates[name] = self._load_candidates(recorded)
            except NylError as error:
                found[name] = error
        return found

    def tear_down(
        self,
        unit: RecordedUnit,
        document: DesiredUnit,
        receipt: ReceiptFacts,
        order: TeardownOrder,
        allowed: Permission,
    ) -> TeardownOutcome:
        """Tear down `unit`, which `read` returned. For a Command, run the candidates that `read` stored instead.

        The next candidate runs after a failure, but not after an uncertain or unfinished teardown.
        """
        name = document.unit.name
        if not _is_command(document):
            return self.executor.tear_down(unit, unit.document, receipt, order, allowed)
        candidates = self._candidates[name]
        leftovers = self._leftovers.get(name, [])
        # There is nothing to combine, so the driver's outcome is returned unchanged.
        if len(candidates) == 1 and candidates[0].must_succeed and not leftovers:
            only = candidates[0].unit
            return self.executor.tear_down(only, only.document, receipt, order, allowed)

        failure: Failed | None = None
        for candidate in candidates:
            outcome = self.executor.tear_down(candidate.unit, candidate.unit.document, receipt, order, allowed)
            if isinstance(outcome, Removed):
                continue
            # An uncertain or unfinished teardown must not be reported as a removal.
            if not isinstance(outcome, Failed):
                return outcome
            problem = f"the teardown of commit {candidate.unit.document.source_commit[:12]} failed"
            if candidate.must_succeed:
                message = f"{problem}, so its resources may remain: {outcome.message}"
                # Report the unit's teardown as started, even if this candidate failed before its first step.
                failure = replace(outcome, message=message, started=True)
            else:
                leftovers.append(f"{problem}: {outcome.message}")
        return failure or Removed(incomplete="; ".join(leftovers))

    def _load_candidates(self, recorded: DesiredUnit) -> list[_LoadedCandidate]:
        return [
            _LoadedCandidate(self._load(candidate.document, recorded), candidate.must_succeed)
            for candidate in self._select_candidates(recorded)
        ]

    def _select_candidates(self, recorded: DesiredUnit) -> list[TeardownCandidate]:
        """Return the candidates to run, in order, and warn about the skipped ones. Raises NylError."""
        name = recorded.unit.name
        if doubt := self.check_sharing(recorded).doubt:
            raise doubt
        script = DeployedScript(recorded, self.observed_of(name))
        if name in self.corrected:
            self._note_replaced_attempts(script, self.corrected[name])
            return [TeardownCandidate(self.corrected[name])]
        selected = []
        for candidate in previews.teardown_candidates(script, partial(self._has_other_files, recorded)):
            commit = candidate.document.source_commit[:12]
            if reason := self._reason_to_skip(candidate.document, recorded):
                problem = f"skips the teardown of commit {commit}, because {reason}. That commit's resources may remain"
                self.warn(_shared_warning(recorded, problem))
            else:
                selected.append(candidate)
        return selected

    def _doubt_error(self, recorded: DesiredUnit, reason: str) -> NylError | None:
        """Return the error that prevents the removal, if skipping a teardown may leave the preview's resources."""
        if self.rerun_if_incomplete is None:
            return None
        unit = recorded.unit
        message = f"Unit {unit.name} of {unit.environment} was not torn down, because {reason}."
        unreadable = self._unreadable_environments  # Checking the new claims needs every state.
        fix = Sentence(
            "if the preview has its own resources, list them in `spec.claims` using `{{ environment.metadata.name }}`, "
            "commit, and run ",
            preview_command("down", unit.environment).with_options(source="HEAD"),
            f" with read access to the state of {enumerated(unreadable)}" if unreadable else "",
            "; if they are shared, run ",
            # Keep the running command's --source. Otherwise, units with claims only in that commit are released too.
            self.rerun_if_incomplete.with_options(allow_incomplete=True),
        )
        return NylError(Code.TEARDOWN_INCOMPLETE, message, fix)

    def _note_replaced_attempts(self, script: DeployedScript, corrected: DesiredUnit) -> None:
        """Note as leftovers the failed attempts whose teardown differs from the recorded and the corrected one."""
        covered = (teardown_inputs(script.document.spec), teardown_inputs(corrected.spec))
        self._leftovers[corrected.unit.name] = [
            f"--source replaced the teardown of the failed commit {attempt.source_commit[:12]}"
            for attempt in attempts_of(script.document, script.observed).versions
            if teardown_inputs(attempt.spec) not in covered
        ]

    def _reason_to_skip(self, candidate: DesiredUnit, recorded: DesiredUnit) -> str | None:
        """Return why a candidate may delete another environment's resources. `recorded` is the unit's document."""
        if reason := self._shared_reason(candidate, recorded):
            return reason
        # B may have failed because it named someone else's resource, which its changed teardown would then delete.
        is_changed = teardown_inputs(candidate.resolved_spec) != teardown_inputs(recorded.resolved_spec)
        if is_changed and "claims" not in candidate.spec:
            return "that commit failed, changed the teardown and has no `claims`"
        return None

    def _shared_reason(self, candidate: DesiredUnit, recorded: DesiredUnit) -> str | None:
        """Return a reason if a candidate has no claims, and another environment runs it too. Raises NylError."""
        # A candidate with claims names its resources, so nyl compares those claims before the teardown instead.
        if "claims" in candidate.spec or "teardown" not in candidate.spec:
            return None
        names = previews.names_of(recorded)
        if owner := previews.declared_owner_of(names, candidate.resolved_spec, self._deployed_commands):
            return f"it has no `claims`, and could delete the resources of {owner}"
        # If the state of `dev` is unreadable, fall back on whether the source declares the unit for `dev`.
        if self._unreadable_environments and (environment := self._selecting_environment(candidate, names)):
            return f"it has no `claims`, and could delete the resources of {environment}"
        return None

    def _selecting_environment(self, candidate: DesiredUnit, names: Set[str]) -> str | None:
        """Return another environment that selects a unit in the candidate's commit or on the default branch."""
        workspace = self.executor.invocation.states.workspace
        self.executor.recorded.project_directory(candidate)  # fetches the commit
        in_commit = workspace.partial_project_at(candidate.source_commit)
        return selecting_environment(names, [in_commit, *default_branch_projects(workspace)])

    def _has_other_files(self, recorded: DesiredUnit, attempt: DesiredUnit) -> bool:
        """Return whether the files of an attempt's teardown differ from those in the recorded commit."""
        if attempt.source_commit == recorded.source_commit:
            return False
        tree, project = self.executor.recorded.project_directory(attempt)
        input_files = [rooted(project, file.path) for file in attempt.inputs.files if not file.unused]
        files = NamedFiles(without_verify(attempt.resolved_spec), tree, project, input_files)
        recorded_tree, _ = self.executor.recorded.project_directory(recorded)
        return files.has_step_files and bool(files.changes_since(recorded_tree).changed)

    def _load(self, candidate: DesiredUnit, recorded: DesiredUnit) -> RecordedUnit:
        """Load a candidate's driver and files, with the unit's current identity and deletion. Raises NylError."""
        document = replace(candidate, unit=recorded.unit, lifecycle=recorded.lifecycle, deletion=recorded.deletion)
        found = self.executor.recorded.read([document])[recorded.unit.name]
        if isinstance(found, NylError):
            raise found
        return found

    @cached_property
    def _declared_states(self) -> Mapping[str, ReadState | NylError]:
        return declared_states(self.executor.invocation.states)

    @cached_property
    def _deployed_commands(self) -> list[DesiredUnit]:
        return list(deployed_commands(self._declared_states.values()))

    @property
    def _unreadable_environments(self) -> list[str]:
        return sorted(name for name, state in self._declared_states.items() if isinstance(state, NylError))


def _is_command(document: DesiredUnit) -> bool:
    return traits_of(document.unit).tears_down_last_success


def _shared_warning(recorded: DesiredUnit, problem: str) -> Diagnostic:
    unit = recorded.unit
    message = f"Unit {unit.name} of {unit.environment} {problem}."
    return Diagnostic(Code.PREVIEW_SHARED, message, _SHARED_FIX, Severity.WARNING, unit.environment, unit.name)
