"""Which version does each unit run, and where does it differ?

These rules serve `nyl get versions` and the status page. Some of them guess, so nothing that deploys may use them.
Start at `rows.py`.
"""
