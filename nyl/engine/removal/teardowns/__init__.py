"""Mark the leaving units, decide on each, and run the teardowns that may start.

Start at `teardowns.py`. `decisions.py` lists the reasons for which a teardown waits, and `agenda.py` hands the others
to the scheduler.
"""
