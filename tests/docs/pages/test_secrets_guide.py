"""Follow the guide to secrets with the real sops and age."""

import pytest

from tests.support.manual import Step, follow, steps
from tests.support.tools import tool

REPORTS = Step("git switch -q main && nyl plan -e prod --unit web --reapply -o json")
ALL_GIT_OBJECTS = Step("git cat-file --batch-all-objects --batch | tr -cd '[:print:]'")


@pytest.mark.long
def test_password_is_rotated_and_survives_a_rollback_without_being_shown_or_stored(tmp_path):
    tool("sops")
    tool("age-keygen")
    log = tmp_path / "received"
    logging = f'$PGPASSWORD"; echo "$NYL_UNIT=$PGPASSWORD" >> {log}'
    page = [Step(step.script.replace('$PGPASSWORD"', logging), step.shown) for step in steps("docs/guide/secrets.md")]
    output = follow(tmp_path, *page, REPORTS, ALL_GIT_OBJECTS)

    first = ["db=dev-correct-horse", "web=dev-correct-horse", "db=prod-correct-horse", "web=prod-correct-horse"]
    second = ["web=dev-correct-horse", "web=prod-correct-horse"]
    rotation = ["db=prod-battery-staple", "web=prod-battery-staple"]
    assert log.read_text().split() == [*first, *second, *rotation, "web=prod-battery-staple"]
    assert "NYL-SECRET-ROTATED" not in output
    assert "secretVersions" in output
    assert "correct-horse" not in output
    assert "battery-staple" not in output
