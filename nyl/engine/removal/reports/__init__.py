"""Tell the user what happened to each leaving unit, and what to do next.

If a commit removes `db` and the run lacks --allow-teardown, the report has a row for `db` and a warning about the wait.
Start at `teardown_reports.py` for the rows, and at `teardown_warnings.py` for the warnings.
"""
