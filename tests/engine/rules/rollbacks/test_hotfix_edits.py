"""Whether a later version has made, rewritten or missed a hotfix's edits. In these texts, `;` separates lines."""

import random

from nyl.engine.rules.rollbacks import hotfix_edits
from nyl.engine.rules.rollbacks.hotfix_edits import EditOutcome, compare, spec_texts
from tests.engine.rules.tables import table

MADE, REWRITTEN, MISSING = EditOutcome
BASE = "db {;memory = 512;image = v1;zone = a;}"
FIXED = BASE.replace("512", "2048")
ENCRYPTED = BASE.replace("image", "encrypted = true;image")
ALARM = ";alarm {;limit = 90;email = ops;}"
QUEUE = ";queue {;length = 5;}"


def texts(files):
    files = {"main.tf": files} if isinstance(files, str) else files
    return {name: text.encode().split(b";") for name, text in files.items()}


def outcome(base, hotfix, source, *between):
    return max(compare(texts(base), texts(hotfix), texts(source), list(map(texts, between))).values())


@table(
    "source, expected",
    {
        "squashed": (FIXED, MADE),
        "with an edit of the next line": (FIXED.replace("v1", "v2"), MADE),
        "realigned and commented": (FIXED.replace("memory =", "# for the cache;memory   ="), MADE),
        "in a renamed file": ({"db.tf": FIXED}, MADE),
        "another value": (BASE.replace("512", "1024"), REWRITTEN),
        "another value, and the old one in a new block": (BASE.replace("512", "1024") + ";x {;memory = 512", REWRITTEN),
        "another value in a renamed file": ({"db.tf": BASE.replace("512", "1024")}, REWRITTEN),
        "the block is deleted": ("", REWRITTEN),
        "unchanged": (BASE, MISSING),
        "an edit of the next line": (BASE.replace("v1", "v2"), MISSING),
        "only a comma is added": (BASE.replace("512", "512,"), MISSING),
        "only a comment is added": (BASE.replace("512", "512 #the plan's limit"), MISSING),
        "squashed with a comma and a comment": (FIXED.replace("2048", "2048, // MiB"), MADE),
        "a line is inserted before it": (BASE.replace("memory", "cpu = 2;memory"), MISSING),
        "the same line in another block": (BASE + ";cache {;memory = 2048;}", MISSING),
        "the file is only renamed": ({"db.tf": BASE}, MISSING),
        "the line is only moved": ({"main.tf": BASE.replace("memory = 512;", ""), "db.tf": "memory = 512"}, MISSING),
    },
)
def test_a_changed_line(source, expected):
    assert outcome(BASE, FIXED, source) is expected


@table(
    "source, expected",
    {
        "squashed": (ENCRYPTED, MADE),
        "in a renamed file": ({"db.tf": ENCRYPTED}, MADE),
        "another value": (ENCRYPTED.replace("true", "var.encrypted"), REWRITTEN),
        "further down": (BASE.replace("}", "encrypted = true;}"), REWRITTEN),
        "the block is deleted": ("", REWRITTEN),
        "unchanged": (BASE, MISSING),
        "another line in its place": (BASE.replace("image", "cpu = 2;image"), MISSING),
        "the next line is deleted": (BASE.replace("image = v1;", ""), MISSING),
        "both neighbours are changed": (BASE.replace("512", "1").replace("v1", "v2"), MISSING),
        "the same line in a new block": (BASE + ";disk {;encrypted = true;}", MISSING),
        "the file is only renamed": ({"db.tf": BASE}, MISSING),
    },
)
def test_an_added_line(source, expected):
    assert outcome(BASE, ENCRYPTED, source) is expected


@table(
    "source, expected",
    {
        "after another new block": (BASE + QUEUE + ALARM, MADE),
        "moved to another file": ({"main.tf": BASE, "alarms.tf": ALARM}, MADE),
        "another value": (BASE + ALARM.replace("90", "80"), REWRITTEN),
        "another block in its place": (BASE + QUEUE, MISSING),
        "only a part": (BASE + ALARM.replace("email = ops;", ""), MISSING),
    },
)
def test_an_appended_block(source, expected):
    assert outcome(BASE, BASE + ALARM, source) is expected


@table(
    "source, expected",
    {
        "deleted too": (BASE.replace("v1", "v2"), MADE),
        "only edited": (BASE + ALARM.replace("90", "80"), MISSING),
        "moved to another file": ({"main.tf": BASE, "alarms.tf": ALARM}, MISSING),
    },
)
def test_a_deleted_block(source, expected):
    assert outcome(BASE + ALARM, BASE, source) is expected


@table(
    "line, source, expected",
    {
        "a setting is deleted next to an edit": ("memory = 512", "db {;image = v2;zone = a;}", MADE),
        "a setting has another value": ("memory = 512", FIXED, REWRITTEN),
        "another line is deleted": ("db {", BASE.replace("db {;", ""), MADE),
        "another line is replaced": ("db {", BASE.replace("db", "cache"), REWRITTEN),
    },
)
def test_a_deleted_line(line, source, expected):
    assert outcome(BASE, BASE.replace(f"{line};", ""), source) is expected


@table(
    "hotfix",
    {
        "a distant line": FIXED.replace("zone = a", "zone = b"),
        "the next line": FIXED.replace("v1", "v2"),
        "an added line": FIXED.replace("image", "swap = 1;image"),
        "another file": {"main.tf": FIXED, "alarms.tf": ALARM},
    },
)
def test_a_source_with_only_some_edits_misses_the_hotfix(hotfix):
    assert outcome(BASE, hotfix, FIXED) is MISSING


@table("between, expected", {"reverted": (FIXED, REWRITTEN), "never made": (BASE.replace("v1", "v2"), MISSING)})
def test_an_edit_is_not_missing_if_a_person_has_reverted_it(between, expected):
    assert outcome(BASE, FIXED, BASE, between) is expected


def test_the_history_does_not_weaken_an_edit_that_the_source_has():
    assert outcome(BASE, FIXED, FIXED, FIXED) is MADE


@table("source, expected", {"squashed": ("a:;  b: 1", MADE), "unchanged": ("a:;b: 1", MISSING)})
def test_a_hotfix_of_only_indentation_counts(source, expected):
    assert outcome("a:;b: 1", "a:;  b: 1", source) is expected


@table(
    "values, expected",
    {
        "squashed": ({"size": 2, "hosts": ["a", "b"]}, MADE),
        "another value": ({"size": 3, "hosts": ["a", "b"]}, REWRITTEN),
        "the value in another field": ({"count": 2, "hosts": ["a", "b"]}, MISSING),
        "another item": ({"size": 2, "hosts": ["a", "c"]}, MISSING),
    },
)
def test_each_field_of_a_spec_is_compared(values, expected):
    base, hotfix, source = ({"values": each} for each in ({"hosts": ["a"]}, {"size": 2, "hosts": ["a", "b"]}, values))
    outcomes = compare(spec_texts(base), spec_texts(hotfix), spec_texts(source))
    assert (sorted(outcomes), max(outcomes.values())) == (["spec.values.hosts", "spec.values.size"], expected)


def test_generated_edits_of_distant_lines_have_their_own_outcomes():
    for seed in range(50):
        rng = random.Random(seed)
        base, hotfix, source, expected = {}, {}, {}, {}
        for name in ("a.tf", "b.tf"):
            outcomes = rng.choices(list(EditOutcome), weights=[20, 2, 1], k=10)
            expected[name] = max(outcomes)
            # The hotfix either changes a block's `size` from 1 to 2, or adds it.
            old_lines = rng.choices([[b"size = 1"], []], k=len(outcomes))
            new_lines = [
                ([b"size = 2"], [b"size = 3"], old)[each] for each, old in zip(outcomes, old_lines, strict=True)
            ]
            base[name] = blocks(name, old_lines)
            hotfix[name] = blocks(name, [[b"size = 2"]] * len(outcomes))
            source[name] = blocks(name, new_lines)
        assert compare(base, hotfix, source) == expected, f"seed {seed}"


def blocks(name, sizes):
    """Return a block around each list of `size` lines. Each setting's name is unique to its block."""
    lines = ([b"block {", b"first = 1", *size, b"last = 1", b"}"] for size in sizes)
    return [f"{name}{number}".encode() + line for number, block in enumerate(lines) for line in block]


def test_an_edit_does_not_examine_all_other_edits(monkeypatch):
    examined = []
    names = hotfix_edits._names
    monkeypatch.setattr(hotfix_edits, "_names", lambda lines: examined.extend(lines) or names(lines))
    base = blocks("a", [[]] * 200)
    hotfix = blocks("a", [[b"size = 2", b"zone = a"]] * 200)
    source = blocks("a", [[b"size = 3", b"zone = a"]] * 200)
    assert compare({"a": base}, {"a": hotfix}, {"a": source}) == {"a": REWRITTEN}
    assert len(examined) <= len(source)
