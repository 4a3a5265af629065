"""Current code finishes the secret rotation that record_rotation.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_rotation import KEY, SECRETS
from tests.compatibility.snapshot import restore, since
from tests.support.process.processes import Invocation
from tests.support.worlds.sops import set_secret
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools


@pytest.fixture(params=since("0.5.0"))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/rotation")
    world.environ["SOPS_AGE_KEY_FILE"] = str(world.project / KEY)
    # Reminders of one-off scripts end 30 days after the file's last edit, which would hide `seed` in any case.
    set_secret(world, SECRETS, "unused", "edited")
    world.commit("Upgrade nyl")
    return world


def rotated_units(report: Invocation) -> list[str]:
    warnings = (each["message"] for each in report.diagnostics if each["code"] == "NYL-SECRET-ROTATED")
    return [message.partition(": ")[2].partition(". ")[0] for message in warnings]


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_reports_the_one_with_the_old_secret(world: World) -> None:
    assert rotated_units(world.reconcile()) == ["seed, web"]  # `seed` keeps `web` from being redeployed.
    world.write("nyl.toml", (world.project / "nyl.toml").read_text() + "redeploy = false\n").commit()
    assert rotated_units(world.reconcile()) == ["web"]
    assert world.ran() == []


def test_a_reapply_delivers_the_new_secret_and_ends_the_warning(world: World) -> None:
    world.reconcile("--unit", "web", "--reapply", "--reason", "Rotation")

    assert world.ran() == ["web", "new-token"]
    assert rotated_units(world.plan()) == []


@pytest.mark.parametrize("release", since("0.14.0"))
def test_a_rotation_replaces_a_secret_that_the_receipt_lists_as_merged(world: World) -> None:
    # For any other secret, nyl compares times. After this edit, they suggest that `mail` received it by hand.
    world.edit_state("observed/units/mail.yaml", r"(startedAt: '?)\d{4}", r"\g<1>2099")
    set_secret(world, SECRETS, "smtp", "new-smtp-token")
    world.commit()

    world.reconcile()

    assert world.ran() == ["mail"]
