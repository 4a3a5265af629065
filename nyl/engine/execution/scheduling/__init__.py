"""Start the ready units, and record their starts and results.

Start at `scheduler.py`, which takes its work from the agendas that `agenda.py` describes.
"""
