"""mypy checks the fields that `replace` changes."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """\
from msgspec import Struct
from nyl.core.structs import replace
class Row(Struct, frozen=True):
    size: int
replace(Row(1), size=2)
replace(Row(1), szie=2)
replace(Row(1), size="2")
"""


@pytest.mark.slow
def test_mypy_reports_a_misspelled_field_and_a_wrong_value(tmp_path):
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    mypy = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path / "cache", "--output", "json", program]
    result = subprocess.run(mypy, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    messages = map(json.loads, result.stdout.strip().splitlines())
    errors = [(each["line"], each["code"]) for each in messages if each["severity"] == "error"]
    assert errors == [(6, "call-arg"), (7, "arg-type")], result.stderr
