"""Give a unit's temporary checkout a disposable `.git` directory, so that its Git commands work as they do in a clone.

Suppose that a script runs `git describe`, and then `git tag`. It must see the real repository's tags, but not add any:

1. `ref_snapshot` reads the real repository's refs, from which the caller builds a `Clone`.
2. `GitDirectory.restore` writes that `Clone` as a `.git` directory, and writes it again after a unit has changed it.

`metadata_outside` moves the directory out of the checkout while a program hashes the files.
"""

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import Struct

from nyl.git.attributes import FilteredFiles
from nyl.git.bare import lay_bare
from nyl.git.local_refs import list_refs
from nyl.git.repository import Repository
from nyl.git.worktree.scans import Scan, remove, scan

_COPIED_NAMESPACES = ("refs/heads/", "refs/tags/", "refs/remotes/")
_FETCHED_NAMESPACE = "refs/nyl-fetched/"
_FETCHED_TAG = re.compile(rf"{_FETCHED_NAMESPACE}[^/]+/(refs/tags/.+)")
"""A tag that nyl fetched into its private namespace, such as `refs/nyl-fetched/<digest>/refs/tags/v1`."""
_SYMBOLIC_PREFIX = "ref: "
_CONFIG = (
    "[core]\n\tbare = false\n\tautocrlf = false\n\tfsmonitor = false\n[gc]\n\tauto = 0\n[submodule]\n\tactive = .\n"
)
_ORIGIN_CONFIG = """[remote "origin"]
\turl = "{url}"
\tpushurl = /dev/null/nyl-checkouts-cannot-push
\tfetch = +refs/heads/*:refs/remotes/origin/*
"""


class Clone(Struct, frozen=True):
    """The description of one repository in a checkout: the top-level repository or a submodule."""

    path: str
    """A submodule's path from the checkout's root, or "" for the top-level repository."""
    repository: Repository
    """The real repository, which has the objects."""
    commit: str
    url: str | None
    """The URL of the remote `origin`."""
    files: Mapping[str, str]
    """The contents of HEAD, the refs and the shallow boundary, by path in `.git`."""
    filtered: FilteredFiles | None = None
    """A submodule's files that pass through a Git filter, such as git-crypt."""
    filter_settings: tuple[tuple[str, str], ...] = ()
    """The names and values of settings such as `filter.git-crypt.smudge`, for a unit's Git commands."""


def ref_snapshot(repository: Repository, commit: str) -> dict[str, str]:
    """Return the files that give a checkout of `commit` the repository's branches and tags, by path in `.git`.

    HEAD is on the repository's current branch if that branch points to `commit`. Otherwise it is detached.
    """
    all_refs = _read_refs(repository)
    fetched_tags = {match[1]: value for ref, value in all_refs.items() if (match := _FETCHED_TAG.fullmatch(ref))}
    refs = fetched_tags | {ref: value for ref, value in all_refs.items() if ref.startswith(_COPIED_NAMESPACES)}
    symbolic = {ref: value for ref, value in refs.items() if value.startswith(_SYMBOLIC_PREFIX)}
    head = _read(repository.git_dir / "HEAD")
    files = {
        "HEAD": head if refs.get(head.removeprefix(_SYMBOLIC_PREFIX)) == commit else commit,
        "packed-refs": "\n".join(f"{oid} {ref}" for ref, oid in sorted(refs.items()) if ref not in symbolic),
        "shallow": _read(repository.common_dir / "shallow"),
        **symbolic,
    }
    return {name: f"{text}\n" for name, text in files.items() if text}


class GitDirectory:
    """A checkout's disposable `.git` directory at `path`. It gets a copy of the Git index file `index`.

    It reads the real repository's objects through `objects/info/alternates`, and shares no refs or hooks with it. Of
    that repository's configuration, it has only the filters and the remote's URL.
    """

    def __init__(self, path: Path, clone: Clone, index: Path) -> None:
        self._path = path
        self._clone = clone
        self._index = index
        self._written: Scan | None = None
        """The metadata of the directory's files after it was last written."""

    def restore(self) -> bool:
        """Write the directory unless it is unchanged since the last call. Return True if written. Raises OSError."""
        is_directory = self._path.is_dir() and not self._path.is_symlink()
        if is_directory and scan(self._path) == self._written:
            return False
        if os.path.lexists(self._path):
            remove(self._path)
        repository = self._clone.repository
        # Create an empty bare repository that borrows the objects. `_config` then makes it non-bare.
        lay_bare(self._path, repository.object_format, repository.common_dir / "objects")
        config = (self._path / "config").read_text() + _config(self._clone) + self._include_filters()
        for name, text in {**self._clone.files, "config": config}.items():
            file = self._path / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(text.encode(errors="surrogateescape"))
            os.utime(file, (1, 1))  # Any later write changes the timestamp, even within one clock tick.
        shutil.copy2(self._index, self._path / "index")
        self._written = scan(self._path)
        return True

    def _include_filters(self) -> str:
        """Write the filter settings to a file next to `index`, and return the configuration that includes the file.

        The file is outside the checkout, because a filter's command can contain a password and a unit may publish its
        checkout.
        """
        if not self._clone.filter_settings:
            return ""
        file = self._index.absolute().with_name("filters")
        file.write_bytes(os.fsencode("".join(_format_setting(*setting) for setting in self._clone.filter_settings)))
        return f'[include]\n\tpath = "{_escaped(str(file))}"\n'


@contextmanager
def metadata_outside(checkout: Path) -> Iterator[None]:
    """Move `.git` to the checkout's parent directory for the duration of the block, and then delete it.

    Git commands still find it there, but a program that hashes all files in the checkout does not include it.
    It need not move back, because `GitDirectory.restore` writes it again. No other checkout may have the same parent.
    """
    inside = checkout / ".git"
    outside = checkout.parent / ".git"
    if not inside.is_dir():
        yield
        return
    inside.rename(outside)
    try:
        with (outside / "config").open("a", encoding="utf-8") as config:
            config.write(f"\n[core]\nworktree = ../{checkout.name}\n")
        yield
    finally:
        remove(outside)


def _read_refs(repository: Repository) -> dict[str, str]:
    """Return each ref's value: an object ID, or `ref: <target>` for a symbolic ref."""
    common = repository.common_dir
    namespaces = (*_COPIED_NAMESPACES, _FETCHED_NAMESPACE)
    if (common / "reftable").is_dir():
        return list_refs(repository, *namespaces)
    # Loose refs are read first, so that a concurrent `git pack-refs` cannot hide one.
    loose: dict[str, str] = {}
    for namespace in namespaces:
        for file in _ref_files(common / namespace):
            value = _read(file)
            if re.fullmatch(r"[0-9a-f]{40,64}|ref: .+", value):
                loose[str(file.relative_to(common))] = value
    packed = re.findall(r"^([0-9a-f]+) (.+)$", _read(common / "packed-refs"), re.MULTILINE)
    return {ref: oid for oid, ref in packed} | loose


def _ref_files(directory: Path) -> Iterator[Path]:
    for parent, _, names in os.walk(directory):
        yield from (Path(parent, name) for name in names if not name.endswith(".lock"))


def _read(file: Path) -> str:
    with suppress(FileNotFoundError):
        return os.fsdecode(file.read_bytes().strip())
    return ""


def _config(clone: Clone) -> str:
    return _CONFIG + (_ORIGIN_CONFIG.format(url=_escaped(_public_url(clone.url))) if clone.url else "")


def _format_setting(name: str, value: str) -> str:
    """Format a setting with a subsection, such as `filter.git-crypt.smudge`."""
    section, _, rest = name.partition(".")
    subsection, _, key = rest.rpartition(".")
    return f'[{section} "{_escaped(subsection)}"]\n\t{key} = "{_escaped(value)}"\n'


def _escaped(value: str) -> str:
    return re.sub(r'["\\]', r"\\\g<0>", value).replace("\n", "\\n")


def _public_url(url: str) -> str:
    """Remove credentials and the query, but keep an SSH user name."""
    if "://" not in url or re.match(r"ssh://[^:/]*@", url):
        return url
    return re.sub(r"://[^/]*@", "://", url).partition("?")[0]
