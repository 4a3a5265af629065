"""The units of a pipeline, the changes that its team merges, and what the team does next.

    shared          net
                     ^
    dev, prod        db <- app, migrate -> build        cdn
                            ^
                          smoke

`prod` runs the commits that have passed `smoke` in `dev`. Each version of `build` creates another image. Neither it nor
the forward-only `migrate` has a teardown.
"""

from dataclasses import replace

from tests.scenarios.histories.changes import Source, Unit, add, edit, mistake, remove, routine, substitute

BASE: Source = {
    "net": Unit("net", "net", environment="shared"),
    "build": Unit("image1", "build", permanent=True),
    "db": Unit("db", "db", ("net",)),
    "migrate": Unit("schema", "migrate", ("db", "build"), permanent=True, forward_only=True),
    "app": Unit("app", "app", ("db", "build")),
    "smoke": Unit("", "", ("app",), attests=True),
    "cdn": Unit("cdn", "cdn"),
}


def rebuild(source: Source, image: str) -> Source:
    """Change the application's code."""
    return edit(source, "build", resource=image)


def shared_environment(source: Source) -> str:
    return next(unit.environment for unit in source.values() if unit.environment != "dev")


def as_seen_in(environment: str, source: Source) -> Source:
    """The units with the names that their resources have in `dev` or `prod`."""
    return {name: _in_environment(environment, unit) for name, unit in source.items()}


def _in_environment(environment: str, unit: Unit) -> Unit:
    if unit.environment != "dev":
        return unit
    return replace(unit, resource=unit.resource and f"{environment}-{unit.resource}")


def _rename(source: Source, old: str, new: str) -> Source:
    return substitute(source, old, new, source[old], moved_from=old)


_MIGRATED = edit(rebuild(BASE, "image2"), "migrate", version=2)
_CACHED = edit(add(BASE, "cache", uses=("net",)), "app", uses=("db", "build", "cache"))
_TWO_CDNS = add(BASE, "cdn-next", BASE["cdn"], resource="cdn2")
_RENAMED_CDN = _rename(BASE, "cdn", "old-cdn")
_RENAMED_NET = _rename(BASE, "net", "lan")
_SITE = Unit("site", "site", permanent=True)

CHANGES = {
    "edit-below-test": routine("db", edit(BASE, "db", version=2)),
    "add-producer": routine("cache app", _CACHED),
    "add-and-retain": routine("app", _CACHED, edit(edit(_CACHED, "cache", retain=True), "app", version=2)),
    "retain-and-remove": routine("app", edit(BASE, "cdn", retain=True), rebuild(remove(BASE, "cdn"), "image2")),
    "switch-producer": routine("db2 migrate app db", substitute(BASE, "db", "db2", uses=("net",))),
    "add-one-off": routine("charge", add(BASE, "charge", uses=("db",), permanent=True, one_off=True)),
    "replace-script": routine("release", add(BASE, "deploy", _SITE), add(BASE, "release", _SITE, version=2), kept=1),
    "migrate": routine("migrate app", _MIGRATED),
    "rename-migration": routine("schema", _rename(_MIGRATED, "migrate", "schema")),
    "switch-shared": routine("db", substitute(BASE, "net", "net2", uses=(), environment="shared")),
    "rename-shared": routine("app", _RENAMED_NET, rebuild(edit(_RENAMED_NET, "lan", moved_from=""), "image2")),
    "rename-shared-environment": routine("app", rebuild(edit(BASE, "net", environment="common"), "image2")),
    # In both, a unit that remains takes the resource of one that leaves, the second time in a rollback or revert.
    "take-over": mistake("cdn", _TWO_CDNS, edit(BASE, "cdn", resource="cdn2")),
    "reuse-name": mistake("cdn", _RENAMED_CDN, edit(add(BASE, "old-cdn", BASE["cdn"]), "cdn", resource="cdn2")),
}
"""`prod` receives every commit but the last. That one is deployed to `shared` and `dev`, and the follow-up begins."""

COMMANDS_ONLY = ("take-over", "reuse-name")
"""Changes that point a unit at another resource. An OpenTofu unit cannot switch to another state."""

FOLLOW_UPS = (
    "ship+reconcile",
    "ship+revert",
    "ship+rollback+fix",
    "ship+rollback+hotfix+revert",
    "ship+hotfix+fix",
    "ship+hotfix+revert",
    "ship+pruning-hotfix+rollback+fix",
    "rollback+fix",
    "reconcile+hotfix+fix",
)
"""The team's next steps. Without `ship`, `prod` lags behind `shared` and `dev`.

    ship            Promote the change and deploy it. A fault hits this run.
    reconcile       Reconcile `prod` again.
    rollback        Promote the release before the change, or the one before that if `prod` still runs it.
    hotfix          Change the application on a branch from the last good release, and deploy it with `--source`.
    pruning-hotfix  The same, with `--allow-teardown`.
    fix             Change the application on the main branch, and ship that.
    revert          Like `fix`, but also undo the change.
"""

FAULTS = ("none", "before", "after", "killed")
