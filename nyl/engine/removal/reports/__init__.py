"""Tell the user what happened to each leaving unit, and what to do next.

Start at `teardown_reports.py` for the rows, and at `teardown_warnings.py` for the warnings.
"""
