"""Secrets are hidden in every form in which tools print them."""

import base64
import html
import json
import re
import string
import textwrap
from random import Random
from urllib.parse import quote, quote_plus

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nyl.core.masking import Masker, RunnerValues, located_secrets, mask_address, secret_ranges, tool_masker
from nyl.core.secret_forms import likely_secrets

SECRET = "p@ss w/rd+\"'<é>"
PEM = "-----BEGIN KEY-----\nMIIEvQIBADANBgkqhkiG9w0\n  4uJ8sT2bPq5rXvYw7ZkL\r\n-----END KEY-----\n"

every_form = pytest.mark.parametrize(
    "form",
    [
        SECRET,
        json.dumps(SECRET)[1:-1],
        json.dumps(SECRET, ensure_ascii=False)[1:-1],
        json.dumps(json.dumps(SECRET)),
        json.dumps(SECRET)[1:-1].replace("/", "\\/"),
        quote(SECRET),
        quote(SECRET, safe=""),
        re.sub("%..", lambda found: found[0].lower(), quote(SECRET, safe="")),
        quote_plus(SECRET),
        html.escape(SECRET),
        SECRET.replace("'", "'\\''"),
        SECRET.encode().hex(),
        SECRET.encode().hex().upper(),
    ],
)


@every_form
def test_every_way_of_writing_a_secret_is_hidden(form: str) -> None:
    assert "***" in Masker([SECRET]).mask(f"it is {form}!")
    assert form not in Masker([SECRET]).mask(f"it is {form}!")


@every_form
def test_an_encoded_secret_is_hidden_wherever_a_chunk_ends(form: str) -> None:
    assert_hidden_at_every_split(SECRET, form)


@pytest.mark.parametrize("encode", [base64.b16encode, base64.b64encode])
def test_an_encoded_token_is_hidden_wherever_a_chunk_ends(encode) -> None:
    """Hexadecimal is a token's longest encoding, which determines how much text is held back."""
    assert_hidden_at_every_split("token-123456", encode(b"token-123456").decode())


def assert_hidden_at_every_split(secret: str, form: str) -> None:
    masker = Masker([secret])
    text = f"it is {form}!"
    for position in range(len(text)):
        shown, rest = masker.split(text[:position])
        streamed = shown + masker.mask(rest + text[position:])
        assert streamed == masker.mask(text) != text, position


@pytest.mark.parametrize("before", ["", "u", "us", "user:"])
@pytest.mark.parametrize("after", ["", "\n", ":x", "..."])
@pytest.mark.parametrize("encode", [base64.b64encode, base64.urlsafe_b64encode])
def test_base64_is_masked_whatever_surrounds_the_secret(before: str, after: str, encode: object) -> None:
    secret = "s3cr\xff-token~?>value"
    assert callable(encode)
    encoded = encode((before + secret + after).encode()).decode()

    hidden = Masker([secret]).mask(f"Basic {encoded}")

    assert hidden.startswith("Basic ")
    assert len(hidden.replace("***", "")) <= len("Basic ") + (len(before) + len(after)) * 4 // 3 + 6


def test_each_line_of_a_secret_is_hidden_automatically() -> None:
    masker = Masker([PEM])

    begin, *body, end = [masker.mask(line) for line in PEM.splitlines()]

    assert body == ["***", "  ***"]
    assert (begin, end) == ("-----BEGIN KEY-----", "-----END KEY-----")
    assert masker.mask("key MIIEvQIBADANBgkqhkiG9w0.") == "key ***."


@pytest.mark.parametrize("width", [64, 76])
def test_base64_that_is_wrapped_is_hidden_line_by_line(width: int) -> None:
    secret = "0123456789abcdefghijklmnopqrstuvwxyz" * 7
    wrapped = textwrap.wrap(base64.b64encode(secret.encode()).decode(), width)

    for line in wrapped:
        assert len(Masker([secret]).mask(line)) <= 3 + 3


@pytest.mark.parametrize("secret", ["", "a", "ab", "abc", "\n", " a "])
def test_very_short_values_do_not_blank_out_ordinary_text(secret: str) -> None:
    assert Masker([secret]).mask("a banana, abc and ab") == "a banana, abc and ab"


def test_the_longer_of_two_secrets_is_hidden_whole() -> None:
    assert Masker(["token", "token-extended"]).mask("token-extended token") == "*** ***"


def test_secrets_can_be_added_later() -> None:
    masker = Masker()
    assert masker.mask("hunter22") == "hunter22"

    masker.add("hunter22")
    masker.add_value({"deep": ["sesame", 12345678, 5432, True, None]})

    assert masker.mask("hunter22 sesame 12345678 5432 True deep") == "*** *** *** 5432 True deep"


def test_characters_that_mean_something_to_a_pattern_are_only_characters() -> None:
    assert Masker(["a.*b"]).mask("axxb a.*b") == "axxb ***"


@given(st.text(min_size=4), st.text(), st.text())
def test_a_masked_text_never_holds_the_secret(secret: str, before: str, after: str) -> None:
    if "*" not in secret:
        assert secret not in Masker([secret]).mask(before + secret + after)


@given(st.lists(st.sampled_from(["secret-one", "one-two-three", "x", "-", "secret", "two"])), st.integers(1, 30))
def test_a_text_split_anywhere_is_masked_as_if_it_were_whole(parts: list[str], size: int) -> None:
    masker = Masker(["secret-one", "one-two-three"])
    text = "".join(parts)
    shown, rest = "", ""
    for start in range(0, len(text), size):
        more, rest = masker.split(rest + text[start : start + size])
        shown += more

    whole = shown + masker.mask(rest)

    assert "secret-one" not in whole
    assert "one-two-three" not in whole
    assert whole.replace("***", "") == masker.mask(text).replace("***", "")


def test_a_value_that_contains_a_secret_reveals_it() -> None:
    masker = Masker(["hunter2222", "admin"])

    assert masker.reveals("db://u:hunter2222@host")
    assert masker.reveals({"a": ["hunter2222"]})
    assert masker.reveals({"hunter2222": 1})
    assert masker.reveals("admin")
    assert not masker.reveals("https://admin.example.com")
    assert not masker.reveals({"a": [1, None, True, "x"]})


@pytest.mark.parametrize("width", [40, 60, 64, 76])
@pytest.mark.parametrize("indent", ["", "    "])
def test_a_long_form_is_hidden_although_a_tool_wrapped_it_into_lines(width: int, indent: str) -> None:
    token = "github_pat_" + "".join(map(chr, range(65, 91))) * 3
    for text in (f"user {token}", base64.b64encode(f"user:{token}".encode()).decode(), token.encode().hex()):
        lines = [text[start : start + width] for start in range(0, len(text), width)]
        shown = Masker([token]).mask("\n".join(indent + line for line in ["before", *lines, "after"]))
        assert len(shown.splitlines()) == len(lines) + 2
        assert all(len(line.strip()) < 16 for line in shown.splitlines())
        assert shown.startswith(f"{indent}before\n")


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("postgres://app:p4ss@db/app", "postgres://app:***@db/app"),
        ("jdbc:postgresql://db/app?password=p4ss&ssl=true", "jdbc:postgresql://db/app?password=***&ssl=true"),
        ("docker://alpine:3.19@sha256:abcd", None),
        ("http://host:80?mail=a@example.com", None),
    ],
)
def test_only_passwords_in_urls_are_masked(text, masked):
    assert Masker().mask(text) == (masked or text)


def test_members_of_a_structured_secret_are_masked_but_may_be_stored():
    masker = Masker(['{"project_id": "shop-production", "key": "first-line\\nsecond-line"}', '{pw = "hcl-member"}'])
    assert masker.mask("shop-production: second-line, hcl-member") == "shop-production: ***, ***"
    assert not masker.reveals("hcl-member")


@pytest.mark.parametrize(
    "name", ["PGPASSWORD", "DB_PASS", "MYSQL_PWD", "GH_PAT", "SLACK_WEBHOOK_URL", "KUBE_CONFIG_DATA"]
)
def test_a_name_suggests_a_secret_unless_its_value_is_short_or_a_path(name: str) -> None:
    assert list(likely_secrets({name: "long-enough", "BYPASS": "long-enough-too"})) == ["long-enough"]
    assert not [*likely_secrets({name: "true"}), *likely_secrets({name: "/run/secrets/a"})]


def test_the_ordinary_lines_of_a_secret_file_stay_readable() -> None:
    masker = tool_masker((), {}, ["apiVersion: v1\nkind: Config\nusers:\n- token: abcdef\n1234", PEM], ())
    ordinary = "apiVersion: v1\nkind: ConfigMap\nusers: 1234\n-----BEGIN KEY-----\n"
    assert masker.mask(f"{ordinary}- token: abcdef") == f"{ordinary}***"


def test_a_secret_variable_is_masked_even_if_it_is_listed_as_public() -> None:
    values = RunnerValues(
        {"TF_VAR_a": "first-value", "TF_VAR_b": "second-value"}, ["TF_VAR_*"], secrets=["first-value"]
    )
    assert values.mask("first-value second-value") == "*** second-value"


def test_a_short_secret_variable_is_masked_as_a_whole_word() -> None:
    assert RunnerValues({}, secrets=["5432", "eu"]).mask("eu db:5432 sha256:a5432f") == "eu db:*** sha256:a5432f"


def test_the_ranges_of_secrets_in_outputs_lead_back_to_them() -> None:
    outputs = {"url": {"ü": ['db://pa"ss-word@host']}, "account": 123456789012, "digest": "a5432f"}
    ranges = secret_ranges(outputs, ['pa"ss-word', "123456789012", "5432"])
    assert sorted(located_secrets(outputs, ranges)) == ["123456789012", 'pa"ss-word']


def test_an_address_stays_unique_and_ignores_the_secrets_of_other_units() -> None:
    passed = {"ZONE": "example.com"}
    values = RunnerValues(passed, secrets=passed.values())

    def masked(key: str, declared: dict[str, str]) -> str:
        return mask_address(f'dns.a["{key}"]', tool_masker((), passed, (passed | declared).values(), ()), values)

    assert re.fullmatch(r'dns\.a\["\*\*\*"\] \(\w{8}\)', masked("example.com", {}))
    assert masked("eu-west-1", {"OTHER": "eu-west-1"}) == 'dns.a["eu-west-1"]'


@pytest.mark.parametrize("secret", ["orders", '["orders", "search"]', "orders,search", "name: orders"])
def test_a_key_from_a_secret_gets_no_suffix_even_if_terraform_marks_it_as_sensitive(secret: str) -> None:
    masker = tool_masker([secret], {}, (), ())
    masker.hide("orders", "invoices")
    assert mask_address('disk.a["orders"]', masker, None) == 'disk.a["***"]'
    assert re.fullmatch(r'disk\.a\["\*\*\*"\] \(\w{8}\)', mask_address('disk.a["invoices"]', masker, None))


def test_a_hidden_key_gets_no_suffix_once_a_later_secret_contains_it() -> None:
    masker = tool_masker((), {}, (), ())
    masker.hide("orders")
    masker.add("orders,search")
    assert mask_address('disk.a["orders"]', masker, None) == 'disk.a["***"]'


CREDENTIALS = {
    "google": '{"type": "service_account", "project_id": "shop", "private_key_id": "%s"}',
    "kubeconfig": '{"apiVersion": "v1", "kind": "Config", "users": [{"name": "ci", "user": {"token": "%s"}}]}',
    "yaml kubeconfig": "apiVersion: v1\nkind: Config\nusers:\n- name: ci\n  user:\n    token: %s\n",
    "azure": '{"clientId": "0b1f6471-1bf0-4dda-aec3-111122223333", "clientSecret": "%s"}',
    "docker": '{"auths": {"registry.example.com": {"auth": "%s"}}}',
    "hcl list": '["%s", "b"]',
    "token": "%s",
}


@pytest.mark.parametrize("kind", CREDENTIALS)
def test_no_credential_masks_ordinary_letters(kind: str) -> None:
    random = Random(kind)
    for length in range(8, 168):
        member = "".join(random.choices(string.ascii_letters + string.digits, k=length))
        secret = CREDENTIALS[kind] % member
        # These words include the last line of the member's wrapped encoding, if it is short.
        encoded = base64.b64encode(member.encode()).decode()
        words = " ".join(encoded[start : start + 3] for start in range(len(encoded)))
        ordinary = f"terraform_data.backup will be destroyed {string.ascii_letters} {words}"
        assert Masker([secret]).mask(ordinary) == ordinary, secret
        assert tool_masker([secret], {}, [secret], ()).mask(ordinary) == ordinary, secret


@pytest.mark.parametrize(
    "passed", [{"API_TOKEN": "canary-one"}, {"DATABASE_URL": "postgres://app:canary-one@db/app"}], ids=["name", "url"]
)
def test_a_tool_s_masker_hides_the_secrets_in_runner_variables(passed: dict[str, str]) -> None:
    masker = tool_masker((), passed | {"REGION": "eu-central-1"}, ["canary-two"], ())
    assert masker.mask("canary-one canary-two eu-central-1") == "*** *** eu-central-1"
