"""Decide what happens to a unit that a commit removes, without reading Git or running a driver.

If a commit removes `db`, `lifecycle.py` marks it as being deleted, and `teardown.py` decides whether its teardown may
start. Start at `lifecycle.py`.
"""
