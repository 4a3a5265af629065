"""Tear down, retain or release the units that the source commit no longer declares.

Suppose that a commit *removes* `db`, by deleting or disabling its declaration. `db` is then *leaving* its environment.
Its *deletion* ends in one of three ways: a teardown destroys its resources, a tombstone retains them, or nyl releases
the unit.

    evidence    Did the commit's author mean to remove `db`, or was it renamed, hidden or not yet added?
    consumers   Does another unit still use `db`?
    teardowns   Decides on the deletion from those answers, and runs the teardown. Start here.
    reports     Tells the user what happened to `db`, and what to do next.
"""
