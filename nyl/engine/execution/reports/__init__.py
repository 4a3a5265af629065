"""Build each unit's row and warnings for a run or a status.

Start at `run_rows.py` for a run, and at `status_rows.py` for a status.
"""
