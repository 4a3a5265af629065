"""Have a unit's inputs changed?

Start at `execution_key.py`.
"""
