"""Call a unit's driver, and check its plan before it is applied.

Start at `executor.py`. `plan_checks.py` compares the plan with what the run may change.
"""
