"""Tear down a preview's units. `rules.previews` selects the teardowns of a Command."""

from collections.abc import Mapping, Sequence
from functools import cached_property, partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Sentence, preview_command
from nyl.core.structs import replace
from nyl.engine.execution.executor import UnitExecutor
from nyl.engine.prepare.content import rooted
from nyl.engine.prepare.previews import hidden_states
from nyl.engine.prepare.recorded_units import RecordedUnit
from nyl.engine.prepare.states import ReadState
from nyl.engine.rules.attempts import attempts_of, for_teardown, may_exist, teardown_inputs
from nyl.engine.rules.claims import Claimant, unreadable_error
from nyl.engine.rules.permissions import Permission
from nyl.engine.rules.previews import (
    DeployedScript,
    Teardown,
    TeardownVersion,
    lacks_own_name,
    may_be_foreign,
    may_be_own,
    may_have_owner,
    owner_of,
    versions_to_tear_down,
)
from nyl.project.units import SCRIPT_KIND
from nyl.state.model.documents import DesiredUnit, ObservedUnit, UnitIdentity
from nyl.units.commands.named_files import NamedFiles
from nyl.units.driver import ReceiptFacts, TeardownOrder
from nyl.units.outcomes import Failed, Removed, TeardownOutcome

_SHARED_FIX = (
    "if the preview has resources of its own, delete them manually; to settle who owns a resource, name it with "
    "`{{ environment.metadata.name }}` and list it in `spec.claims`"
)


class _LoadedTeardown(Struct, frozen=True):
    unit: RecordedUnit
    must_succeed: bool


class PreviewTeardowns(Struct, dict=True):
    """Loads and runs the teardowns of one run."""

    executor: UnitExecutor
    corrected: Mapping[str, DesiredUnit] = {}
    """The documents that replace the recorded ones. They are not stored, because they may be wrong too."""
    complete_removal: CommandLine | None = None
    """The command of a removal that must leave no resources behind. Other runs release a `doubtful` unit."""
    doubtful: dict[str, NylError] = {}
    """The Commands that keep the preview, because their resources may be either its own or another environment's."""
    _observed: dict[str, ObservedUnit | None] = {}
    _teardowns: dict[str, list[_LoadedTeardown]] = {}
    _leftovers: dict[str, list[str]] = {}

    def is_shared(self, document: DesiredUnit, observed: ObservedUnit | None) -> bool:
        """Return whether a Command must be released, because a declared environment has the same resources."""
        name = document.unit.name
        self._observed[name] = observed
        if document.unit.kind != SCRIPT_KIND:
            return False
        if "claims" in self.corrected.get(name, document).spec:
            return False
        failed_attempts = attempts_of(document, observed).versions
        try:
            reason = self._reason_to_skip(document, recorded=document)
            attempt_reasons = [self._reason_to_skip(attempt, recorded=document) for attempt in failed_attempts]
        except NylError:
            return False  # `read` reports the missing commit
        if not reason:
            return False
        if error := self._doubt_error(document, reason):
            self.doubtful[name] = error
            return False
        # A release would leave behind the resources of any version that is the preview's own.
        if not all(attempt_reasons):
            return False
        self._warn(document, f"was removed without a teardown, because {reason}")
        return True

    def read(self, documents: Sequence[DesiredUnit]) -> Mapping[str, RecordedUnit | NylError]:
        """Load the files of all teardowns of these units, after `is_shared` has checked them."""
        found: dict[str, RecordedUnit | NylError] = {}
        for document in documents:
            name = document.unit.name
            try:
                found[name] = self._load(self.corrected.get(name, document), recorded=document)
                if document.unit.kind == SCRIPT_KIND:
                    self._teardowns[name] = [
                        _LoadedTeardown(self._load(each.document, recorded=document), each.must_succeed)
                        for each in self._select_teardowns(document)
                    ]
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
        """Run a unit's teardowns, even after one fails."""
        name = document.unit.name
        if document.unit.kind != SCRIPT_KIND:
            return self.executor.tear_down(unit, unit.document, receipt, order, allowed)
        teardowns = self._teardowns[name]
        leftovers = self._leftovers.get(name, [])
        failure: Failed | None = None
        for teardown in teardowns:
            candidate = teardown.unit.document
            outcome = self.executor.tear_down(teardown.unit, candidate, receipt, order, allowed)
            if len(teardowns) == 1 and teardown.must_succeed and not leftovers:
                return outcome
            # An uncertain or unfinished teardown must not be reported as a removal.
            if not isinstance(outcome, Failed | Removed):
                return outcome
            if isinstance(outcome, Removed):
                continue
            problem = f"the teardown of commit {candidate.source_commit[:12]} failed"
            if teardown.must_succeed:
                message = f"{problem}, so its resources may remain: {outcome.message}"
                failure = replace(outcome, message=message, started=True)
            else:
                leftovers.append(f"{problem}: {outcome.message}")
        return failure or Removed(incomplete="; ".join(leftovers))

    def _select_teardowns(self, document: DesiredUnit) -> list[TeardownVersion]:
        name = document.unit.name
        if name in self.doubtful:
            raise self.doubtful[name]
        unit = DeployedScript(document, self._observed[name])
        if name in self.corrected:
            self._note_replaced_attempts(unit, self.corrected[name])
            return [TeardownVersion(self.corrected[name])]
        self._check_readable(document)
        selected = []
        for teardown in versions_to_tear_down(unit, partial(self._has_other_files, document)):
            commit = teardown.document.source_commit[:12]
            if reason := self._reason_to_skip(teardown.document, recorded=document):
                self._warn(document, f"skips the teardown of commit {commit}, because {reason}")
            else:
                selected.append(teardown)
        return selected

    def _doubt_error(self, document: DesiredUnit, reason: str) -> NylError | None:
        """Return the error that keeps the preview, if skipping a teardown may leave its own resources behind."""
        if self.complete_removal is None:
            return None
        if not may_be_own(self._teardown_of(document, document.unit, follows_imports=True)):
            return None
        unit = document.unit
        message = (
            f"Unit {unit.name} of {unit.environment} was not torn down, because {reason}. It has no `claims`, and its "
            "scripts mention a variable that may give the preview its own resources."
        )
        fix = Sentence(
            "if the preview has its own resources, list them in `spec.claims` using `{{ environment.metadata.name }}`, "
            "commit, and run ",
            preview_command("down", unit.environment).with_options(source="HEAD"),
            "; if they are shared, run ",
            # It keeps --source, without which the units that have claims only there would be released too.
            self.complete_removal.with_options(allow_incomplete=True),
        )
        return NylError(Code.TEARDOWN_INCOMPLETE, message, fix)

    def _note_replaced_attempts(self, unit: DeployedScript, corrected: DesiredUnit) -> None:
        covered = (teardown_inputs(unit.document.spec), teardown_inputs(corrected.spec))
        self._leftovers[corrected.unit.name] = [
            f"--source replaced the teardown of the failed commit {attempt.source_commit[:12]}"
            for attempt in attempts_of(unit.document, unit.observed).versions
            if teardown_inputs(attempt.spec) not in covered
        ]

    def _reason_to_skip(self, candidate: DesiredUnit, recorded: DesiredUnit) -> str | None:
        """Return why the teardown of one of a Command's versions may delete another environment's resources."""
        # `ClaimGuard` checks claims. They count even if the declared environment has yet to record its own.
        if "claims" in candidate.spec:
            return None
        teardown = self._teardown_of(candidate, recorded.unit)
        # Closing a pull request must not delete a resource of a declared environment.
        if may_have_owner(teardown):
            owner = owner_of(teardown, self._declared_commands)
            if owner is not None:
                return f"{owner} has the same teardown"
        # A push often fails because it names a resource that already exists.
        if may_be_foreign(teardown, recorded):
            return "it does not mention the preview's name"
        return None

    def _teardown_of(self, candidate: DesiredUnit, unit: UnitIdentity, *, follows_imports: bool = False) -> Teardown:
        script = DeployedScript(replace(candidate, unit=unit), self._observed[unit.name])
        files = self._named_files(candidate, follows_imports=follows_imports)
        return Teardown(script, files.command_lines, files.step_lines)

    def _has_other_files(self, recorded: DesiredUnit, attempt: DesiredUnit) -> bool:
        if attempt.source_commit == recorded.source_commit:
            return False
        files = self._named_files(attempt)
        recorded_tree, _ = self.executor.recorded.project_directory(recorded)
        return files.has_step_files and bool(files.changes_since(recorded_tree).changed)

    def _named_files(self, candidate: DesiredUnit, *, follows_imports: bool = False) -> NamedFiles:
        """Imports are left out by default: a variable there may be only a tag, and must not permit a deletion."""
        spec = {field: value for field, value in candidate.resolved_spec.items() if field != "verify"}
        tree, project = self.executor.recorded.project_directory(candidate)
        declared = [rooted(project, file.path) for file in candidate.inputs.files if not file.unused]
        return NamedFiles(spec, tree, project, declared, follows_imports)

    def _load(self, candidate: DesiredUnit, recorded: DesiredUnit) -> RecordedUnit:
        """Load a version with the unit's current identity and deletion. Raises NylError."""
        document = replace(candidate, unit=recorded.unit, lifecycle=recorded.lifecycle, deletion=recorded.deletion)
        found = self.executor.recorded.read([document])[recorded.unit.name]
        if isinstance(found, NylError):
            raise found
        return found

    def _check_readable(self, document: DesiredUnit) -> None:
        """Raise an unreadable state's error, unless claims or its name tie the resources to the preview."""
        if "claims" in document.spec or not lacks_own_name(self._teardown_of(document, document.unit)):
            return
        for name, state in self._declared_states.items():
            if isinstance(state, NylError):
                claimant = Claimant(document.unit.environment, document.unit.name, document.unit.kind, {})
                raise unreadable_error(claimant, name, state)

    @cached_property
    def _declared_states(self) -> Mapping[str, ReadState | NylError]:
        states = self.executor.invocation.states
        declared = states.workspace.worktree.declared.values()
        return hidden_states(states) | states.read_all(declared)

    @cached_property
    def _declared_commands(self) -> list[DeployedScript]:
        readable = (state for state in self._declared_states.values() if not isinstance(state, NylError))
        commands = []
        for _store, snapshot in readable:
            for name, document in snapshot.desired.items():
                observed = snapshot.observed.get(name)
                if document.unit.kind == SCRIPT_KIND and may_exist(document, observed):
                    commands.append(DeployedScript(for_teardown(document, observed), observed))
        return commands

    def _warn(self, document: DesiredUnit, problem: str) -> None:
        unit = document.unit
        message = f"Unit {unit.name} of {unit.environment} {problem}."
        warning = Diagnostic(Code.PREVIEW_SHARED, message, _SHARED_FIX, Severity.WARNING, unit.environment, unit.name)
        if warning not in self.executor.warnings:
            self.executor.warnings.append(warning)
