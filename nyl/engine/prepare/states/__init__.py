"""Open each environment's state, and check that it belongs to this project.

Start at `states.py`.
"""
