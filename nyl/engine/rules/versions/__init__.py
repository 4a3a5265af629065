"""Which version does each unit run, and where does it differ?

These rules serve `nyl get versions` and the status page. Some of them guess, so they must not decide what runs.

Start at `rows.py`.
"""
