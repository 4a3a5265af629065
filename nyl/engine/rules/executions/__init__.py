"""Does a unit run?

Start at `decision.py`, which compares it with its receipt. `run_rules.py` applies the run's options and approvals.
"""
