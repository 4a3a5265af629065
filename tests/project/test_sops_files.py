"""Compare SOPS files without decrypting them."""

import pytest

from nyl.core.clock import Instant
from nyl.project.sops_files import FileForm, SopsFile, encrypted_values, is_sops_file, missing_changes, parse_sops_file
from tests.support.worlds.sops import encrypt, set_secret, sops
from tests.support.worlds.world import World


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "text", "key"),
    [
        ("s.yaml", "# note\ndb: {password: old}\nother: 1\n", "db.password"),
        ("s.json", '{"db": {"password": "old"}, "other": 1}', "db.password"),
        ("s.env", "# note\nPASSWORD=old\nOTHER=1\n", "PASSWORD"),
        ("s.ini", "other=1\n[db]\npassword=old\n", "db.password"),
    ],
)
def test_only_a_new_value_is_a_change_even_with_a_new_data_key(tmp_path, name, text, key):
    world = World(tmp_path)
    encrypt(world, name, text)
    before = parse_sops_file((world.project / name).read_bytes(), name)
    set_secret(world, name, key, "new")
    sops(world, "rotate", "--in-place", name)
    after = parse_sops_file((world.project / name).read_bytes(), name)
    assert (after.changed_keys(before), len(after.entries)) == ({key}, 2)
    assert after.modified >= before.modified
    assert is_sops_file((world.project / name).read_bytes())


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "text", "options", "keys"),
    [
        ("s.yaml", "users:\n  # note\n  - {password: a}\n  - {password: b}\n", (), {"users.password"}),
        ("s.yaml", "a: 1\n---\nb: 2\n", (), {"a", "b"}),
        ("s.yaml", "image: v1\npassword: a\n", ("--encrypted-regex", "password"), {"password"}),
        ("s.env", "PASSWORD=a\n", (), {"PASSWORD"}),
        ("s.ini", "[db]\npassword=a\n", (), {"db.password"}),
        ("tls.key", "a key", (), {"data"}),
    ],
)
def test_only_encrypted_values_are_replaced(tmp_path, name, text, options, keys):
    def encrypted(text):
        encrypt(world, name, text, *options)
        return encrypted_values((world.project / name).read_bytes(), name)

    world = World(tmp_path)
    before, after = encrypted(text), encrypted(text.replace("v1", "v2"))
    assert (after.replaced_keys(before), after.modified >= before.modified) == (keys, True)


def test_yaml_that_only_sops_reads_has_its_values_under_one_key():
    value = "ENC[AES256_GCM,data:Sb2A,iv:{}EmG,tag:420n,type:str]"
    text = f"a: !custom {value.format('first1')}\nsops:\n  mac: {value.format('second')}\n"
    assert encrypted_values(text.encode(), "s.yaml").versions == {"": {"first1"}}


def test_a_script_that_looks_for_encrypted_values_is_not_a_sops_file():
    assert not is_sops_file(b"grep -q 'mac: ENC[AES256_GCM,' secrets.yaml\n")


def test_version_contains_neither_a_ciphertext_nor_an_unencrypted_value():
    file = parse_sops_file(b"a=ENC[AES256_GCM,data:Sb2A,iv:uauIa6zEmG,tag:420n,type:str]\nb=visible\n", "s.env")
    assert file.versions(["a", "b", "c"]) == {"a": "uauIa6", "b": "unencrypted"}


@pytest.mark.parametrize(
    ("name", "text", "entries"),
    [
        ("s.yaml", "db: {password: a}\nsops: {lastmodified: 'TIME'}\n", {"db.password": "a"}),
        ("s.env", "#note=1\n\nsops.user='a'\nsops_lastmodified=TIME\n", {"sops.user": "'a'"}),
        ("s.ini", "x = 1\n;note=1\n[db]\ny = 2\n[sops]\nlastmodified = TIME\n", {"DEFAULT.x": "1", "db.y": "2"}),
    ],
)
def test_name_selects_the_format_and_metadata_is_not_an_entry(name, text, entries):
    data = text.replace("TIME", "1970-01-01T00:00:00Z").encode()
    file = parse_sops_file(data, name)
    assert (file.entries, file.modified) == (entries, Instant(0))


def test_invalid_file_has_no_entries():
    assert parse_sops_file(b"a: [", "s.yaml").entries == {}


@pytest.mark.parametrize(
    ("name", "text", "form"),
    [
        ("s.yaml", "", FileForm.BLANK),
        ("s.yaml", "\ufeff# none yet\r\n---\r\n", FileForm.BLANK),
        ("s.json", "{}", FileForm.BLANK),
        ("s.env", "A=\n", FileForm.BLANK),
        ("s.yaml", "a: b", FileForm.UNENCRYPTED),
        ("s.yaml", "a: [b]", FileForm.UNENCRYPTED),
        ("s.yaml", "a: *b", FileForm.UNENCRYPTED),
        (".env.dev", "A=b", FileForm.UNENCRYPTED),
        ("s.env", "A=ENC[x]\nB=b\nsops_unencrypted_suffix=_u", FileForm.PARTLY_ENCRYPTED),
        ("s.env", "A=ENC[x]\nB_u=b\nC=\nsops_unencrypted_suffix=_u", FileForm.ENCRYPTED),
        ("s.env", "A=ENC[x]\nB=b\nsops_encrypted_regex=A", FileForm.ENCRYPTED),
        ("s.yaml", "<<<<<<< HEAD\na: ENC[x]\n=======\na: ENC[y]\n>>>>>>> main\n", FileForm.CONFLICTED),
        ("s.env", "<<<<<<< HEAD\r\nA=ENC[x]\r\n=======\r\nA=ENC[y]\r\n>>>>>>> main\r\n", FileForm.CONFLICTED),
        ("s.yaml", "a: ENC[x]\n---\nb: ENC[x]", FileForm.OPAQUE),
        ("s.env", "version https://git-lfs.github.com/spec/v1\n", FileForm.OPAQUE),
    ],
)
def test_form(name, text, form):
    assert parse_sops_file(text.encode(), name).form is form


@pytest.mark.parametrize(
    ("base", "ours", "theirs", "is_missing"),
    [
        pytest.param(1, 1, 2, True, id="rotated upstream"),
        pytest.param(2, 2, 1, True, id="reverted upstream"),
        pytest.param(1, 2, 1, False, id="rollback"),
        pytest.param(1, 2, 2, False, id="cherry-picked"),
        pytest.param(1, 3, 2, False, id="hotfix with an earlier rotation"),
        pytest.param(1, 2, 3, True, id="hotfix with a later rotation"),
    ],
)
def test_missing_changes(base, ours, theirs, is_missing):
    files = (SopsFile({"key": str(version)}, Instant(version)) for version in (base, ours, theirs))
    assert bool(missing_changes(*files)) == is_missing


@pytest.mark.parametrize(("ours", "theirs"), [(None, Instant(1)), (Instant(1), None)])
def test_their_change_is_missing_if_the_order_of_the_edits_is_unknown(ours, theirs):
    assert missing_changes(SopsFile(), SopsFile({"key": "1"}, ours), SopsFile({"key": "2"}, theirs)) == {"key"}
