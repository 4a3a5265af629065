"""Is a unit's plan acceptable?

Start at `limits.py`, which lists what can limit a run. `stops.py` checks a plan against those limits.
"""
