"""Approvals and Multi-environment runs: what --approve can look like."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.engine.rules.plans.approvals import Approvals, approvals_by_environment
from tests.engine.builders import codes

DIGEST = "sha256:" + "0f" * 32
OTHER = "sha256:" + "1e" * 32


@pytest.mark.parametrize(
    ("arguments", "digests"),
    [
        ([], {}),
        (["db"], {"db": None}),
        ([f"db={DIGEST}"], {"db": DIGEST}),
        (["dev/db"], {"db": None}),
        ([f"dev/db={DIGEST}", "web"], {"db": DIGEST, "web": None}),
        (["db", f"db={DIGEST}"], {"db": DIGEST}),
        ([f"db={DIGEST}", "db", f"db={DIGEST}"], {"db": DIGEST}),
    ],
)
def test_units_are_approved_with_or_without_a_digest(arguments: list[str], digests: dict[str, str | None]) -> None:
    assert approvals_by_environment(arguments, ["dev"]) == {"dev": Approvals(digests)}


def test_each_environment_has_its_own_approvals() -> None:
    found = approvals_by_environment([f"dev/db={DIGEST}"], ["dev", "prod"], everything=True)
    assert found == {"dev": Approvals({"db": DIGEST}, everything=True), "prod": Approvals({}, everything=True)}


@pytest.mark.parametrize(
    "digest", ["", "0f0f", "sha256:", f"{DIGEST}0", DIGEST.upper(), f"sha512:{'0f' * 32}", f"{DIGEST}\n"]
)
def test_an_invalid_digest_is_rejected(digest: str) -> None:
    with pytest.raises(NylError) as rejected:
        approvals_by_environment([f"db={digest}"], ["dev"])
    assert codes(rejected.value) == ["NYL-APPROVAL-INVALID"]
    assert "nyl plan" in rejected.value.diagnostic.fix


def test_one_unit_is_not_approved_for_two_changes() -> None:
    with pytest.raises(NylError, match="two different changes"):
        approvals_by_environment([f"db={DIGEST}", f"dev/db={OTHER}"], ["dev"])


@pytest.mark.parametrize(
    ("text", "reported"), [("db", "2 environments are selected"), ("stage/db", "refers to environment stage")]
)
def test_units_name_one_of_the_selected_environments(text: str, reported: str) -> None:
    with pytest.raises(NylError, match=reported) as rejected:
        approvals_by_environment([text], ["dev", "prod"])
    assert codes(rejected.value) == ["NYL-USAGE"]


def test_a_digest_counts_as_copied_only_in_its_environment() -> None:
    found = approvals_by_environment(["dev/db", "dev/web", "prod/db"], ["dev", "prod"], copied="dev/db prod/web")
    assert (found["dev"].copied, found["prod"].copied) == ({"db"}, set())


def test_either_option_counts_as_an_approval() -> None:
    assert Approvals({"db": None}).any
    assert Approvals(everything=True).any
    assert not Approvals().any
