"""Attestation results that a Command reports."""

from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.units.commands.driver import CommandDriver
from nyl.units.conformance import aftercare_problems
from nyl.units.outcomes import Succeeded, Verified
from tests.units.building import Bench, unit

DECLARED = [{"name": "smoke"}, {"name": "review", "from": "external"}]


def reporting(text: str) -> str:
    return f"printf %s '{text}' > \"$NYL_ATTESTATIONS\""


@pytest.mark.parametrize(
    "text",
    ["", "pass", "[]", '{"smoke": "fail", "smoke": "pass"}', '{"smoke": true}', '{"smoke": {}}', '{"review": "pass"}'],
)
def test_invalid_results_are_ignored_with_a_warning(bench: Bench, text: str) -> None:
    assert bench.sh(reporting(text), attestations=DECLARED) == Succeeded()
    assert [warning.code for warning in bench.context.warnings] == [Code.ATTESTATION_IGNORED]


def test_an_undeclared_name_is_masked_and_does_not_affect_the_others(bench: Bench) -> None:
    bench.context.masker.add("hunter2222")
    outcome = bench.sh(reporting('{"hunter2222": "pass", "smoke": "pass"}'), attestations=DECLARED)
    assert outcome == Succeeded(attestations={"smoke": "pass"})
    assert "hunter2222" not in bench.context.warnings[0].message


def test_a_unit_without_declarations_gets_no_file(bench: Bench) -> None:
    assert bench.sh('test -z "${NYL_ATTESTATIONS+set}"') == Succeeded()


def test_a_drifted_unit_reports_results(bench: Bench) -> None:
    step = reporting('{"smoke": "fail"}') + "; echo gone; exit 2"
    outcome = bench.verify(CommandDriver(), unit({"verify": step, "attestations": DECLARED}))
    assert outcome == Verified(True, "gone", attestations={"smoke": "fail"})


def test_conformance_reports_failed_attestations_but_allows_undeclared_ones(tmp_path: Path) -> None:
    text = '{"smoke": "fail", "other": "pass"}'
    spec = {"command": "true", "verify": reporting(text), "attestations": DECLARED}
    (problem,) = aftercare_problems(CommandDriver(), unit(spec), tmp_path)
    assert "attestation" in problem.lower()
