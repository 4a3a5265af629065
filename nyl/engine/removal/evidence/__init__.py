"""Search the source and its history for a reason to keep a leaving unit's resources.

A commit that lacks `db` may have renamed it, encrypted its file, or branched off before it was added. Start at
`removal_checks.py`, which checks that the removal was intended. `twins.py` finds a renamed or copied script.
"""
