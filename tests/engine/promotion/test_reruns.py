"""A rollback lists the scripts that it runs again, and those that first need `nyl recover`."""

from types import SimpleNamespace
from typing import Any

from nyl.core.structs import replace
from nyl.engine.promotion.rollback_check import _rerun_warnings
from nyl.state.model.documents import InputFile, InputRecord, Work
from tests.engine.builders import Estate, S, failed, output, uncertain, unit
from tests.engine.rules.tables import table

OLD = {"values": {"version": 1}}


def listed(*units, condition=None, files=(), kept=(), held=(), unknown=(), is_script=True):
    """`db` and its consumer `web` are deployed, and a rollback declares `units`. Return the scripts and the fix."""
    estate = Estate(db(), web())
    estate.run()
    if condition:
        estate.record(replace(estate.state.observed["db"], condition=condition))
    for name in held:
        estate.hold(name)
    resolutions = estate.declare(*units).resolutions()
    resolutions |= {name: replace(resolutions[name], kept_commit=S) for name in kept}
    resolutions |= {name: replace(resolutions[name], key=None) for name in unknown}
    inputs = {name: SimpleNamespace(record=InputRecord(files)) for name in estate.units}
    checked = estate.units
    if not is_script:
        checked = {
            name: replace(each, rendered=replace(each.rendered, kind="OpenTofu")) for name, each in checked.items()
        }
    prepared = SimpleNamespace(order=estate.order, units=checked, inputs=inputs)
    survey: Any = SimpleNamespace(prepared=prepared, resolutions=resolutions, ledger=estate.ledger())
    warnings = _rerun_warnings("dev", survey)
    return "".join(each.message.partition(": ")[2] + " Recover." * ("nyl recover" in each.fix) for each in warnings)


def db(**spec):
    return unit("db", outputs={"host": "string"}, **spec)


def web():
    return unit("web", values={"host": output("host", "db")})


@table(
    "units, facts, expected",
    {
        "unchanged": ([db(), web()], {}, ""),
        "changed": ([db(**OLD)], {}, "db."),
        "changed, with an approval": ([db(**OLD, approval="manual")], {}, "db."),
        "not a script": ([db(**OLD)], {"is_script": False}, ""),
        "never deployed": ([unit("new")], {}, ""),
        "forward-only": ([db(**OLD)], {"kept": ["db"]}, ""),
        "a consumer": ([db(**OLD), web()], {}, "db, web (if its inputs change)."),
        "a consumer with other files": ([db(**OLD), web()], {"files": (InputFile("a", ""),)}, "db, web."),
        "failed": ([db(**OLD)], {"condition": failed()}, "db. Recover."),
        "failed and forward-only": ([db(**OLD), unit("web")], {"condition": failed(), "kept": ["db"]}, "web."),
        "failed and held": ([db(**OLD), unit("web")], {"condition": failed(), "held": ["db"]}, "web."),
        "its key needs a fingerprint": ([db(**OLD)], {"unknown": ["db"]}, "db (if its inputs change)."),
        "held, and its key needs a fingerprint": ([db(**OLD)], {"held": ["db"], "unknown": ["db"]}, ""),
        "failed for now": ([db(**OLD)], {"condition": failed(retryable=True)}, "db."),
        "failed and idempotent": ([db(**OLD, idempotent=True)], {"condition": failed()}, "db. Recover."),
        "a failed teardown": (
            [db(**OLD), unit("web")],
            {"condition": replace(failed(), work=Work.TEARDOWN)},
            "web.",
        ),
        "uncertain": ([db(**OLD)], {"condition": uncertain()}, "db. Recover."),
        "uncertain and idempotent": ([db(**OLD, idempotent=True)], {"condition": uncertain()}, "db."),
        "uncertain with local work": (
            [db(**OLD, idempotent=True)],
            {"condition": replace(uncertain(), needs_operator=True)},
            "db. Recover.",
        ),
    },
)
def test_a_rollback_lists_the_scripts_that_run_again(units, facts, expected):
    assert listed(*units, **facts) == expected
