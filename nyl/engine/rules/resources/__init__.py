"""Which resources may exist, and which unit owns them?

Start at `attempts.py` for the first question, and at `claims.py` for the second.
"""
