"""The files and patterns that a receipt records for a Command."""

import pytest

from nyl.engine.prepare.environments.read_files import reads_at, record_reads
from nyl.git.trees import TreeEntry, TreeListing

BLOB = "1" * 40


def listing(*paths: str) -> TreeListing:
    return TreeListing.of(dict.fromkeys(paths, TreeEntry("100644", BLOB)))


@pytest.mark.parametrize(
    ("opened", "patterns"),
    [
        ("db/ db/1.sql db/2.sql db/README db/old/ db/old/0.sql", ["db/**"]),
        ("db/ db/1.sql db/2.sql", ["db/*.sql"]),
        ("db/ db/1.sql", []),
        ("db/1.sql db/2.sql", []),
    ],
    ids=["all files", "all with one suffix", "some files", "not listed"],
)
def test_new_files_count_if_a_script_read_every_match_in_a_listed_directory(opened: str, patterns: list[str]) -> None:
    files = [path for path in opened.split() if not path.endswith("/")]
    entries = listing("db/1.sql", "db/2.sql", "db/README", "db/old/0.sql")

    assert record_reads(files, set(opened.split()), entries) == dict.fromkeys(patterns, "") | dict.fromkeys(files, BLOB)


def test_a_suffix_pattern_matches_only_in_its_directory() -> None:
    present = reads_at({"db/*.sql": "", "db/1.sql": BLOB}, listing("db/2.sql", "db/README", "db/old/0.sql"))

    assert present == {"db/*.sql": "", "db/2.sql": BLOB}


def test_a_name_that_is_not_text_is_left_out() -> None:
    files = ["db/1.sql", "db/caf\udce9"]
    recorded = record_reads(files, {"db/", *files}, listing(*files))

    assert recorded == reads_at(recorded, listing(*files)) == {"db/**": "", "db/1.sql": BLOB}


def test_too_many_files_are_not_recorded() -> None:
    files = [str(number) for number in range(5001)]

    assert record_reads(files, set(files), listing(*files)) == {}
