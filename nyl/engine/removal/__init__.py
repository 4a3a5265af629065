"""Tear down, retain or release the units that the source commit no longer declares.

Start at `teardowns`, which marks those units and decides on each. It learns from `evidence` whether a removal was
intended, and from `consumers` who still uses a unit. `reports` tells the user what to do next.

These terms describe the units:

* A *persistent* unit's resources outlast its removal: it declares Retain, or is a tombstone with resources.
* A *pass-through* unit has neither a teardown nor Retain, as with an image build. A persistent unit that uses it also
  protects its producers.
* A *look-alike* is a new unit with nearly the same spec as a removed one. If it shares that unit's resources, it is
  recorded as its *successor*, which stops the teardown.
* A *twin* is a script that shares a claim with a removed one or appears to have the same teardown, such as its copy
  under a new name.
* A *spared* unit is not torn down, because the source commit lacks it without having removed it, as a hotfix does.
"""
