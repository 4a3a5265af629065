"""Which files a glob selects, and which it must not."""

import re
from itertools import product
from typing import cast
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pathspec import PathSpec

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.content import CommitContent
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing
from nyl.units.ignoring import ignore_rules
from tests.engine.builders import S

FILE, PROGRAM, LINK, MODULE = "100644", "100755", "120000", "160000"
FILES = ("nyl.toml", "run.sh", "app/a.txt", "app/b.yaml", "app/deep/c.txt", "lib/x[1].txt", "lib/äöü.txt", "zz")


def content(*files: str, folder: str = "", **odd: str) -> CommitContent:
    """A commit of some files; `odd` gives modes of others."""
    modes = dict.fromkeys(files or FILES, FILE) | odd
    lines = [f"{modes[path]} {'a' * 40}\t{path}\0" for path in sorted(modes, key=str.encode)]
    return CommitContent(cast(Repository, None), S, folder, TreeListing("".join(lines).encode()))


def matched(glob: str, where: CommitContent | None = None) -> list[str]:
    return [each.path for each in (where or content()).match(glob)]


@pytest.mark.parametrize(
    ("glob", "paths"),
    [
        ("run.sh", ["run.sh"]),
        ("./run.sh", ["run.sh"]),
        ("/run.sh", ["run.sh"]),
        ("app", ["app/a.txt", "app/b.yaml", "app/deep/c.txt"]),
        ("app/", ["app/a.txt", "app/b.yaml", "app/deep/c.txt"]),
        ("app/*.txt", ["app/a.txt"]),
        ("app/**", ["app/a.txt", "app/b.yaml", "app/deep/c.txt"]),
        ("app/**/*.txt", ["app/a.txt", "app/deep/c.txt"]),
        ("**/*.txt", ["app/a.txt", "app/deep/c.txt", "lib/x[1].txt", "lib/äöü.txt"]),
        ("app/?.yaml", ["app/b.yaml"]),
        ("app/[ab].*", ["app/a.txt", "app/b.yaml"]),
        ("*.sh", ["run.sh"]),
        ("*", ["nyl.toml", "run.sh", "zz"]),
        ("app/*", ["app/a.txt", "app/b.yaml"]),
        ("lib/x[1].txt", ["lib/x[1].txt"]),
        ("lib/x\\[1].*", ["lib/x[1].txt"]),
        ("lib/x\\[1\\]**", ["lib/x[1].txt"]),
        ("lib/ä*", ["lib/äöü.txt"]),
        ("app/../run.sh", ["run.sh"]),
        ("/", sorted(FILES, key=lambda each: each.encode())),
    ],
)
def test_globs_select_files(glob: str, paths: list[str]) -> None:
    assert matched(glob) == paths


@pytest.mark.parametrize(
    ("glob", "paths"),
    [
        ("pages/[id]", ["pages/[id]/a.ts", "pages/[id]/c.ts"]),
        ("pages/[id]/**", ["pages/[id]/a.ts", "pages/[id]/c.ts"]),
        ("**/[id]/[ab].ts", ["pages/[id]/a.ts"]),
        ("pages/{[id],d}/a.*", ["pages/[id]/a.ts"]),
        ("pages/[[...user-id]].*", ["pages/[[...user-id]].ts"]),
        ("pages/[hi]/**", ["pages/i/a.ts"]),
    ],
)
def test_brackets_are_literal_where_the_name_exists(glob: str, paths: list[str]) -> None:
    assert (
        matched(glob, content("pages/[id]/a.ts", "pages/[id]/c.ts", "pages/i/a.ts", "pages/[[...user-id]].ts")) == paths
    )


@pytest.mark.parametrize("glob", ["nothing", "app/*.md", "app/a.txt/x", "RUN.sh", "**/none"])
def test_a_glob_without_files_is_an_error_that_names_the_commit(glob: str) -> None:
    with pytest.raises(NylError, match=S) as caught:
        matched(glob)
    assert caught.value.diagnostic.code is Code.SOURCE_INPUT


def test_paths_are_relative_to_the_projects_directory_or_rooted_with_a_slash() -> None:
    here = content("deploy/run.sh", "run.sh", folder="deploy")
    assert [(each.path, each.name) for each in here.match("run.sh")] == [("deploy/run.sh", "run.sh")]
    assert [(each.path, each.name) for each in here.match("/run.sh")] == [("run.sh", "/run.sh")]
    assert matched("../run.sh", here) == ["run.sh"]


def test_a_directory_of_a_similar_name_is_not_inside_the_project() -> None:
    here = content("deploy/a", "deployment/a", folder="deploy")
    assert [each.name for each in here.match("/deployment/a")] == ["/deployment/a"]


@pytest.mark.parametrize("path", ["..", "../x", "/../x", "app/../../x", "/.."])
def test_a_path_that_leaves_the_repository_is_rejected(path: str) -> None:
    with pytest.raises(NylError) as caught:
        content().rooted(path)
    assert caught.value.diagnostic.code is Code.PATH_REFUSED


@pytest.mark.parametrize("glob", ["link", "link/x", "link/*.txt", "app/link"])
def test_a_path_through_a_symlink_is_rejected(glob: str) -> None:
    where = content("app/a", **{"link": LINK, "app/link": LINK})
    with pytest.raises(NylError, match="symlink"):
        matched(glob, where)


def test_a_submodule_that_is_selected_is_rejected() -> None:
    with pytest.raises(NylError, match="submodule vendor/lib"):
        matched("vendor", content("vendor/a", **{"vendor/lib": MODULE}))
    assert matched("vendor/a", content("vendor/a", **{"vendor/lib": MODULE})) == ["vendor/a"]


@pytest.mark.parametrize("path", ["vendor/lib/a.txt", "vendor/lib/*.txt", "vendor/lib"])
def test_a_path_in_a_submodule_is_rejected_with_its_name(path: str) -> None:
    where = content("vendor/a", **{"vendor/lib": MODULE})
    with pytest.raises(NylError, match="submodule vendor/lib"):
        matched(path, where)
    with pytest.raises(NylError, match="submodule vendor/lib"):
        where.below(path, lambda name: False)


@pytest.mark.parametrize(
    ("glob", "reached"),
    [
        ("vendor/**/*.txt", ["vendor/lib"]),
        ("**/*.txt", ["app/sub", "vendor/lib"]),
        ("*/*/*.txt", ["app/sub", "vendor/lib"]),
        ("v*/l?b/*.txt", ["vendor/lib"]),
        ("vendor/*.txt", []),
        ("vendor/a", []),
        ("**/a/*.txt", ["app/sub", "vendor/lib"]),
        ("app/a/**", []),
    ],
)
def test_a_glob_that_may_select_files_of_a_submodule_reaches_it(glob: str, reached: list[str]) -> None:
    where = content("vendor/a", "vendor/a.txt", **{"vendor/lib": MODULE, "app/sub": MODULE})
    assert list(where.reached_submodules(glob)) == reached


def test_a_name_that_is_not_utf8_is_rejected_readably() -> None:
    listing = TreeListing(f"{FILE} {'a' * 40}\tapp/caf".encode() + b"\xe9\0")
    where = CommitContent(cast(Repository, None), S, "", listing)
    with pytest.raises(NylError, match=r"app/caf\\xe9") as caught:
        matched("app/**", where)
    assert caught.value.diagnostic.code is Code.SOURCE_INPUT
    str(caught.value).encode()


def test_a_link_that_a_glob_selects_is_distinguished_from_a_file() -> None:
    first, second = content("app/a", **{"app/b": LINK}).match("app/*")
    assert (first.symlink, second.symlink) == (False, True)


def test_the_executable_bit_is_seen() -> None:
    first, second = content("a", b=PROGRAM).match("/")
    assert (first.executable, second.executable) == (False, True)


_PART = st.text("ab", min_size=1, max_size=2)
_PATHS = st.lists(_PART, min_size=1, max_size=3).map("/".join)


@pytest.mark.slow
@given(st.frozensets(_PATHS, min_size=1, max_size=6), _PATHS)
def test_a_name_selects_itself_or_everything_under_it(paths: frozenset[str], name: str) -> None:
    files = {each for each in paths if not any(each.startswith(other + "/") for other in paths)}
    files = {each for each in files if not any(other.startswith(each + "/") for other in files)}
    expected = {each for each in files if each == name or each.startswith(name + "/")}
    if expected:
        assert set(matched(name, content(*files))) == expected
    else:
        with pytest.raises(NylError):
            matched(name, content(*files))


def test_a_glob_is_compared_only_with_paths_that_have_its_literal_prefix() -> None:
    files = content(*(f"inputs/unit{number}.txt" for number in range(100)))
    with patch("pathspec.PathSpec.match_file", return_value=True) as compare:
        assert matched("inputs/unit7.*", files) == ["inputs/unit7.txt"]
    assert compare.call_count == 1


_GLOB_PARTS = st.sampled_from(["a", "b", "ä", "/", "*", "**/", "/**", "?", "[ab]", "[!a]", "\\a", " ", "0"])


@given(st.frozensets(st.text("abä0/ ", max_size=5).map("a{}b".format)), st.lists(_GLOB_PARTS, min_size=1, max_size=5))
def test_a_glob_selects_what_matching_every_path_selects(paths: frozenset[str], parts: list[str]) -> None:
    listing, glob = content("b", *(path for path in paths if "//" not in path)).entries, "".join(parts)
    glob = re.sub("/+", "/", f"{glob}*").lstrip("/")
    assert listing.glob(glob) == tuple(PathSpec.from_lines("gitignore", [f"/{glob}"]).match_files(listing))


@pytest.mark.parametrize("glob", ["**/*.s17", "**/svc17/*.py", "*/svc17/**"])
def test_a_leading_wildcard_is_matched_once_and_only_against_likely_paths(glob: str) -> None:
    where = content(*(f"src/svc{number}/{name}" for number in range(10, 99) for name in ("a.py", f"b.s{number}")))
    with patch.object(PathSpec, "match_file", autospec=True, side_effect=PathSpec.match_file) as match_file:
        assert matched(glob, where) == matched(glob, where)
    assert match_file.call_count <= 2


DIRECTORIES = ["/".join(parts) for depth in (1, 2, 3) for parts in product(("a", "a.b", "a0"), repeat=depth)]
NESTED = content("f", *(f"{directory}/f" for directory in DIRECTORIES))
SEGMENTS = st.sampled_from(("a", "a.b", "f", "*", "**", "a*", "a**", "a?", "a[^x]f", "\\a"))
PATTERNS = st.lists(SEGMENTS, min_size=1, max_size=3).map("/".join)


@given(st.sampled_from(("", "*", "a")), st.lists(PATTERNS | PATTERNS.map("!{}".format), max_size=4))
def test_pruning_directories_selects_the_same_files_as_matching_each(first: str, patterns: list[str]) -> None:
    rules = ignore_rules("\n".join((first, *patterns)).encode())
    for prefix in ("", "a/"):
        paths = [path for path in NESTED.entries if path.startswith(prefix)]
        expected = [path for path in paths if not rules.ignores(path.removeprefix(prefix))]
        assert [file.path for file in NESTED.below(prefix, rules.ignores, prunes=rules.prunes)] == expected


@pytest.mark.parametrize("text", ["a", "**/a", "*\n!a0/a", "**\n!a0/**", "**/*\n!a*.json", "!**/f\na"])
def test_an_ignored_directory_is_not_listed(text: str) -> None:
    paths = NESTED.entries.walk("", ignore_rules(text.encode()).prunes)
    assert [path for path in paths if path.split("/")[0] == "a"] == ["a"]


@pytest.mark.parametrize("exception", ["a/f", "*/f", "**/f", "a**f", "a[^x]f", "\\a/f", "?/f"])
def test_an_exception_is_found_in_an_ignored_directory(exception: str) -> None:
    assert "a/f" in NESTED.entries.walk("", ignore_rules(f"*\n!{exception}".encode()).prunes)


def test_units_share_the_search_for_a_glob() -> None:
    where = content()

    def search() -> tuple[object, ...]:
        return where.match("app/**"), where.excluded_paths(["**", "!lib"]), where.selected_paths(["app", "!app/deep"])

    first = search()
    with patch.object(where.entries, "starting_with") as listed:
        assert search() == first
    listed.assert_not_called()


def test_projects_in_one_commit_do_not_share_a_relative_glob() -> None:
    root = content("a.txt", "app/a.txt")
    nested = CommitContent(root.repository, S, "app", root.entries)
    assert [matched("a.txt", where) for where in (root, nested)] == [["a.txt"], ["app/a.txt"]]
    assert [where.excluded_paths(["!a.txt"]) for where in (root, nested)] == [{"a.txt"}, {"app/a.txt"}]
