"""Tear down a preview's units, without deleting the resources of a *declared* environment, such as `dev`.

Suppose that `db` is a Command in the preview `pr-7`. It succeeded at commit A, and then failed halfway
at commit B, which changed its `teardown`. Both may have created resources, and no operator cleans up after a preview.
`db` therefore has two *candidates* for a teardown: its *recorded* document, from A, and the *failed attempt* B.

The branch is unreviewed, so a candidate may name another environment's resources. Unless it has claims, nyl guesses
from the text of its steps, with `rules.previews`. It runs `dropdb pr-7`, but skips `dropdb shop` if `dev` runs that
too. If it skips every candidate, the unit is *shared*, and is released instead.

A script that looks shared may still choose its database with a variable, such as NYL_ENVIRONMENT. If the removal must
leave nothing behind, such a unit is *doubtful*: nyl neither tears it down nor releases it, and reports an error.

A unit of any other kind has a single teardown, and needs no guess.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Sentence, preview_command
from nyl.core.structs import replace
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.history.recorded_units import RecordedUnit
from nyl.engine.prepare.repository.content import rooted
from nyl.engine.prepare.states.previews import hidden_states
from nyl.engine.prepare.states.states import ReadState
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.resources import previews
from nyl.engine.rules.resources.attempts import attempts_of, for_teardown, may_exist, teardown_inputs
from nyl.engine.rules.resources.claim_conflicts import unreadable_error
from nyl.engine.rules.resources.claims import Claimant
from nyl.engine.rules.resources.previews import DeployedScript, Teardown, TeardownCandidate
from nyl.state.model.documents import DesiredUnit, ObservedUnit, UnitIdentity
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
    """Whether a unit shares its resources with a declared environment. If both fields are None, it is torn down."""

    release_warning: Diagnostic | None = None
    """Set if the unit is shared, and must therefore be released."""
    doubt: NylError | None = None
    """Set if the unit is doubtful."""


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
    """The running command, such as `nyl preview down`, if it must leave no resources behind.

    An error's fix tells the user to repeat this command. With None, no unit is doubtful.
    """
    _candidates: dict[str, list[_LoadedCandidate]] = {}
    _leftovers: dict[str, list[str]] = {}
    """Unit -> why resources may remain after its teardowns."""

    def check_sharing(self, document: DesiredUnit) -> Sharing:
        """Find out whether all candidates of a Command may delete others' resources. `document` is its recorded one."""
        name = document.unit.name
        if not traits_of(document.unit).tears_down_last_success:
            return Sharing()
        if "claims" in self.corrected.get(name, document).spec:
            return Sharing()  # claims say who owns the resources, so no guess is needed
        failed_attempts = attempts_of(document, self.observed_of(name)).versions
        try:
            recorded_reason = self._reason_to_skip(document, recorded=document)
            attempt_reasons = [self._reason_to_skip(attempt, recorded=document) for attempt in failed_attempts]
        except NylError:
            return Sharing()  # `read` reports the missing commit
        if not recorded_reason:
            return Sharing()  # the recorded teardown can run
        if error := self._doubt_error(document, recorded_reason):
            return Sharing(doubt=error)
        # A failed attempt without a reason to skip it has the preview's own resources, so its teardown must run.
        must_tear_down_attempt = not all(attempt_reasons)
        if must_tear_down_attempt:
            return Sharing()
        return Sharing(_shared_warning(document, f"was removed without a teardown, because {recorded_reason}"))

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
                if traits_of(recorded.unit).tears_down_last_success:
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
        if not traits_of(document.unit).tears_down_last_success:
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
        self._require_declared_states(recorded)
        selected = []
        for candidate in previews.teardown_candidates(script, partial(self._has_other_files, recorded)):
            commit = candidate.document.source_commit[:12]
            if reason := self._reason_to_skip(candidate.document, recorded):
                self.warn(_shared_warning(recorded, f"skips the teardown of commit {commit}, because {reason}"))
            else:
                selected.append(candidate)
        return selected

    def _doubt_error(self, recorded: DesiredUnit, reason: str) -> NylError | None:
        """Return the error that prevents the removal, if skipping a teardown may leave the preview's resources."""
        if self.rerun_if_incomplete is None:
            return None
        # Scripts that look shared may still select the preview's resources with a variable, such as NYL_ENVIRONMENT.
        owner = self._declared_owner(self._teardown_with_files(recorded, recorded.unit))
        with_imports = self._teardown_with_files(recorded, recorded.unit, follows_imports=True)
        if owner is None or not previews.may_be_own(with_imports, owner):
            return None
        unit = recorded.unit
        message = (
            f"Unit {unit.name} of {unit.environment} was not torn down, because {reason}. It has no `claims`, and a "
            "variable or an argument of its scripts may give the preview its own resources."
        )
        fix = Sentence(
            "if the preview has its own resources, list them in `spec.claims` using `{{ environment.metadata.name }}`, "
            "commit, and run ",
            preview_command("down", unit.environment).with_options(source="HEAD"),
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
        # With claims, no guess is needed. `ClaimGuard` refuses the teardown if a declared environment claims the same
        # resource, even if that environment has not recorded its claim yet.
        if "claims" in candidate.spec:
            return None
        teardown = self._teardown_with_files(candidate, recorded.unit)
        # Closing a pull request must not delete a resource of a declared environment.
        if owner := self._declared_owner(teardown):
            return f"it could delete the resources of {owner.address}"
        # An attempt often fails because it names a resource that already exists. If it has changed the teardown, the
        # new teardown therefore runs only if it contains or reads the preview's name.
        if previews.may_be_foreign(teardown, recorded):
            return "it does not mention the preview's name"
        return None

    def _declared_owner(self, teardown: Teardown) -> DeployedScript | None:
        # `_declared_commands` fetches the states of the declared environments, so first check that this is necessary.
        if not previews.may_have_declared_owner(teardown):
            return None
        return previews.declared_owner_of(teardown, self._declared_commands)

    def _teardown_with_files(
        self, candidate: DesiredUnit, unit: UnitIdentity, *, follows_imports: bool = False
    ) -> Teardown:
        """Return the text that nyl guesses from: a candidate's spec, and its files' lines that may read a variable."""
        script = DeployedScript(replace(candidate, unit=unit), self.observed_of(unit.name))
        files = self._named_files(candidate, follows_imports=follows_imports)
        return Teardown(script, files.variable_lines_of_command(), files.variable_lines_of_verify_or_teardown())

    def _has_other_files(self, recorded: DesiredUnit, attempt: DesiredUnit) -> bool:
        """Return whether the files of an attempt's teardown differ from those in the recorded commit."""
        if attempt.source_commit == recorded.source_commit:
            return False
        files = self._named_files(attempt)
        recorded_tree, _ = self.executor.recorded.project_directory(recorded)
        return files.has_step_files and bool(files.changes_since(recorded_tree).changed)

    def _named_files(self, candidate: DesiredUnit, *, follows_imports: bool = False) -> NamedFiles:
        """Return the files that a candidate's `command` and `teardown` name.

        `follows_imports` adds the files that those import. It is off when deciding to run a teardown, because a
        variable in an imported file may merely tag a shared resource.
        """
        tree, project = self.executor.recorded.project_directory(candidate)
        input_files = [rooted(project, file.path) for file in candidate.inputs.files if not file.unused]
        return NamedFiles(without_verify(candidate.resolved_spec), tree, project, input_files, follows_imports)

    def _load(self, candidate: DesiredUnit, recorded: DesiredUnit) -> RecordedUnit:
        """Load a candidate's driver and files, with the unit's current identity and deletion. Raises NylError."""
        document = replace(candidate, unit=recorded.unit, lifecycle=recorded.lifecycle, deletion=recorded.deletion)
        found = self.executor.recorded.read([document])[recorded.unit.name]
        if isinstance(found, NylError):
            raise found
        return found

    def _require_declared_states(self, recorded: DesiredUnit) -> None:
        """Raise if a declared environment's state is unreadable, and the unit's resources may belong to it."""
        if "claims" in recorded.spec:
            return
        mentions_preview = not previews.lacks_own_name(self._teardown_with_files(recorded, recorded.unit))
        if mentions_preview:
            return
        for name, state in self._declared_states.items():
            if isinstance(state, NylError):
                unit = recorded.unit
                claimant = Claimant(unit.environment, unit.name, unit.api_version, unit.kind, claims={})
                raise unreadable_error(claimant, name, state)

    @cached_property
    def _declared_states(self) -> Mapping[str, ReadState | NylError]:
        states = self.executor.invocation.states
        declared = states.workspace.worktree.declared.values()
        # The preview's branch may have edited or deleted an Environment. `hidden_states` still finds its state.
        return hidden_states(states) | states.read_all(declared)

    @cached_property
    def _declared_commands(self) -> list[DeployedScript]:
        readable = (state for state in self._declared_states.values() if not isinstance(state, NylError))
        commands = []
        for _store, snapshot in readable:
            for name, document in snapshot.desired.items():
                observed = snapshot.observed.get(name)
                if traits_of(document.unit).tears_down_last_success and may_exist(document, observed):
                    commands.append(DeployedScript(for_teardown(document, observed), observed))
        return commands


def _shared_warning(recorded: DesiredUnit, problem: str) -> Diagnostic:
    unit = recorded.unit
    message = f"Unit {unit.name} of {unit.environment} {problem}."
    return Diagnostic(Code.PREVIEW_SHARED, message, _SHARED_FIX, Severity.WARNING, unit.environment, unit.name)
