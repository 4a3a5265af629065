"""Compare the SOPS file with the secrets with which the units last ran.

Start at `rotations.py`.
"""
