"""Which version may go to which environment?

Start at `versions.py`. `stages.py` orders the environments, and `overtaking.py` decides what a hold stops.
"""
