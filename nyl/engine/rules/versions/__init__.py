"""Which version does each unit run, and where does it differ?

These rules serve `nyl get versions` and the status page. Some of them guess, so they must not decide what runs. A
unit's rollback uses them only to recognize a commit that a person has copied from the table.

Start at `rows.py`.
"""
