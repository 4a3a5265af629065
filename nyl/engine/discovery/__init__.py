"""Warn about Terraform root modules that no unit deploys.

`missing_units.py` finds them in the whole project, and `unplanned_roots.py` among a pull request's changes.
"""
