"""Tear down, retain or release the units that the source commit no longer declares."""
