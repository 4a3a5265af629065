"""Which texts of a diff stand in place of a secret."""

import pytest

from nyl.core.previous_values import Counterpart, counterparts

ENV_BLOCKS = """
  - env {
      - name  = "HOST" -> null
      - value = "old.example" -> null
    }
  - env {
      - name  = "PASSWORD" -> null
      - value = "old-secret" -> null
    }
  + env {
      + name  = "HOST"
      + value = "new.example"
    }
  + env {
      + name  = "PASSWORD"
      + value = "***"
    }
"""


def texts(diff):
    return {each.text for each in counterparts(diff)}


@pytest.mark.parametrize(
    "diff",
    [
        '~ password = "old-secret" -> "***" # forces replacement',
        '~ password: "old-secret" => "***"',
        '~ input = "host=old.example pw=old-secret port=100001" -> "host=new.example pw=*** port=200002"',
        '~ input = "*** old-secret" -> "*** ***"',
        '  - "old-secret",\n  + "***",',
        '  - password   = "old-secret" -> null\n  + password = "***"',
        "@@ -1,2 +1,2 @@\n-HOST=old.example\n-PASSWORD=old-secret\n+HOST=new.example\n+PASSWORD=***",
        "@@ -1 +1 @@\n-PASSWORD=***\n+PASSWORD=old-secret",
        "@@ -1 +0,0 @@\n-PASSWORD=old-secret\n@@ -9,0 +9 @@\n+PASSWORD=***",
        "1c1\n< old-secret\n\\ No newline at end of file\n---\n> ***",
        "-bind old.example\n-requirepass old-secret\n+bind new.example\n+requirepass ***",
        "\x1b[31m-PASSWORD=old-secret\x1b[m\n\x1b[32m+PASSWORD=***\x1b[m",
        ENV_BLOCKS,
    ],
)
def test_only_the_counterpart_of_a_secret_is_found(diff):
    assert texts(diff) == {"old-secret"}


@pytest.mark.parametrize(
    ("diff", "expected"),
    [
        ('~ login = "old-user:old-secret" -> "***:***"', {"old-user", "old-secret"}),
        ("~ pin = 123456 -> ***", {"123456"}),
        ("-PASSWORD=two  spaces=\n+PASSWORD=***", {"two  spaces="}),
        (r'~ password = "old\"secret" -> "***"', {r"old\"secret", 'old"secret'}),
        ("-HOST=old.example\n-b2xkIGtleQ\n-bGFzdA==\n+HOST=new.example\n+***\n+***", {"b2xkIGtleQ", "bGFzdA=="}),
        ('-LOGIN={"u":"***","p":"old-secret"}\n+LOGIN=***', {'{"u":"', '","p":"old-secret"}'}),
    ],
)
def test_every_part_of_a_previous_value_is_found(diff, expected):
    assert texts(diff) == expected


@pytest.mark.parametrize(
    "diff",
    [
        '~ host = "old.example" -> "new.example"\n  password = "***"',
        '~ id = "/subscriptions/***/old-group" -> "/subscriptions/***/new-place"',
        '+ password = "***"\n- address = "old.example" -> null',
        '~ password = "none" -> "***"',
        "@@ -1,2 +1,1 @@\n - ***\n+- new.example",
        '  # a.a will be destroyed\n  - name = "public" -> null\n  # a.b will be created\n  + name = "***"',
    ],
)
def test_other_changes_stay_readable(diff):
    assert texts(diff) == set()


def test_a_counterpart_has_its_side():
    assert counterparts('"before" -> "***"\n"***" -> "afterwards"') == {
        Counterpart("before", is_old=True),
        Counterpart("afterwards", is_old=False),
    }
