"""Tell a user how to continue a stopped unit. A *step* is a sentence of advice, usually with a command.

Suppose that `db` does not start because its plan needs an approval. The run records why in a `Stop`, from which
`execution_step` builds "review the reported plan, then run `nyl reconcile -e dev --approve db=<digest>`".
`teardown_step` does the same for a teardown.

`needs` (`stop.lifted_by`) has the options that would let the unit start, or is None if no option would. Its flags
`approval`, `teardown` and `reapply` stand for --approve, --allow-teardown and --reapply. `approving` adds --approve.

A user should approve only a plan that they have seen. A step therefore contains a plan's digest only if the same report
shows that plan. Otherwise, the step starts with the command that shows the plan.
"""

from collections.abc import Iterable

from nyl.core.sentences import REASON, Clauses, CommandLine, Phrase, Sentence, command, map_commands
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.causes import cause_traits
from nyl.engine.model.results import UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.traits import presumed_traits
from nyl.engine.rules.plans.reviewed_plan import new_plan_fix
from nyl.engine.rules.plans.volumes import keep_step
from nyl.units.outcomes import ResourceChange
lazy from nyl.core.manual import OUTAGE, VARYING_PLANS
lazy from nyl.engine.rules.plans.lost_resources import suggested_routine_types

DIGEST = "<digest>"
"""The placeholder for the digest of a plan that has not been shown."""
ROLLBACK_REASON = "rollback"
"""The --reason in a rollback's commands. It is one word, so that it is the same in a shell and in a workflow's form."""
REVIEW_SCRIPTS = Phrase("to check them before they run, select `plan-only` when you start a rollback")
"""The advice of the workflow `nyl-promote` after a list of the scripts ("them") that a rollback repeats."""


def execution_step(
    environment: str, unit: str, stop: Stop, shown_digest: str | None = None, changes: Iterable[ResourceChange] = ()
) -> str:
    """Return how to start a stopped execution. `shown_digest` and `changes` describe the plan that the report shows."""
    needs = stop.lifted_by
    if needs is None:
        return _step_if_not_approvable(environment, stop)
    reconcile = command("reconcile", environment)
    if needs.reapply:
        reconcile = reconcile.with_options(unit=unit, reapply=True, reason=REASON)
    elif cause_traits(stop.cause).is_unreviewed:
        # The advised command has no --plan or --shown, so it needs --unit, or it would run other units unreviewed.
        reconcile = reconcile.with_options(unit=unit)
    plan_command = command("plan", environment, unit=unit, reapply=needs.reapply)
    with_approval = approving(reconcile, unit, needs, shown_digest)
    if stop.cause is Cause.OLDER_SECRET:
        # Approved by name, a rollback still stops at a deletion, and shows it. Only a workflow needs the digest.
        by_name = replace(reconcile.with_options(approve=unit), digests=with_approval.digests)
        return _older_secret_step(unit, by_name, plan_command if needs.has_plan else None)
    approval_step = _review_and_run(with_approval, plan_command, needs, is_shown=shown_digest is not None)

    # If the plan can lose data, the step also explains how to keep the data. If the plan removes Kubernetes volumes,
    # `keep_step` returns advice on saving them, followed by `approval_step`. Otherwise it returns "".
    if stop.cause is Cause.OUTDATED_CLONE:
        # For example, a --local run would delete a disk that a colleague has added since this clone's last pull.
        keeping = (
            f"to keep newer changes, add their commit to this clone or hold {unit} ({OUTAGE}#keep-newer-resources)"
        )
        return Sentence(keeping, "; to apply this plan anyway, ", approval_step)
    if stop.cause is Cause.UNCONFIRMED:
        # The person at the terminal has declined, or the run could not ask.
        return keep_step(changes, approval_step) or approval_step
    if stop.cause is Cause.NO_DESTROY:  # For example, a rollback would delete a disk that the newer version has added.
        return keep_step(changes, approval_step) or _no_destroy_step(environment, unit, stop, reconcile, approval_step)
    return approval_step


def _older_secret_step(unit: str, approval: CommandLine, plan_command: CommandLine | None) -> str:
    """Offer a revert or an approval. Until one of them, the unit keeps the version that may be broken."""
    review = Sentence("review the change ", _with_plan(plan_command), ", then ") if plan_command else ""
    return Clauses(
        f"to change {unit} without that value, deploy a revert or a fix that keeps the current SOPS file",
        Sentence("if the earlier value is still valid, ", review, "run ", approval),
    )


def _no_destroy_step(environment: str, unit: str, stop: Stop, reconcile: CommandLine, approval_step: str) -> str:
    """Offer to hold the unit, approve its plan or merge a revert, after a rollback or --no-destroy has stopped it."""
    choices = Sentence(
        approval_step, "; to undo a release without losing these resources, merge a revert that keeps them"
    )
    # If this unit appears to be the reason for the rollback, no hold is offered, because it would prolong the outage.
    if stop.is_suspect:
        return choices
    # The stopped unit blocks the rollback of its consumers. A hold unblocks them without approving its deletions.
    hold = command("hold", environment, unit=unit, reason=ROLLBACK_REASON)
    offer = f"if {unit} works, keep the deployed version and deploy the rest: run "
    return Sentence(offer, hold, " and ", reconcile, "; otherwise ", choices)


def teardown_step(
    environment: str, unit: str, stop: Stop, shown_digest: str | None = None, request: CommandLine | None = None
) -> str:
    """Return how to start a stopped teardown. The step advises the command `request`, or by default a reconcile."""
    needs = stop.lifted_by
    if needs is None:
        return _step_if_not_approvable(environment, stop)
    # If --plan or --shown stopped the teardown, the command omits them, so --leaving limits it to the removed units.
    advised = request or command("reconcile", environment, leaving=cause_traits(stop.cause).is_unreviewed)
    if needs.teardown and not advised.has("allow-teardown"):
        advised = advised.with_options(allow_teardown_of=unit)
    with_approval = approving(advised, unit, needs, shown_digest)
    plan_command = _plan_command(environment, advised)
    return _review_and_run(with_approval, plan_command, needs, is_shown=shown_digest is not None)


def allowing_command(environment: str, needs: NeededOptions | None, *, any_teardown_has_plan: bool) -> CommandLine:
    """Return the `request` to pass to `teardown_step` for a unit that waits for --allow-teardown.

    --allow-teardown starts all waiting teardowns. A step therefore advises it only if the step also has the user review
    the plans, or if no teardown has a plan. If `db` and `job` wait, and only `db` has a plan, the steps are:

        db    review the teardown with `nyl plan -e dev`, then run `nyl reconcile -e dev --allow-teardown`
        job   run `nyl reconcile -e dev --allow-teardown-of job`

    For `job`, this function returns a plain reconcile, and `teardown_step` adds --allow-teardown-of.
    """
    step_includes_review = needs is not None and needs.has_plan
    can_allow_all = step_includes_review or not any_teardown_has_plan
    return command("reconcile", environment, allow_teardown=can_allow_all)


def _plan_command(environment: str, advised: CommandLine) -> CommandLine:
    if advised.name == "teardown":
        return command(
            "plan",
            environment,
            teardown=True,
            unit=advised.values("unit"),
            all=advised.has("all"),
            source=advised.values("source"),
        )
    # If the unit is still in use (--allow-dependents), `nyl plan` plans its teardown only with the option --preview.
    return command("plan", environment, preview=advised.has("allow-dependents"))


def _step_if_not_approvable(environment: str, stop: Stop) -> str:
    if stop.awaits_edit:
        return (
            "if such a change should run the unit, add the file to `spec.files`; "
            "otherwise exclude it there with `!`, which runs nothing"
        )
    return newer_commit_step(environment) if stop.cause is Cause.NEWER_COMMIT else new_plan_fix(environment)


def newer_commit_step(environment: str) -> str:
    """Return the fix for work that is left to the run of a newer commit."""
    reconcile = command("reconcile", environment)
    on_terminal = Sentence("run `git pull`, then ", reconcile, " (in CI, run the newest commit's job)")
    return Sentence(Phrase(on_terminal, in_workflow="see the run of the newer commit, which takes over this work"))


def _review_and_run(advised: CommandLine, plan_command: CommandLine, needs: NeededOptions, *, is_shown: bool) -> str:
    """Advise reviewing the plan and then running `advised`. `is_shown` is whether the report shows the plan."""
    if is_shown:
        return Sentence("review the reported plan, then run ", advised)
    if needs.has_plan and (needs.approval or needs.teardown):
        subject = "the change and its digest" if needs.approval else "the teardown"
        return Sentence(f"review {subject} ", _with_plan(plan_command), ", then run ", advised)
    if needs.approval:
        return Sentence("review the unit, then run ", advised)
    return Sentence("run ", advised)


def _with_plan(plan_command: CommandLine) -> Sentence:
    """A terminal prints "with `nyl plan -e dev`". A workflow prints "in", and may refer to its summary instead."""
    return Sentence(Phrase("with ", in_workflow="in "), replace(plan_command, is_for_review=True))


def routine_advice(unit: UnitReport) -> str:
    """Suggest the unit setting `routineReplacements` if a replacement that loses no data stops it, or return ""."""
    is_stopped_by_plan = cause_traits(unit.cause).may_be_destruction
    types = suggested_routine_types(unit.resources or ())
    if not (is_stopped_by_plan and types and presumed_traits(unit.kind).has_terraform_plan):
        return ""
    return f"if every release replaces such resources, add `routineReplacements: [{', '.join(types)}]` to the unit"


def varying_plan_advice(stop: Stop) -> str:
    """Explain how to approve only the outline of a plan whose values differ in each run, or return ""."""
    if not stop.outline_digest:
        return ""
    advice = (
        f"if the whole plan is right but a value differs in each run, replace the digest with `{stop.outline_digest}`, "
        "which accepts its changes with any old and new values, and any plan of a Command "
        f"(see {VARYING_PLANS} in nyl's manual)"
    )
    if not stop.differing_attributes:
        return advice
    # The list may be incomplete: it compares only new values with the plan file, and the person may have approved an
    # earlier plan than that file's.
    return f"the differences include {enumerated(stop.differing_attributes)}, but there may be others; {advice}"


def approving(advised: CommandLine, unit: str, needs: NeededOptions, shown_digest: str | None = None) -> CommandLine:
    """Add a unit's approval to a command: `--approve db=DIGEST` if `db` has a plan, and otherwise `--approve db`.

    A report in GitHub Actions advises starting a workflow in place of the command, and reads the field `digests`. For
    an approval or a teardown, that field gets the plan's digest, or the digest of the inputs if there is no plan.
    """
    if not (needs.approval or needs.teardown):
        return advised
    if needs.has_plan:
        digest = shown_digest or DIGEST
        argument = f"{unit}={digest}"
    else:
        digest = needs.inputs_digest or DIGEST
        argument = unit
    if needs.approval:
        advised = advised.with_options(approve=argument)
    return replace(advised, digests=(f"{unit}={digest}",))


def also_approving(step: str, units: Iterable[str]) -> str:
    """Add `--approve UNIT` for more units to a step's approval, unless its command is limited to one unit."""
    approvals = tuple(("approve", unit) for unit in units)

    def extended(line: CommandLine) -> CommandLine:
        if not line.has("approve") or line.has("unit"):
            return line
        return replace(line, options=(*line.options, *approvals))

    return map_commands(step, extended)


def approval_argument(unit: UnitReport) -> str | None:
    """Return the value of --approve for a unit, unless it needs none or the report does not show its plan."""
    needs = unit.stop.lifted_by if unit.stop else None
    if needs is None or not needs.approval:
        return None
    if not needs.has_plan:
        return unit.unit
    return f"{unit.unit}={unit.shown_digest}" if unit.shown_digest else None


def is_preview_step(request: CommandLine | None) -> bool:
    """Return whether `request`, the command that a step would advise, deploys or removes a preview."""
    return request is not None and request.name in ("preview up", "preview down")
