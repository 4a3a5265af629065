"""Predict a run without changing anything. Start at `planner.py`; the decisions themselves are those of the run."""
