"""Schedule units, check their claims and approvals, and call their drivers.

Start at `scheduling/scheduler.py`, which takes work from an agenda and runs it in slots:

* An *agenda* lists the work that may start. Executions, inspections and teardowns each have one.
* A *slot* is a directory in which a driver gets its checkout. One unit uses it at a time.
"""
