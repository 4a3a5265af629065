"""What has a run done so far, and what does it store?

Start at `ledger.py`.
"""
