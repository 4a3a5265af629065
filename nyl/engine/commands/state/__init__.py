"""The `nyl state` commands, which show, create, move and delete an environment's state.

`state.py` only reads a state, and is the place to start.
"""
