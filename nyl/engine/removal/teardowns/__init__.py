"""Mark the units that leave an environment, decide on each, and run the teardowns that may start.

If a commit removes `db`, `marking.py` records its deletion in nyl's state, `coordinator.py` finds out whether the
deletion may proceed, and `agenda.py` hands the teardown to the scheduler. Start at `coordinator.py`.
"""
