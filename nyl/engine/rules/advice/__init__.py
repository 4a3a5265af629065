"""What should the user do next?

Start at `next_steps.py`.
"""
