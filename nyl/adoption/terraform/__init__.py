"""Propose units and environments for the Terraform root modules that a project does not declare yet.

Start at `discover.py`. `modules.py` finds the root modules, and `layouts` infers the environments of each. `drafts.py`
names the units, `units.py` builds their specs, and `templates.py` writes their YAML. `review.py` reports what a person
must check before a unit is enabled.
"""
