"""Render and validate the environments that a command selects.

Start at `invocation.py`, which selects them, and `environment.py`, which prepares one for a run.
"""
