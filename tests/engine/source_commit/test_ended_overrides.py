"""A run that returns from a commit deployed with --source names the units that lose its changes."""

import pytest

from nyl.core.structs import replace
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.source_commit.hotfix_warnings import _describe_loss
from nyl.state.model.documents import InputFile, InputRecord
from tests.engine.builders import S, desired, unit
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table
from tests.engine.source_commit.jobs import OVERRIDE, Job, prepared


def going_back(checkout) -> list[str]:
    return [warning.message.partition("These units go back: ")[2] for warning in checkout.check_source()]


@table(
    "job, expected",
    {
        "a hotfix": (Job("v3", "hotfix", transition=OVERRIDE), ["db."]),
        "a hotfix that was cherry-picked": (Job("v3", "hotfix", transition=OVERRIDE, changes_unit=False), []),
        "an ordinary run": (Job("v3", "hotfix"), []),
    },
)
def test_the_end_of_an_override_is_reported(releases, tmp_path, job, expected):
    assert going_back(job.start(releases, tmp_path)) == expected


@table(
    "head, commit",
    {
        "the hotfix is merged": ("merged", "feature"),
        "the unit last ran from a merged commit": ("v3", "v1"),
        "the unit has no document": ("v3", None),
    },
)
def test_no_warning_unless_a_change_of_the_override_is_lost(releases, tmp_path, head, commit):
    checkout = Job(head, "hotfix", {"main": head}, transition=OVERRIDE).start(releases, tmp_path)
    documents = {"db": desired(source_commit=releases[commit])} if commit else {}
    checkout.state = replace(checkout.state, desired=documents)
    assert going_back(checkout) == []


@pytest.mark.parametrize(("applied", "expected"), [(1, ["db."]), (None, [])])
def test_only_an_override_can_replace_an_applied_promotion(releases, tmp_path, applied, expected):
    checkout = Job("v3", "hotfix", promotion_path="p").start(releases, tmp_path)
    checkout.source = Source(releases["v3"], promotion=promoted(releases["v3"]))
    stored = replace(checkout.state.environment_record, applied_promotion_sequence=applied)
    checkout.state = replace(checkout.state, environment_record=stored)
    assert going_back(checkout) == expected


RENAMED = unit("data", command=["./db.sh"], movedFrom="db")
EDITED_FILES = InputRecord((InputFile("db.sh", "digest"),))


@table(
    "declared, document, recorded, expected",
    {
        "only renamed": (RENAMED, desired(), ["db"], None),
        "renamed with another spec": (RENAMED, desired(spec={}), ["db"], "db (renamed to data)"),
        "renamed with other files": (RENAMED, desired(inputs=EDITED_FILES), ["db"], "db (renamed to data)"),
        "the new name belongs to another unit": (RENAMED, desired(), ["db", "data"], "db (leaves)"),
        "removed": (unit("web"), desired(), ["db"], "db (leaves)"),
    },
)
def test_a_rename_alone_loses_nothing(declared, document, recorded, expected):
    assert _describe_loss(prepared(Source(S), declared), document, recorded) == expected
