"""Warnings and fixes for a deletion that waits or leaves resources."""

from collections.abc import Callable, Mapping

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import AnyOutcome
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.run.conclusion import Conclusion
from nyl.state.model.snapshot import Landed
from nyl.units.outcomes import Removed, Waiting
from tests.engine.builders import PERMITS_NOTHING, Estate, desired, observed, output, receipt, unit

ALLOWED = TeardownPermissions(allow_teardown=True)
STEP = ["./a.sh", "remove"]


def left(estate: Estate) -> Estate:
    """Units that ran and that source no longer declares."""
    estate.run()
    return estate.declare()


def reported(ended: Conclusion, code: Code) -> Diagnostic:
    """The one diagnostic of a code."""
    (found,) = (each for each in ended.section(Landed(None, None), ()).diagnostics if each.code is code)
    return found


def used_by_a_tombstone() -> Conclusion:
    base = unit("base", teardown=STEP, outputs={"x": "string"})
    return left(Estate(base, unit("top", values={"x": output("x", "base")}, deletionPolicy="Retain"))).run(
        permissions=ALLOWED
    )


def behind_one_that_waits() -> Conclusion:
    estate = left(Estate(unit("base", teardown=STEP), unit("site", "base", teardown=STEP, dependsOn=["base"])))
    return estate.run({"site": Waiting("the workloads are there")}, permissions=ALLOWED)


def incomplete() -> Conclusion:
    return left(Estate(unit("a", teardown=STEP))).run({"a": Removed("a bucket")}, permissions=ALLOWED)


def released() -> Conclusion:
    return left(Estate(unit("a"))).run()


def changing_kind(**fields: object) -> Estate:
    """A Command whose name is recorded for a Probe with these fields."""
    spec = {"command": ["./a.sh"], **fields}
    document = desired("a", spec=spec, resolved_spec=spec)
    former = replace(document, unit=replace(document.unit, kind="Probe"))
    known = replace(observed("a", receipt()), unit=former.unit)
    return Estate(unit("a")).record(former, known)


def of_another_kind(
    step: list[str] | None = STEP, permissions: TeardownPermissions = PERMITS_NOTHING, outcome: AnyOutcome | None = None
) -> Conclusion:
    estate = changing_kind(teardown=step) if step else changing_kind()
    return estate.run({"a": outcome} if outcome else None, permissions=permissions)


def held_with_a_change() -> Conclusion:
    estate = Estate(unit("a"))
    estate.run()
    return estate.hold("a").declare(unit("a", command=["./other.sh"])).run()


CASES: Mapping[Code, tuple[Callable[[], Conclusion], tuple[str, ...]]] = {
    Code.TEARDOWN_HAS_DEPENDENTS: (
        used_by_a_tombstone,
        (
            "--allow-dependents --allow-teardown-of base`",
            "forget it first with `nyl state forget -e dev --unit top`",
            "then run `nyl reconcile -e dev --allow-teardown-of base`",
        ),
    ),
    Code.TEARDOWN_WAITING: (
        behind_one_that_waits,
        (
            "run `nyl reconcile -e dev` once the wait is over",
            "`nyl teardown -e dev --unit site --confirm-removed`",
        ),
    ),
    Code.TEARDOWN_INCOMPLETE: (incomplete, ("check for remaining resources",)),
    Code.UNIT_RELEASED: (released, ("delete the resources manually when they are no longer needed",)),
    Code.UNIT_KIND_CHANGE: (
        of_another_kind,
        (
            "pass --allow-teardown",
            "restore the old kind",
            "`deletionPolicy: Retain`",
            "`nyl state forget -e dev --unit a`",
        ),
    ),
    Code.UNIT_HELD: (held_with_a_change, ("lift the hold with `nyl resume -e dev --unit a`",)),
}


@pytest.mark.parametrize("code", CASES)
def test_each_code_names_the_ways_out_of_the_page(code: Code) -> None:
    happens, ways = CASES[code]
    fix = reported(happens(), code).fix
    assert [way for way in ways if way not in fix] == []


def test_a_release_reports_that_the_resources_remain() -> None:
    assert reported(released(), Code.UNIT_RELEASED).message == (
        "unit a of dev was removed without a teardown, so its resources were kept"
    )


@pytest.mark.parametrize(("step", "permissions"), [(None, PERMITS_NOTHING), (STEP, ALLOWED)])
def test_a_change_of_kind_is_warned_of_by_the_run_that_ends_the_old_incarnation(
    step: list[str] | None, permissions: TeardownPermissions
) -> None:
    assert reported(of_another_kind(step, permissions), Code.UNIT_KIND_CHANGE).message == (
        "unit a of dev changed its kind; the previous Probe was removed from the state, and the next run creates the "
        "Command"
    )


def test_a_retained_unit_that_changes_its_kind_needs_only_another_reconcile() -> None:
    estate = changing_kind(teardown=STEP, deletionPolicy="Retain")
    first = reported(estate.run(), Code.UNIT_KIND_CHANGE)
    assert "the previous Probe is retained with its resources" in first.message
    assert first.fix == "run `nyl reconcile -e dev` again"
    assert reported(estate.run(), Code.UNIT_RELEASED).fix.startswith("none is needed if the new Command unit manages")


def test_a_change_of_kind_whose_teardown_began_names_no_way_back() -> None:
    fix = reported(of_another_kind(permissions=ALLOWED, outcome=Waiting("published")), Code.UNIT_KIND_CHANGE).fix
    assert fix == "finish its teardown; run `nyl status -e dev` for details"
