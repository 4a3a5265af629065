"""Shrunk sequences that once broke an invariant. To add one, paste the `Sequence` that `scripts/soak` printed."""

from unittest.mock import patch

import pytest

from tests.scenarios.convergence.failures import replay
from tests.scenarios.convergence.simulation import Simulator
from tests.scenarios.convergence.steps import (
    Apply,
    Attest,
    Deploy,
    Merge,
    Open,
    Plan,
    Promote,
    PromoteNewest,
    Push,
    Revert,
    Revisit,
    Sequence,
)
from tests.scenarios.convergence.system import check_prediction

EXAMPLES = {
    # Is this commit still wanted?
    "late job of a reverted removal": Sequence(reviewer=True, steps=[Push("remove account"), Revert(), Deploy(back=1)]),
    "late job of a reverted replacement": Sequence(tofu=True, steps=[Push("upgrade db"), Revert(), Deploy(back=1)]),
    "revert that starts no job while an older one waits": Sequence(
        reviewer=True, steps=[Push("edit image"), Plan(), Revert(), Plan(), Apply()]
    ),
    # Did someone ask for this teardown?
    "retained and disabled at once": Sequence(reviewer=True, steps=[Push("retain account, disable account")]),
    "retained, disabled and renamed at once": Sequence(
        reviewer=True, steps=[Push("rename bucket, disable bucket, retain bucket")]
    ),
    "retained in a commit that the promotion skips": Sequence(
        reviewer=True, steps=[Push("retain bucket"), Deploy(), Push("remove bucket"), Deploy(), Promote()]
    ),
    "encrypted declaration": Sequence(reviewer=True, steps=[Push("encrypt bucket"), Deploy()]),
    "reverted rename": Sequence(reviewer=True, steps=[Push("rename account"), Deploy(), Revert()]),
    "encrypted after a reverted rename": Sequence(
        reviewer=True, steps=[Push("rename account"), Deploy(), Revert(), Push("encrypt account"), Deploy()]
    ),
    "retained and removed after a reverted rename": Sequence(
        reviewer=True,
        steps=[Push("rename account"), Deploy(), Revert(), Push("retain account"), Push("remove account")],
    ),
    "skipped rename": Sequence(reviewer=True, steps=[Push("rename bucket"), Push("rename bucket")]),
    "restored after the teardown met a lock": Sequence(
        tofu=True, reviewer=True, steps=[Push("remove db"), Deploy(fault="lock db"), Push("add db")]
    ),
    "renamed after a killed teardown": Sequence(
        reviewer=True, steps=[Push("remove bucket"), Deploy(fault="kill-after bucket"), Revert(), Push("rename bucket")]
    ),
    # What exists after a change that did not finish?
    "reverted after a killed execution": Sequence(
        reviewer=True, steps=[Push("edit account"), Deploy(fault="kill-after account"), Revert()]
    ),
    "reverted Command that never succeeded": Sequence(
        reviewer=True, steps=[Push("add cache"), Deploy(fault="kill-after cache"), Revert()]
    ),
    # Is the change within what was reviewed?
    "new image for an OpenTofu unit": Sequence(tofu=True, reviewer=True, steps=[Push("edit image")]),
    "teardown that no comment showed": Sequence(steps=[Push("remove bucket")]),
    "teardown that only an unrelated pull request showed": Sequence(
        steps=[Push("remove bucket"), Open("edit image"), Merge()]
    ),
    "replacement that no comment showed": Sequence(tofu=True, steps=[Push("upgrade db")]),
    "unseen teardown approved after a killed job": Sequence(
        tofu=True, steps=[Push("remove db"), Deploy(fault="kill-before db")]
    ),
    "job killed while it plans an unseen teardown": Sequence(
        tofu=True, steps=[Push("remove db"), Deploy(fault="kill-after db"), Revert(), Deploy()]
    ),
    # May this version be promoted?
    "failure followed by another change": Sequence(
        steps=[Push("edit bucket"), Deploy(), Attest(), Push("edit image"), Deploy(), PromoteNewest()]
    ),
    "failure between a promotion and its deployment": Sequence(
        steps=[Push("edit bucket"), Deploy(), Promote(), Attest(), Deploy("prod")]
    ),
    "promoted again after a rollback": Sequence(
        steps=[Push("edit bucket"), Deploy(), Promote(), Promote(back=1), Promote(), Promote(override=True)]
    ),
    "old commit deployed to the source": Sequence(
        steps=[Push("edit bucket"), Deploy(), Promote(), Revisit(), PromoteNewest()]
    ),
    # Does a policy forbid this change?
    "forbidden value that is corrected": Sequence(
        tofu=True, steps=[Push("add values, edit db"), Deploy(), Push("edit db")]
    ),
    "policy, label and name that are newer than the promoted commit": Sequence(
        tofu=True,
        steps=[
            Push("edit db, relabel db"),
            Deploy(),
            Promote(),
            Push("rename db, relabel db, add values, narrow values"),
            Deploy("prod"),
        ],
    ),
    "policy added after a killed teardown and a failed plan": Sequence(
        tofu=True,
        reviewer=True,
        steps=[Push("remove db"), Deploy(fault="kill-before db"), Apply(fault="corrupt db"), Push("add deletions")],
    ),
}


@pytest.mark.parametrize("name", EXAMPLES)
@pytest.mark.long
def test_a_sequence_keeps_every_invariant(simulator: Simulator, name: str) -> None:
    with patch("tests.scenarios.convergence.simulation.check_prediction", wraps=check_prediction) as check:
        failure = replay(simulator, EXAMPLES[name])
    assert failure is None, str(failure)
    assert check.called, "no run was compared with its plan"
