"""Measure nyl against minimal scripts and other tools."""
