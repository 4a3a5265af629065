"""`nyl verify`, which checks deployed units for drift.

Start at `verify.py`.
"""
