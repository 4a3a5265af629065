"""Record a release's smaller projects, each in a subdirectory of its fixture. Without names, record all of them.

    .venv/bin/python -m tests.compatibility.record_projects 0.13.0 RELEASE_VENV [PROJECT]...

Give a new scenario its own project: a test restores it faster than the large project of record.py.
"""

import sys
from collections.abc import Iterable
from pathlib import Path

from tests.compatibility import (
    record_builds,
    record_chart_digests,
    record_earlier_tags,
    record_freeze,
    record_generator,
    record_held_change,
    record_hotfix_units,
    record_interrupted_teardown,
    record_masked_addresses,
    record_nested_roots,
    record_outlines,
    record_partial_override,
    record_paused,
    record_pending,
    record_pipelines,
    record_plan_only,
    record_rejected_state,
    record_release_records,
    record_remote_state,
    record_rollbacks,
    record_rollout,
    record_rotation,
    record_sensitive_reads,
    record_source_comments,
    record_summaries,
    record_terraform_inputs,
    record_terragrunt_adoption,
    record_tree_preview,
    record_unit_rollback,
    record_unlisted_reads,
    record_updates,
)
from tests.compatibility.recording import recording
from tests.compatibility.snapshot import FIXTURE, save

PROJECTS = {
    "builds": record_builds.record,
    "chart-digests": record_chart_digests.record,
    "earlier-tags": record_earlier_tags.record,
    "freeze": record_freeze.record,
    "generator": record_generator.record,
    "held-change": record_held_change.record,
    "hotfix-units": record_hotfix_units.record,
    "interrupted-teardown": record_interrupted_teardown.record,
    "masked-addresses": record_masked_addresses.record,
    "nested-roots": record_nested_roots.record,
    "outlines": record_outlines.record,
    "partial-override": record_partial_override.record,
    "paused": record_paused.record,
    "pending": record_pending.record,
    "pipelines": record_pipelines.record,
    "plan-only": record_plan_only.record,
    "rejected-state": record_rejected_state.record,
    "release-records": record_release_records.record,
    "remote-state": record_remote_state.record,
    "rollbacks": record_rollbacks.record,
    "rollout": record_rollout.record,
    "rotation": record_rotation.record,
    "sensitive-reads": record_sensitive_reads.record,
    "source-comments": record_source_comments.record,
    "summaries": record_summaries.record,
    "terraform-inputs": record_terraform_inputs.record,
    "terragrunt": record_terragrunt_adoption.record,
    "tree-preview": record_tree_preview.record,
    "unit-rollback": record_unit_rollback.record,
    "unlisted-reads": record_unlisted_reads.record,
    "updates": record_updates.record,
}


def main(release: str, venv: Path, names: Iterable[str]) -> None:
    for name in names:
        (FIXTURE / release / name).mkdir(parents=True, exist_ok=True)
        with recording(release, venv) as world:
            PROJECTS[name](world, release)
            save(world, f"{release}/{name}")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve(), sys.argv[3:] or PROJECTS)
