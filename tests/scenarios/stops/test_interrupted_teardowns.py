"""After Ctrl-C and `nyl recover --retry`, the printed command finishes the teardown."""

import pytest

from tests.scenarios.stops.project import Project, disk_of
from tests.scenarios.stops.readers import Reader
from tests.support.worlds.declarations import from_unit


@pytest.mark.long
@pytest.mark.parametrize(
    ("typed", "destroyed"),
    [
        ("teardown -e dev --unit app", ["app"]),
        ("teardown -e dev --all", ["app", "db"]),
        ("reconcile -e dev --allow-teardown", ["app"]),
    ],
    ids=["declared", "all", "removed"],
)
def test_the_command_printed_after_a_retry_finishes_the_teardown(tmp_path, typed, destroyed):
    project = Project(tmp_path)
    project.disk().disk("app", from_unit("db", "zone")).environment().initialise().reconcile()
    if typed.startswith("reconcile"):
        project.drop("app").commit()
    project.fault("cancelled", "app").nyl(*typed.split(), exits=4)
    reader = Reader(project.fault("", "app"), "dev", requested=tuple(destroyed))
    advice = project.nyl("status", "-e", "dev", exits=None).stderr
    assert ("teardown -e dev --all" in advice) == typed.endswith("--all")

    reader.run("nyl recover -e dev --unit app --retry --reason checked")
    (printed,) = reader.commands()
    reader.run(printed)

    assert list(map(disk_of, project.destroyed())) == destroyed, reader.output
