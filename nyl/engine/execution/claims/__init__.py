"""Keep two units from owning the same resource.

Start at `guard.py`.
"""
