"""Read the declarations of earlier commits, and the units that were deployed from them.

Start at `recorded_units.py`, which loads a unit as nyl's state records it.
"""
