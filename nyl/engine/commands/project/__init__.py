"""The commands that check or edit the project's declarations.

`validate.py` checks them, and `edit.py` creates them.
"""
