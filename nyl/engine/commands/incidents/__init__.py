"""Read what was deployed, for `nyl history`, a rollback, and the advice after a failure.

Start at `deployment_history.py`.
"""
