"""Convert existing Argo CD Applications to targets, groups and Releases.

Start at `discover.py`. `search.py` finds the Applications, and `conversion.py` converts them.
"""
