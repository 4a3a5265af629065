"""What happens to the results of a dead run, and how does a stopped unit continue?

Start at `takeover.py`, and at `steps.py` for the commands to advise.
"""
