"""Read and write `_nyl/index.json`, the index of the files that nyl owns in a directory of rendered manifests.

nyl renders a DeploymentTarget (a "target") into a "tree" of files, and publishes the tree to a directory of a Git
branch, the target's "prefix". The index in that directory has the digest of each file:

    {"target": "staging", "files": {"shop/web/service/shop/web.yaml": "9f86d0..."}, ...}

The next publication uses it to delete obsolete files and to detect manual edits. It calls `decode` on the old index,
builds a new one, and writes that with `encode` unless `same_tree` finds no difference.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NoReturn

from msgspec import Struct

from nyl.core.canonical import unique_keys
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.project.resources import ProjectIdentity

VERSION = 1
_SHA256 = re.compile(r"[0-9a-f]{64}")
_COMMIT = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
_CARRIED = "@carried/"
"""Starts the `inputs` key of a file, such as a build's `images.json`, that is copied from the worktree to the tree."""
_PUBLICATION = "@publication/"
"""Starts the `inputs` key of a file that is read from the published tree."""
_STATE_FIELD = "state"
"""The JSON key under which `IndexOwner.place` is stored."""


class IndexPublication(Struct, frozen=True):
    """A tree's destination. `repository` is a URL, or None for the project's repository. `revision` is the branch."""

    repository: str | None
    revision: str
    prefix: str


class OwnerPlace(Struct, frozen=True):
    """Where nyl's state for the publishing unit is stored. This distinguishes the units of different projects."""

    repository: str
    """Identifies the repository in a form that is the same in every clone and has no credentials."""
    ref: str
    path: str = ""

    def __str__(self) -> str:
        return f"{self.path + ' on ' if self.path else ''}{self.ref} of {self.repository}"


@dataclass(frozen=True)
class IndexOwner:
    """The unit that publishes a tree."""

    environment: str = field(compare=False)
    uid: str
    place: OwnerPlace | None = field(default=None, compare=False)
    """None if unknown. Not compared: the UID identifies the owner even after its state moves."""


@dataclass(frozen=True)
class Index:
    """The files that nyl owns under a target's prefix, and their sources.

    Fields with `compare=False` are saved with the next publication, but a change to them does not cause one.
    """

    target: str
    cluster: str
    publication: IndexPublication
    files: Mapping[str, str] = field(default_factory=dict)
    """Path relative to the prefix -> hex digest. Excludes the index itself."""
    inputs: Mapping[str, str] = field(default_factory=dict)
    """Source -> hex digest. A source is a file's path in the repository, or a key such as `@input/shop/web/image`."""
    commit: str | None = None
    """The source commit; None for a worktree with changes."""
    owner: IndexOwner | None = None
    project: ProjectIdentity | None = field(default=None, compare=False)
    """The project that rendered the tree. None if its repository has no URL, and in older indexes."""
    kept: Mapping[str, str] = field(default_factory=dict)
    """Like `files`, for the directories of removed Argo CD Applications that have delete hooks.

    Argo CD reads these hooks from the branch while it deletes the Application, so nyl leaves the files there. Deleting
    them afterwards does not count as a manual edit.
    """
    last_applications: tuple[str, ...] = ()
    """If the tree has no Applications left, the names of the last ones removed. Argo CD may still be deleting them."""
    unconfirmed: tuple[str, ...] = ()
    """The removed Applications that Argo CD deletes only after a person confirms. It may still be waiting."""
    releases: Mapping[str, Any] = field(default_factory=dict, compare=False)
    """`<group>/<release>` -> the record with which a later run can skip rendering that Release. Not validated here."""

    @property
    def paths(self) -> set[str]:
        """The owned and the kept files."""
        return self.files.keys() | self.kept.keys()


def encode(index: Index) -> bytes:
    """Encode an index deterministically, with sorted keys and a final newline."""
    publication = index.publication
    data: dict[str, Any] = {
        "version": VERSION,
        "target": index.target,
        "cluster": index.cluster,
        "publication": {
            "repository": publication.repository,
            "revision": publication.revision,
            "pathPrefix": publication.prefix,
        },
        "owner": index.owner and _owner_data(index.owner),
        "source": {"commit": index.commit},
        "files": dict(index.files),
        "inputs": dict(index.inputs),
    }
    removals = {"kept": dict(index.kept), "lastApplications": index.last_applications, "unconfirmed": index.unconfirmed}
    data |= {name: value for name, value in removals.items() if value}
    if index.releases:
        data["releases"] = dict(index.releases)
    # A local path would make the index differ between machines. `inputs` and the commit then identify the project.
    if index.project is not None and "://" in (index.project.repository or ""):
        data["project"] = {"path": index.project.path, "repository": index.project.repository}
    return (json.dumps(data, indent=2, sort_keys=True, ensure_ascii=False) + "\n").encode()


def decode(data: bytes, label: str = INDEX_PATH) -> Index:
    """Decode an index. `label` names the file in error messages.

    Raises NYL-TREE-INDEX for an unknown version or invalid content. A path outside the prefix is invalid, because it
    would allow unrelated files to be deleted.
    """
    try:
        fields = _Fields(json.loads(data.decode(), object_pairs_hook=unique_keys), label)
    except (ValueError, RecursionError) as error:
        _reject(label, f"it is not valid JSON ({error})")
    version = fields.raw.get("version")
    if type(version) is not int or version != VERSION:
        _reject(
            label,
            f"it has version {version!r}, but only version {VERSION} is supported",
            "use the nyl version that wrote the index",
        )
    publication = fields.inner("publication")
    source = fields.inner("source")
    owner = fields.optional("owner")
    project = fields.optional("project")
    releases = fields.raw.get("releases")
    return Index(
        target=fields.text("target"),
        cluster=fields.text("cluster"),
        publication=IndexPublication(
            publication.optional_text("repository"), publication.text("revision"), publication.text("pathPrefix")
        ),
        files=fields.digests("files", _is_file),
        inputs=fields.digests("inputs", is_key=bool),  # Any non-empty key is valid.
        commit=source.commit("commit"),
        owner=_owner(owner) if owner is not None else None,
        project=ProjectIdentity(project.text("path"), project.optional_text("repository")) if project else None,
        kept=fields.digests("kept", _is_file) if "kept" in fields.raw else {},
        last_applications=fields.texts("lastApplications"),
        unconfirmed=fields.texts("unconfirmed"),
        releases=releases if isinstance(releases, dict) else {},
    )


def _owner_data(owner: IndexOwner) -> dict[str, Any]:
    data: dict[str, Any] = {"environment": owner.environment, "uid": owner.uid}
    if place := owner.place:
        data[_STATE_FIELD] = {"repository": place.repository, "ref": place.ref, "path": place.path}
    return data


def _owner(fields: _Fields) -> IndexOwner:
    state = fields.optional(_STATE_FIELD)
    place = OwnerPlace(state.text("repository"), state.text("ref"), state.text("path")) if state is not None else None
    return IndexOwner(fields.text("environment"), fields.text("uid"), place)


def same_tree(old: Index, new: Index) -> bool:
    """Compare indexes, ignoring the source commit and the difference that `comparable_inputs` removes."""
    return _comparable(old) == _comparable(new)


def comparable_inputs(inputs: Mapping[str, str]) -> dict[str, str]:
    """Rename each `@carried/PATH` key to `@publication/PATH`.

    One run copies `images.json` from the worktree, and the next, without a new build, reads the published copy. Both
    have the same input.
    """
    return {_normalize_key(key): digest for key, digest in inputs.items()}


def _comparable(index: Index) -> Index:
    return replace(index, commit=None, inputs=comparable_inputs(index.inputs), files=dict(index.files))


def _normalize_key(key: str) -> str:
    return _PUBLICATION + key.removeprefix(_CARRIED) if key.startswith(_CARRIED) else key


class _Fields:
    """Validating accessors for one JSON object in the index."""

    def __init__(self, raw: Any, label: str) -> None:
        if not isinstance(raw, dict):
            _reject(label, "a required JSON object is missing or has the wrong type")
        self.raw: dict[str, Any] = raw
        self._label = label

    def inner(self, name: str) -> _Fields:
        return _Fields(self.raw.get(name), self._label)

    def optional(self, name: str) -> _Fields | None:
        return self.inner(name) if self.raw.get(name) is not None else None

    def text(self, name: str) -> str:
        value = self.raw.get(name)
        if not isinstance(value, str):
            _reject(self._label, f"`{name}` must be a string")
        return value

    def optional_text(self, name: str) -> str | None:
        return self.text(name) if self.raw.get(name) is not None else None

    def texts(self, name: str) -> tuple[str, ...]:
        values = self.raw.get(name, [])
        if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
            _reject(self._label, f"`{name}` must be a list of strings")
        return tuple(values)

    def commit(self, name: str) -> str | None:
        value = self.optional_text(name)
        if value is not None and not _COMMIT.fullmatch(value):
            _reject(self._label, f"`{name}` must be a full commit ID")
        return value

    def digests(self, name: str, is_key: Callable[[str], bool]) -> dict[str, str]:
        digests = self.inner(name).raw
        for key, value in digests.items():
            if not is_key(key):
                _reject(self._label, f"`{name}` lists {key!r}, which is not a file path under the prefix")
            if not isinstance(value, str) or not _SHA256.fullmatch(value):
                _reject(self._label, f"`{name}` has an invalid SHA-256 digest for {key!r}")
        return digests


def _is_file(path: str) -> bool:
    """Check whether an index may list a path: it must stay under the prefix, and not be in `.git` or be the index."""
    if path == INDEX_PATH or "\\" in path or "\0" in path:
        return False
    return all(part not in ("", ".", "..") and part.lower() != ".git" for part in path.split("/"))


def _reject(label: str, reason: str, fix: str = "restore the index from Git history or a backup") -> NoReturn:
    raise NylError(Code.TREE_INDEX, f"The index {label} cannot be used: {reason}.", fix, location=Location(label))
