"""Orchestration: plan, run and record the units of an environment.

Start at `Run.report` in `run/run.py`. ARCHITECTURE.md lists the subpackages. They add these terms to the glossary:

* A *script* is a unit of kind Command.
* A *forward-only* unit has `forwardOnly: true`, as a migration does. A rollback or a hotfix skips it instead of running
  an older version.
* A *derived* dependency is one that a driver reads from a unit's files, and that `prepare/derived` adds. It is
  *inferred* if the unit only reads a resource, such as a remote state. It then stays out of the execution key.
* A *followed* producer is one whose resource a unit reads. Its changes can run the unit again without changing the
  execution key.
"""
