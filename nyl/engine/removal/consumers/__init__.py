"""Find the units that still use a leaving unit, such as `prod/app` when a commit removes `db` from `dev`.

Start at `other_environments.py` for the consumers in nyl's states, and at `readers.py` for those in the source.
"""
