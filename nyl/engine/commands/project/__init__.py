"""The commands that check or edit the project's declarations.

`validate.py` checks them, `edit.py` creates them, and `discover.py` proposes units for existing Terraform modules.
"""
