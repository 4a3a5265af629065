"""A hold stops only a change that could overtake it."""

from datetime import timedelta

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.rules.promotions.overtaking import UnitUse, holds_to_add, overtaken_in, runs_held_version
from nyl.report.documents import report_document
from nyl.state.model.documents import Repair
from nyl.state.model.snapshot import Landed
from tests.engine.builders import NOW, VANISHES, Estate, unit

HOLDS, DEPLOYS, TAKES_VALUE, NONE = UnitUse
CHANGED = unit("mailer", command=["./new.sh"])


@pytest.mark.parametrize(
    ("uses", "expected"),
    [
        ({}, []),
        ({"eu": HOLDS, "us": TAKES_VALUE}, []),
        ({"eu": HOLDS, "us": DEPLOYS}, ["us"]),
        ({"eu": HOLDS, "dns": NONE}, []),
        ({"eu": DEPLOYS, "dns": NONE}, ["eu"]),
        ({"eu": NONE, "us": NONE}, ["eu", "us"]),
    ],
)
def test_a_later_environment_must_hold_the_unit_or_only_take_its_value(uses, expected):
    assert list(overtaken_in(uses, later=uses)) == expected


def test_an_environment_that_is_not_later_only_shows_that_the_name_is_known():
    assert not overtaken_in({"eu": DEPLOYS, "dns": NONE}, later=["dns"])


def test_no_hold_is_suggested_where_the_unit_is_unknown():
    assert [hold.environment for hold in holds_to_add({"mailer": {"prod": DEPLOYS}})] == ["prod"]
    assert not holds_to_add({"mailer": {"prod": DEPLOYS}, "mailer-staging": {"prod": NONE}})


def held_mailer():
    estate = Estate(unit("mailer"), unit("portal"))
    estate.run()
    estate.hold("mailer")
    return estate


def hold_fields(estate, *outcomes):
    section = estate.run(*outcomes).section(Landed(None, None), ())
    [document] = report_document(Report(ReportKind.RECONCILE, (section,)))["environments"].values()
    return document.get("onlyHoldsWait"), document.get("heldChanges")


def test_the_report_names_the_held_units_and_their_changes():
    estate = held_mailer()
    assert hold_fields(estate) == (["mailer"], None)
    assert hold_fields(estate.declare(CHANGED, unit("portal"))) == (["mailer"], ["mailer"])
    assert hold_fields(estate.declare(unit("portal"))) == (["mailer"], ["mailer"])


def test_another_units_problem_is_not_excused():
    estate = held_mailer().declare(unit("mailer"), unit("portal", command=["./new.sh"]))
    assert hold_fields(estate, {"portal": VANISHES}) == (None, None)


def test_a_failure_is_pending_even_after_its_change_is_reverted():
    estate = Estate(unit("mailer"))
    estate.run()
    estate.declare(CHANGED).run({"mailer": VANISHES})
    estate.hold("mailer")
    assert hold_fields(estate.declare(unit("mailer"))) == (["mailer"], ["mailer"])


def test_a_repaired_unit_does_not_run_its_held_version():
    state = held_mailer().state
    document, observed = state.desired["mailer"], state.observed["mailer"]
    assert runs_held_version(document, observed)
    assert not runs_held_version(document, replace(observed, repair=Repair("ci", NOW, ("state", "rm"))))


def test_a_rollback_is_unfinished_until_the_unit_runs_unless_it_is_forward_only():
    state = held_mailer().state
    document, observed = state.desired["mailer"], state.observed["mailer"]
    later = observed.receipt.finished_at + timedelta(minutes=1)
    document = replace(document, hold=replace(document.hold, restores="a" * 40, at=later))
    assert not runs_held_version(document, observed)
    assert runs_held_version(replace(document, spec={"forwardOnly": True}), observed)
    assert runs_held_version(document, replace(observed, receipt=replace(observed.receipt, finished_at=later)))
