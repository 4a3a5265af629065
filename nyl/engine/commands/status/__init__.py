"""`nyl status` and `nyl get`, which only read.

Start at `status.py`. `fixes.py` finds the commands that it advises.
"""
