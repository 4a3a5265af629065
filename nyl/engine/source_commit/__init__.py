"""Compare a run's source commit with the deployed commits and the tip of its branch.

Suppose that `v2` is deployed, and a run has another commit. Start at `source_checks.py`, which every reconcile and plan
calls before it resolves a unit.

    The run has                         Read
    `v1`, because its job is late       `rollback_check.py` and `outdated_spec_source.py`, which stop it
    `v3`, but the branch is at `v4`     `branch_tips.py`, which finds `v4`
    `v1` or a hotfix, with --source     `forks.py`, which finds what that commit changes
    `v3`, which lacks the hotfix `v2`   `hotfixes.py`, which finds the edits that would be lost

These modules need no resolved units. The two checks that do are `run/newer_tip.py` and `run/earlier_stages.py`.
"""
