"""How does an environment return to an earlier version, and what keeps it there?

Start at `choice.py`. `pauses.py`, `hotfixes.py` and `freezes.py` stop later deployments.
"""
