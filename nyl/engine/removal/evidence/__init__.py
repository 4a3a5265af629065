"""Search the source and its history for a reason to keep a leaving unit's resources.

Start at `removal_checks.py`, which checks that the removal was intended. `twins.py` finds a renamed or copied script.
"""
