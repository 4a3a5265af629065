"""Validate units, find their input files, and check those out.

Start at `units.py`. `inputs.py` hashes the files, and `checkouts.py` provides them to a driver.
"""
