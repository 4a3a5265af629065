"""`nyl teardown`, which destroys units on request.

Start at `teardown.py`. `conclusion.py` builds its commit and its report.
"""
