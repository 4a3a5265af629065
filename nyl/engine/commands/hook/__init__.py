"""The pre-push hook, which checks the commits that are about to be pushed.

Start at `pre_push.py`.
"""
