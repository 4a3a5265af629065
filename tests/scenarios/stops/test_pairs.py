"""A unit's rollback, a pause, a hotfix, a freeze and a rotation work together. `pairs.py` has the project."""

import pytest

from tests.scenarios.stops import pairs
from tests.scenarios.stops.pairs import FROZEN, HELD, PAUSED, RECONCILE, UNITS, follow, live, printed, run, status
from tests.support.worlds import passwords

pytestmark = pytest.mark.long
OLD, NEW = "old-password", "new-password"


def unit(world):
    return follow(world, "nyl rollback -e prod --unit mailer --yes")


def pause(world):
    return follow(world, "nyl rollback -e prod --yes")


def pause_at_release_2(world):
    return follow(world, "nyl rollback -e prod --revision release-2 --yes")


def hotfix(world):
    deployed = world.stored("desired/environment.yaml", "desired", "prod")["sourceCommit"]
    world.git("checkout", "-b", "hotfix", deployed)
    pairs.declare(world, search="hotfix").commit(branch="hotfix")
    world.git("checkout", "main")
    return follow(world, f"{RECONCILE} --source hotfix")


def urgent_change(world):
    return follow(world, f"{RECONCILE} --unit db")


def resume(world):
    return follow(world, "nyl resume -e prod --unit mailer --end-rollback")


def manual_rotations(world):
    passwords.manual(world).commit()


def freeze(world):
    return follow(world, "nyl freeze -e prod --reason Audit")


def merged_rotation(world):
    passwords.rotate(world)


def rotation(world):
    merged_rotation(world)
    return follow(world, RECONCILE, is_rotation=True)


# The requests, the versions of db, mailer, portal and search, their password, and the remaining stops in the
# order in which the test ends them.
FOLLOWING_MAIN = [
    ((unit, pause), "v1 v1 v1 v1", OLD, [HELD, PAUSED]),
    ((pause, unit), "v1 v1 v1 v1", OLD, [PAUSED, HELD]),
    ((unit, hotfix), "v1 v1 bug hotfix", OLD, [HELD]),
    ((hotfix, unit), "v1 v1 bug hotfix", OLD, [HELD]),
    ((unit, freeze), "v1 v1 bug v1", OLD, [HELD, FROZEN]),
    ((freeze, unit), "v1 v1 bug v1", OLD, [FROZEN, HELD]),
    ((unit, rotation), "unreleased v1 bug v1", NEW, [HELD]),
    ((rotation, unit), "unreleased v1 bug v1", NEW, [HELD]),
    ((merged_rotation, unit), "v1 v1 bug v1", NEW, [HELD]),
    ((pause, hotfix), "v1 bug v1 hotfix", OLD, [PAUSED]),
    ((hotfix, pause), "v1 bug bug v1", OLD, []),
    ((hotfix, pause_at_release_2), "v1 bug v1 v1", OLD, [PAUSED]),
    ((pause, freeze), "v1 bug v1 v1", OLD, [PAUSED, FROZEN]),
    ((freeze, pause), "v1 bug v1 v1", OLD, [FROZEN, PAUSED]),
    ((pause, rotation), "v1 bug v1 v1", NEW, [PAUSED]),
    ((rotation, pause), "v1 bug bug v1", NEW, [PAUSED]),
    ((merged_rotation, pause), "v1 bug v1 v1", NEW, [PAUSED]),
    ((hotfix, freeze), "v1 bug bug hotfix", OLD, [FROZEN]),
    ((freeze, hotfix), "v1 bug bug hotfix", OLD, [FROZEN]),
    ((hotfix, rotation), "v1 bug bug hotfix", NEW, []),
    ((merged_rotation, hotfix), "v1 bug bug hotfix", NEW, []),
    ((freeze, rotation), "v1 bug bug v1", NEW, [FROZEN]),
    ((freeze, unit, rotation), "v1 v1 bug v1", NEW, [FROZEN, HELD]),
    ((freeze, urgent_change, rotation), "unreleased bug bug v1", NEW, [FROZEN]),
    ((manual_rotations, merged_rotation, unit), "v1 v1 bug v1", NEW, [HELD]),
    ((pause, unit, rotation), "v1 v1 v1 v1", NEW, [PAUSED, HELD]),
    ((hotfix, unit, rotation), "v1 v1 bug hotfix", NEW, [HELD]),
    ((unit, pause, resume, rotation), "v1 v1 v1 v1", NEW, [PAUSED]),
    ((hotfix, unit, resume, rotation), "v1 v1 bug hotfix", NEW, []),
    ((freeze, pause, rotation), "v1 bug v1 v1", NEW, [PAUSED, FROZEN]),
    ((freeze, hotfix, rotation), "v1 bug bug hotfix", NEW, [FROZEN]),
]
PROMOTED = [
    ((freeze, rotation), "v1 bug bug v1", NEW, [FROZEN]),
    ((freeze, unit, rotation), "v1 v1 bug v1", NEW, [FROZEN, HELD]),
]


def rows(build, table):
    for requests, *expected in table:
        name = "-".join(each.__name__ for each in (build, *requests))
        yield pytest.param(build, requests, *expected, id=name)


def stops(report):
    return report.codes & {FROZEN, HELD, PAUSED, passwords.ROTATED}


def deployed(versions, password):
    return {name: (version, password) for name, version in zip(UNITS, versions.split(), strict=True)}


@pytest.mark.parametrize(
    ("build", "requests", "versions", "password", "expected_stops"),
    [*rows(pairs.following_main, FOLLOWING_MAIN), *rows(pairs.promoted, PROMOTED)],
)
def test_the_printed_commands_deploy_what_was_asked_for(tmp_path, build, requests, versions, password, expected_stops):
    world = pairs.project(tmp_path, build)

    for request in requests:
        report = request(world)

    assert (report.code, live(world)) == (0, deployed(versions, password))
    assert stops(status(world)) == set(expected_stops)

    # The next merge's job keeps each rollback and the hotfix.
    run(world, RECONCILE)
    expected = deployed(versions, password)
    is_stopped = {FROZEN, PAUSED}.intersection(expected_stops) or "hotfix" in versions
    assert live(world) == (expected if is_stopped else expected | {"db": ("unreleased", password)})

    # Once the fixes are released, each stop's command ends that stop and no other.
    release_fixes(world, has_hotfix=hotfix in requests)
    end_one_by_one(world, expected_stops)
    assert run(world, RECONCILE).code == 0
    assert live(world) == deployed(f"unreleased fixed fixed {'hotfix' if hotfix in requests else 'v1'}", password)
    assert_no_bug_returned(world)


def release_fixes(world, *, has_hotfix):
    if has_hotfix:
        world.git("merge", "--no-edit", "hotfix")
    pairs.declare(world, mailer="fixed", portal="fixed").commit()
    pairs.promote(world)


def end_one_by_one(world, remaining):
    report = status(world)
    for position, stop in enumerate(remaining, start=1):
        [line] = printed(report, stop)
        follow(world, line)
        report = status(world)
        assert stops(report) == set(remaining[position:])


def assert_no_bug_returned(world):
    for name in ("mailer", "portal"):
        versions = [version for each, version, _ in pairs.deployments(world) if each == name]
        since_bug = versions[versions.index("bug") :]
        assert since_bug == sorted(since_bug, key=["bug", "v1", "fixed"].index)
