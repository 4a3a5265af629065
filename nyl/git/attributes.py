"""Read files as a clone has them: after a filter such as git-crypt, or a conversion such as `eol=crlf`.

Suppose that .gitattributes has the line `secrets.tfvars filter=git-crypt`. Git then *stores* the file encrypted. On
checkout, the filter's `smudge` command decrypts it, and on `git add`, its `clean` command encrypts it. A filter can
have one `process` command for both instead. A unit that read the stored content would deploy ciphertext.

`FilteredFiles.filters` lists a commit's filtered files, and `FilteredFiles.read` runs the filter for one of them. If
the filter fails, or is not set up in the clone's Git configuration, `read` returns an `UnavailableFile`.

Units run in separate checkouts. `FilteredFiles.checkout_settings` makes Git run the filters there too, and
`FilteredFiles.changed_by_attributes` finds the files that a partial checkout would convert differently.
"""

import os
import posixpath
import re
import shlex
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
lazy from tempfile import TemporaryDirectory

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.objects import ObjectReader
from nyl.git.process import GitResult, command_failed
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing, paths_under

ATTRIBUTES_FILE = ".gitattributes"
_NO_FILTER = (b"unspecified", b"unset", b"set", b"")
"""The values of `git check-attr filter` that are not a filter's name."""
_ANY_FILTER = re.compile(rb"\sfilter=")
_LFS = re.compile(rb"\sfilter=lfs(\s|$)")
_OTHER_THAN_LFS = re.compile(rb"\sfilter=(?!lfs(\s|$))")
_CONVERSION = re.compile(rb"\s(eol=crlf|ident|working-tree-encoding=)")
_ENCRYPTION_TOOL = re.compile(r"crypt|sops|vault|strongbox|gpg|pgp|(\b|_)age(\b|_)", re.IGNORECASE)
_CIPHERTEXT = re.compile(
    rb"\A(\0GITCRYPT|Salted__|U2FsdGVk|age-encryption\.org/|\$ANSIBLE_VAULT;|# STRONGBOX ENCRYPTED"
    rb"|-----BEGIN (AGE ENCRYPTED FILE|PGP MESSAGE)-----)|ENC\[AES256_GCM,data:"
)
"""The markers of git-crypt, OpenSSL (as in transcrypt), age, Ansible Vault, Strongbox, GnuPG and SOPS."""
_FALSE = (None, "false", "no", "off", "0")
_PLAIN_LINE_ENDINGS = (("core.autocrlf", "false"), ("core.eol", "lf"))
_TIMEOUT_SECONDS = 60.0


class UnavailableFile(Struct, frozen=True):
    """A file whose filter is not set up or failed."""

    problem: str
    """The filter's name and its problem, such as `git-crypt is not set up` or `sops failed`."""
    fix: str
    uses_stored_content: bool = False
    """Whether units may read the file as Git stores it."""

    def error(self, path: str) -> NylError:
        """Return NYL-SOURCE-INPUT. The message includes the fix, because a unit's failure records only the message."""
        message = f"Cannot read {path}, because the Git filter {self.problem}: {self.fix}."
        return NylError(Code.SOURCE_INPUT, message, self.fix)


FilteredContents = Mapping[str, bytes | UnavailableFile]
"""The contents of filtered files, by path."""


def committed_filters(
    repository: Repository, objects: ObjectReader, listing: TreeListing, paths: Collection[str]
) -> dict[str, str]:
    """Return the filter that a commit assigns to each path. Unlike `content_filters`, this excludes no filter."""
    files = attribute_files(objects, listing)
    if not paths or not _attributes_match(_ANY_FILTER, repository, files):
        return {}
    return _assigned_filters(repository, files, paths)


def attribute_files(objects: ObjectReader, listing: TreeListing) -> dict[str, bytes]:
    """Return the contents of a commit's .gitattributes files, by path."""
    oids = {
        path: entry.oid
        for path, entry in listing.ending_with([ATTRIBUTES_FILE])
        if entry.is_regular and posixpath.basename(path) == ATTRIBUTES_FILE
    }
    contents = objects.read_many(oids.values())
    return {path: contents[oid] for path, oid in oids.items()}


@contextmanager
def git_with_attributes(
    repository: Repository, files: Mapping[str, bytes], settings: Iterable[tuple[str, str]] = ()
) -> Iterator[Callable[..., GitResult]]:
    """Provide a function that runs Git with the .gitattributes `files` instead of those in the working tree.

    `git --attr-source` requires Git 2.41, so the files are written to a temporary working tree.
    """
    gateway = repository.gateway.with_config([("core.bare", "false"), *settings])
    with TemporaryDirectory(prefix="nyl-attributes-") as directory:
        tree = Path(directory).absolute() / "tree"
        tree.mkdir()
        for path, content in files.items():
            if {"", ".."}.isdisjoint(path.split("/")):  # Git never checks out other paths.
                (tree / path).parent.mkdir(parents=True, exist_ok=True)
                (tree / path).write_bytes(content)
        options = [f"--git-dir={repository.git_dir}", f"--work-tree={tree}"]
        empty_index = {"GIT_INDEX_FILE": str(tree.with_name("index"))}
        yield lambda *arguments, stdin=b"": gateway.run(
            [*options, *arguments], tree, stdin, _TIMEOUT_SECONDS, empty_index
        )


class FilteredFiles:
    """A commit's filtered files, except those in Git LFS. Their contents are kept only in memory. Thread-safe.

    The attributes come from the commit and the filter commands from the clone. Commands run in `root`, which defaults
    to the clone's working tree.
    """

    def __init__(
        self, repository: Repository, objects: ObjectReader, listing: TreeListing, root: Path | None = None
    ) -> None:
        self.listing = listing
        self._repository = repository
        self._root = root or repository.root or repository.git_dir
        self._attributes = attribute_files(objects, listing)
        self._lock = threading.Lock()
        self._contents: dict[str, bytes | UnavailableFile] = {}
        self._not_set_up_by_filter: dict[str, UnavailableFile] = {}

    @cached_property
    def filters(self) -> Mapping[str, str]:
        """The name of each file's filter, by path."""
        found = content_filters(self._repository, self._attributes, self.listing)
        return {path: name for path, name in found.items() if self.listing[path].is_regular}

    @cached_property
    def lfs_files(self) -> tuple[str, ...]:
        """The files in Git LFS. A unit's checkout has their pointer files instead of their contents."""
        is_used = _attributes_match(_LFS, self._repository, self._attributes)
        found = _assigned_filters(self._repository, self._attributes, self.listing) if is_used else {}
        return tuple(path for path, name in found.items() if name == "lfs")

    def read(self, path: str) -> bytes | UnavailableFile:
        """Return the content of a file in `filters`."""
        with self._lock:
            if path not in self._contents:
                self._contents[path] = self._smudge(path, self.filters[path])
            return self._contents[path]

    @cached_property
    def checkout_settings(self) -> tuple[tuple[str, str], ...]:
        """The Git configuration for a unit's checkout, so that `git reset --hard` there does not write ciphertext.

        Git runs each filter as the clone does, and fails if it cannot. A filter is omitted if it is not set up and
        units may read its files as Git stores them.
        """
        names = (name for name in sorted(set(self.filters.values())) if not self._uses_stored_content(name))
        return tuple(setting for name in names for setting in self._settings(name))

    def stored_headers(self, name: str) -> Iterable[bytes]:
        """Return the first kilobytes of the stored content of each file that has the filter `name`."""
        oids = (self.listing[path].oid for path, other in self.filters.items() if other == name)
        with ObjectReader(self._repository) as objects:
            return objects.read_headers(oids).values()

    def changed_by_attributes(self, paths: Iterable[str], checked_out: Iterable[str]) -> list[str]:
        """Return the `paths` that have different bytes in a checkout of only `checked_out` than in a full clone.

        For example, a checkout of only `vpc/` lacks the root's .gitattributes, and so ignores its `*.bat eol=crlf`.
        """
        candidates = [path for path in paths if path in self._convertible]
        if not candidates:
            return []
        partial_attributes = {path: self._attributes[path] for path in paths_under(self._attributes, checked_out)}
        in_checkout = self._convert(candidates, partial_attributes)
        in_clone = self._convert(candidates, self._attributes)
        return [path for path, partial, full in zip(candidates, in_checkout, in_clone, strict=True) if partial != full]

    @cached_property
    def _convertible(self) -> set[str]:
        """The files without a filter that Git may convert when it checks them out."""
        if not _attributes_match(_CONVERSION, self._repository, self._attributes):
            return set()
        names = ("eol", "ident", "working-tree-encoding")
        values = _check_attributes(self._repository, self._attributes, self.listing, names)
        found = {path for path, value in values if value not in (b"unspecified", b"unset", b"lf")}
        files = (path for path in found - {*self.filters, *self.lfs_files} if self.listing[path].is_regular)
        return {path for path in files if "\n" not in path}  # `git cat-file --batch` reads lines

    def _convert(self, paths: Iterable[str], attributes: Mapping[str, bytes]) -> list[bytes]:
        """Return the content that Git would check out for each path, given the .gitattributes files `attributes`."""
        # Git's default header has the size before conversion, which does not show where a result ends. So use a random
        # string as the header, and split the output there.
        separator = os.urandom(16).hex()
        arguments = ("cat-file", "--filters", f"--batch={separator}")
        requests = os.fsencode("".join(f"{self.listing[path].oid} {path}\n" for path in paths))
        with git_with_attributes(self._repository, attributes, _PLAIN_LINE_ENDINGS) as git:
            result = git(*arguments, stdin=requests)
        if result.code != 0:
            raise command_failed(arguments, result)
        return result.stdout.split(separator.encode())[1:]

    def _not_set_up(self, name: str) -> UnavailableFile:
        if name not in self._not_set_up_by_filter:
            is_usable = not is_required_or_encrypting(self._repository, name, lambda: self.stored_headers(name))
            fix = setup_advice(self._repository, name)
            self._not_set_up_by_filter[name] = UnavailableFile(f"{name} is not set up", fix, is_usable)
        return self._not_set_up_by_filter[name]

    def _uses_stored_content(self, name: str) -> bool:
        return not filter_commands(self._repository, name) and self._not_set_up(name).uses_stored_content

    def _settings(self, name: str) -> list[tuple[str, str]]:
        """Return the configuration that runs a filter in the clone, where it finds its keys and scripts."""
        root = shlex.quote(str(self._root))
        git_dir = shlex.quote(str(self._repository.git_dir))
        enter_clone = f"cd {root} || exit; unset GIT_WORK_TREE GIT_INDEX_FILE; export GIT_DIR={git_dir}; "
        commands = {}
        for key, command in filter_commands(self._repository, name).items():
            # Git expands `%f` in `clean` and `smudge` commands, so a `%` in the directories must be escaped there.
            prefix = enter_clone if key == "process" else enter_clone.replace("%", "%%")
            commands[key] = prefix + command
        # Without `required`, Git returns the stored content if the filter fails. With it, Git needs a `clean` command,
        # so that defaults to `cat`, which changes nothing.
        settings = {"clean": "cat", **commands, "required": "true"}
        return [(f"filter.{name}.{key}", value) for key, value in settings.items()]

    def _smudge(self, path: str, name: str) -> bytes | UnavailableFile:
        if not filter_commands(self._repository, name):
            return self._not_set_up(name)
        settings = [*self._settings(name), *_PLAIN_LINE_ENDINGS]
        # Only the .gitattributes files in the path's parent directories can apply.
        attributes = {file: text for file, text in self._attributes.items() if path.startswith(file.rpartition("/")[0])}
        arguments = ("cat-file", "--filters", f"--path={path}", self.listing[path].oid)
        with git_with_attributes(self._repository, attributes, settings) as git:
            result = git(*arguments)
        if result.code != 0:
            # Omit Git's message, because it quotes the filter's command, which can contain a password.
            return UnavailableFile(f"{name} failed", f"run `git {shlex.join(arguments)}` to see the error")
        return result.stdout


def content_filters(repository: Repository, files: Mapping[str, bytes], paths: Iterable[str]) -> dict[str, str]:
    """Return the filter of each path whose content may differ from its blob, given the .gitattributes `files`.

    Git LFS is excluded, and so is a filter that the clone configures to leave checkouts unchanged, such as nbstripout.
    """
    found = _assigned_filters(repository, files, paths) if may_filter(repository, files) else {}
    names = {name for name in set(found.values()) - {"lfs"} if not _checks_out_unchanged(repository, name)}
    return {path: name for path, name in found.items() if name in names}


def may_filter(repository: Repository, files: Mapping[str, bytes]) -> bool:
    """Return whether the .gitattributes `files` or the clone assign a filter other than Git LFS. Starts no process."""
    return _attributes_match(_OTHER_THAN_LFS, repository, files)


def filter_commands(repository: Repository, name: str) -> dict[str, str]:
    """Return the `clean`, `smudge` and `process` commands that the clone configures for a filter."""
    settings = {key: repository.config(f"filter.{name}.{key}") for key in ("clean", "smudge", "process")}
    return {key: command for key, command in settings.items() if command}


def is_required_or_encrypting(repository: Repository, name: str, stored: Callable[[], Iterable[bytes]]) -> bool:
    """Return whether a filter's files are unusable without it. `stored` returns their contents as Git stores them.

    If a filter is not set up, Git checks out the stored content, unless the filter is marked `required`. nyl also
    requires a filter whose name or files suggest encryption, or a unit could deploy ciphertext unnoticed.
    """
    if repository.config(f"filter.{name}.required") not in _FALSE or _ENCRYPTION_TOOL.search(name):
        return True
    return any(map(_CIPHERTEXT.search, stored()))


def setup_advice(repository: Repository, name: str) -> str:
    """Return the instruction for setting up a filter."""
    if repository.root is not None and name.startswith("git-crypt"):
        return "run `git-crypt unlock`"
    scope = "this clone's" if repository.root is not None else "your global"
    return f"set `filter.{name}.smudge` and `filter.{name}.clean` in {scope} Git configuration"


def _assigned_filters(repository: Repository, files: Mapping[str, bytes], paths: Iterable[str]) -> dict[str, str]:
    values = _check_attributes(repository, files, paths, ["filter"])
    return {path: os.fsdecode(value) for path, value in values if value not in _NO_FILTER}


def _check_attributes(
    repository: Repository, files: Mapping[str, bytes], paths: Iterable[str], names: Iterable[str]
) -> Iterator[tuple[str, bytes]]:
    """Return each path with the value of each named attribute."""
    arguments = ("check-attr", "-z", "--stdin", *names)
    with git_with_attributes(repository, files) as git:
        result = git(*arguments, stdin=os.fsencode("".join(f"{path}\0" for path in paths)))
    if result.code != 0:
        raise command_failed(arguments, result)
    values = result.stdout.split(b"\0")[:-1]
    return zip(map(os.fsdecode, values[::3]), values[2::3], strict=True)


def _attributes_match(pattern: re.Pattern[bytes], repository: Repository, files: Mapping[str, bytes]) -> bool:
    """Return whether `pattern` occurs in the .gitattributes `files` or in the clone's `.git/info/attributes`."""
    contents = list(files.values())
    with suppress(OSError):
        contents.append((repository.common_dir / "info" / "attributes").read_bytes())
    return any(map(pattern.search, contents))


def _checks_out_unchanged(repository: Repository, name: str) -> bool:
    commands = filter_commands(repository, name)
    return bool(commands) and "process" not in commands and commands.get("smudge", "cat") == "cat"
