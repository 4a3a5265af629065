"""Find the units that use a leaving unit.

Start at `other_environments.py` for the consumers in nyl's states, and at `readers.py` for those in the source.
"""
