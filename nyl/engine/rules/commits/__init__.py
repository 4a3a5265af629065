"""Is a run's commit still wanted, now that its branch has moved on?

Start at `ancestry.py`.
"""
