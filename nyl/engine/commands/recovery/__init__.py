"""The commands with which an operator intervenes: recover, hold, freeze, break a lease, or run a unit's tool.

Start at `recover.py`, which imports dead runs with `run_import.py`.
"""
