"""Find out who has seen the losses of data at which a reconcile has stopped, in a step without `require-review`.

Suppose that the first pass of `cli/shared/reviewed_runs.py` stops `database`, because its plan replaces a disk. A
person has seen that replacement if it is in one of these plans:

* The plan file, if an earlier job made it and a reviewer approved this job.
* The plan comment of a merged pull request. `engine/rules/plans/comment_approvals.py` decides which comments count.

The result is the changes that were seen, and not an approval by digest, which would also waive the unit's `approval`.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from nyl.action.inputs import ActionInputs, CommentObjection
from nyl.action.plan_file import has_earlier_plan
from nyl.cli.action.review_lookups import comment_approvals, objections_in, run_reviews
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.engine.model.results import UnitReport
from nyl.engine.prepare.environments.plan_files import read_shown_files
from nyl.engine.rules.plans.comment_approvals import Destruction
from nyl.engine.rules.plans.permissions import SeenPlan
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.github.reviews import is_reviewed
from nyl.report.markdown.shown_changes import replacement_targets


class LossReview:
    """Provides the lookup for one step's reconcile, and keeps the `objections` for the step's comment."""

    def __init__(self, inputs: ActionInputs, process: Surroundings) -> None:
        self._inputs = inputs
        self._process = process
        self.objections: tuple[CommentObjection, ...] = ()

    def seen_plans(self, environment: str, stopped: Sequence[UnitReport]) -> Mapping[str, Sequence[SeenPlan]]:
        """Return the plans that a person has seen of the `stopped` units. A failed lookup only warns."""
        if self._is_plan_file_reviewed(environment):
            write_out(f"A reviewer approved this run for {environment}.\n")
            return read_shown_files([Path(self._inputs.plan_file)]).consents[environment]
        losses = {row.unit: _destruction(row) for row in stopped}
        approvals = comment_approvals(self._inputs.token, environment, losses, self._process)
        self.objections += objections_in(approvals)
        return {unit: [approval.changes.consent] for unit, approval in approvals.items()}

    def _is_plan_file_reviewed(self, environment: str) -> bool:
        if not has_earlier_plan(self._inputs, self._process.environ):
            return False
        return is_reviewed(run_reviews(self._inputs.token, self._process) or (), environment)


def _destruction(row: UnitReport) -> Destruction:
    """Return the facts for finding a stopped unit's changes in a plan comment."""
    changes = ShownUnit.of(row)
    names = frozenset({row.unit, row.moved_from or row.unit})
    input_digests = frozenset(filter(None, (row.execution_key, row.own_inputs_digest)))
    new_value_digests = replacement_targets(changes.resources, row.resource_values)
    return Destruction(changes, names, input_digests, new_value_digests, row.kind)
