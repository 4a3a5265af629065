"""What happens to a removed unit?

Start at `lifecycle.py`, which marks it. `teardown.py` decides whether its teardown may start.
"""
