"""`nyl reconcile` and `nyl rollback`.

Start at `reconcile.py`, which goes through the environments. `reconcile_run.py` runs one of them. A rollback chooses a
commit in `rollback.py`, and then reconciles it.
"""
