"""A password in a secret that is a whole file is masked on its own."""

import base64
import json
import subprocess

import pytest

from nyl.core.masking import Masker, RunnerValues, tool_masker

PASSWORD = "quartz-4711"
SHELL_LINES = [
    "DB_PASSWORD=quartz-4711",
    "export DB_PASSWORD='quartz 4711#' # rotated in May",
    '  export\tAPI_KEY="quartz \\"4711\\" \\$5"',
    "SECRET_KEY_BASE='it'\\''s quartz'",
    "DB_PASSWORD_PROD=quartz\\ 4711; PORT=1",
    "PORT=1 TOKEN=quartz#4711 # a comment",
    'PRIVATE_KEY="first-quartz\nlast-quartz"',
]


def shown(secret, text):
    return tool_masker([secret], {}, (), ()).mask(text)


@pytest.mark.parametrize("line", SHELL_LINES)
def test_the_value_that_a_shell_reads_is_masked(line):
    secret = f"# the database\nHOST=db.example.test\n{line}\n"
    script = secret + 'printf "%s to $HOST" "$DB_PASSWORD$API_KEY$SECRET_KEY_BASE$DB_PASSWORD_PROD$TOKEN$PRIVATE_KEY"'
    printed = subprocess.run(["/bin/sh", "-c", script], env={}, capture_output=True, text=True, check=True).stdout

    assert shown(secret, printed).replace("***\n", "") == "*** to db.example.test"


@pytest.mark.parametrize(
    ("secret", "value"),
    [
        ("A=b\r\nDB_PASSWORD = quartz-4711\r\n", PASSWORD),
        ("\ufeffDB_PASS=quartz and 4711 # a comment", "quartz and 4711"),
        ("DB_PASS=quartz and #4711", "quartz and #4711"),
        pytest.param("A=b\nTLS_KEY=" + "quartz/+" * 200, "quartz/+" * 200, id="long"),
        ("# DB_PASSWORD=quartz-4711", PASSWORD),
        ('region = "eu"\ndb_password   = "quartz-4711" // "old"', PASSWORD),
        ('db = { user = "app", "password" = "quartz-4711", token = "other-quartz" }', PASSWORD),
        ('adminPassword = "a\\\\b\\"$${quartz}"', 'a\\b"${quartz}'),
        ('api_keys = ["a]", "quartz-4711"]', PASSWORD),
        ('passwords = {\n  app = "other-quartz"\n  job = "quartz-4711"\n}', PASSWORD),
        *((f"{name}=quartz-4711", PASSWORD) for name in ("DBPASS", "MYSQL_ROOT_PW", "REDIS_AUTH", "STRIPE_SK")),
        ("API_KEYS=other-quartz,quartz-4711 # old and new", PASSWORD),
        ('API_KEYS="b3RoZXI=, quartz-4711"', PASSWORD),
        ("[default]\naws_secret_access_key = quartz-4711", PASSWORD),
        ("Server=db;Password=quartz-4711;Encrypt=true", PASSWORD),
        ("db:\n  api-key: 'quartz-4711'", PASSWORD),
        (json.dumps({"env": "A=b\nTOKEN=quartz-4711"}), PASSWORD),
        (base64.b64encode(b"A=b\nTOKEN=quartz-4711").decode(), PASSWORD),
    ],
)
def test_a_value_is_masked_in_a_units_secret_and_in_a_github_secret(secret, value):
    assert shown(secret, f"with {value}.") == "with ***."
    assert tool_masker((), {}, [secret], ()).mask(f"with {value}.") == "with ***."
    assert RunnerValues({}, secrets=[secret]).mask(f"with {value}.") == "with ***."


def test_an_encoded_value_is_masked():
    assert shown("A=b\nTOKEN=quartz/4711", "?t=quartz%2F4711") == "?t=***"


@pytest.mark.parametrize(
    "entry",
    [
        *("HOST=", "SECRET_NAME=", "TOKEN_URL=", "PASSWORD_FILE=", "key = ", "existingSecret: ", "secretName: "),
        *("BYPASS=", "secret_names = ", "Password=quartz-4711,Host="),
    ],
)
def test_other_values_stay_readable(entry):
    assert shown(f"{entry}production\nPASSWORD=short", "production is short") == "production is short"


def test_the_text_that_digests_hash_is_unchanged():
    assert Masker([f"A=b\nTOKEN={PASSWORD}"]).mask(PASSWORD) == PASSWORD
