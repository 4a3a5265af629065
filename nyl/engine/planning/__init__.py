"""Predict a run without changing anything. Start at `planner.py`; the decisions themselves are those of the run.

A plan's report has a *section* per environment, with a *row* per unit.

* A *dry run* makes the decisions of a reconcile or a teardown on a ledger that is never written.
* A *forecast* is the expected result of a unit that waits for a producer, derived from that producer's plan.
  `nyl plan --preview` makes one for every such unit.
* A *proposal* is a commit that is planned for review, such as a pull request's merge with its *base* branch.

To see how a pull request is compared with its base, start at `pull_request_plans.py`.
"""
