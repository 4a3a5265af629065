"""Read the values that a DeploymentTarget binds to the inputs of its Releases.

For the binding `image: {fromFile: {path: images.json, pointer: /web}}`, `SourceReader.read` parses `images.json` and
returns the value at `/web`. Each file is read once, and its digest is recorded.

A `fromPublication` binding reads a "state file" from the branch to which the target is published. It may also have a
"carry file": an untracked build output that is read instead if it exists, and is then published as the state file.
"""

import hashlib
from collections.abc import Callable
from enum import StrEnum
from functools import cache
from typing import Any

from msgspec import Struct

from nyl.core import pointers
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.git.refs import without_credentials
from nyl.kubernetes.inputs.bindings import (
    Binding,
    BindingContext,
    FromFile,
    FromGit,
    FromPublication,
    FromUnit,
    InlineValue,
)
from nyl.kubernetes.inputs.parsing import read_document
from nyl.kubernetes.inputs.sources import (
    InputSources,
    carried_key,
    describe_promotion_reference,
    describe_unit_reference,
    publication_key,
)
from nyl.kubernetes.model.tree import CarriedFile

_PUBLISHED = " of the publication"


class InputSource(StrEnum):
    """Where an input's value comes from."""

    VALUE = "value"
    FILE = "fromFile"
    GIT = "fromGit"
    PUBLICATION = "fromPublication"
    CARRIED = "carried"  # the carry file of a `fromPublication` binding
    UNIT = "fromUnit"
    DEFAULT = "default"
    OVERRIDE = "override"  # --input or --inputs
    PROMOTION = "fromPromotion"


class Bound(Struct, frozen=True):
    """The result of reading a binding."""

    source: InputSource
    place: str
    """The JSON pointer of the binding in the target."""
    value: Any = None
    detail: str = ""
    """The source, for display, such as `images.json#/web`."""
    is_bound: bool = True
    """False if there is no value, because the state file or its branch does not exist yet."""
    is_known: bool = True
    """False for a `fromUnit` or `fromPromotion` binding whose value the caller did not supply."""
    carry: str | None = None
    """If `is_bound` is False, the missing carry file that would provide the value."""


class SourceReader:
    """Reads one target's bindings, accumulating `provenance`, `state_files` and `warnings`."""

    def __init__(self, context: BindingContext, sources: InputSources) -> None:
        self._context = context
        self._readers = sources
        self._documents: dict[str, Any] = {}
        self._read_file = cache(sources.file)
        # The lambda defers `sources.state`, which loads the publication branch, until a binding needs it.
        self._read_state_file = cache(lambda path: sources.state.read(path))
        self._state_files: dict[str, CarriedFile] = {}
        self._warnings: dict[Diagnostic, None] = {}  # an ordered set
        self.provenance: dict[str, str] = {}
        """The hex SHA-256 of each file that was read, by its path or a key such as `@publication/<path>`."""

    @property
    def state_files(self) -> tuple[CarriedFile, ...]:
        """The state files to publish, sorted by path: those whose binding has a carry file."""
        return tuple(self._state_files[path] for path in sorted(self._state_files))

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """The distinct warnings collected so far."""
        return tuple(self._warnings)

    def read(self, binding: Binding) -> Bound:
        """Read a binding's value. Raises NYL-INPUT-UNRESOLVED and the source's errors."""
        source = binding.source
        if isinstance(source, InlineValue):
            return Bound(InputSource.VALUE, binding.place, source.value)
        if isinstance(source, FromFile):
            return self._from_file(binding, source)
        if isinstance(source, FromGit):
            return self._from_git(binding, source)
        if isinstance(source, FromUnit):
            return self._from_unit(binding, source)
        return self._from_publication(binding, source)

    def _from_file(self, binding: Binding, source: FromFile) -> Bound:
        file = self._read_file(source.path)
        document = self._document(file.path, file.path, lambda: file.content)
        return _select_value(binding, InputSource.FILE, document, source.pointer, file.path)

    def _from_git(self, binding: Binding, source: FromGit) -> Bound:
        lock = source.lock
        document = self._document(lock.key, lock.path, lambda: self._readers.git(lock))
        where = f" of {without_credentials(lock.repository.url)} at {lock.commit[:12]}"
        return _select_value(binding, InputSource.GIT, document, source.pointer, lock.path, where)

    def _from_unit(self, binding: Binding, source: FromUnit) -> Bound:
        """Look up a `fromUnit` or `fromPromotion` value, which the caller supplies in the context."""
        units = self._context.units
        release = str(binding.address)
        origin = InputSource(source.key)  # UNIT or PROMOTION, because `FromUnit` represents both
        describe = describe_unit_reference if origin is InputSource.UNIT else describe_promotion_reference
        if units is None or units.values is None:
            return Bound(origin, binding.place, detail=describe(source.reference), is_known=False)
        return Bound(origin, binding.place, units.values[release][binding.input], describe(source.reference))

    def _from_publication(self, binding: Binding, source: FromPublication) -> Bound:
        if source.carry is not None:
            carried = self._readers.carry(source.carry)
            if carried is not None:
                self._state_files[source.path] = CarriedFile(source.path, carried)
                key = carried_key(source.path)
                document = self._document(key, source.carry, lambda: carried, published_as=source.path)
                return _select_value(binding, InputSource.CARRIED, document, source.pointer, source.carry)
        stored = self._read_state_file(source.path)
        if stored is None:
            self._warn_if_branch_is_unknown()
            detail = f"{source.path}{_PUBLISHED}"
            return Bound(InputSource.PUBLICATION, binding.place, detail=detail, is_bound=False, carry=source.carry)
        if source.carry is not None:
            # The carry file is missing, so the published version is kept.
            self._state_files[source.path] = CarriedFile(source.path, stored)
        document = self._document(publication_key(source.path), source.path, lambda: stored)
        return _select_value(binding, InputSource.PUBLICATION, document, source.pointer, source.path, _PUBLISHED)

    def _document(self, key: str, file: str, read: Callable[[], bytes], published_as: str | None = None) -> Any:
        """Parse a file once, and record its digest. The extension of `published_as` or `file` selects the format."""
        if key not in self._documents:
            content = read()
            self.provenance[key] = hashlib.sha256(content).hexdigest()
            self._documents[key] = read_document(content, file, published_as)
        return self._documents[key]

    def _warn_if_branch_is_unknown(self) -> None:
        state = self._readers.state
        is_offline = state.is_cached
        # Offline, a branch that was never fetched may exist nevertheless.
        if state.commit is not None or not is_offline:
            return
        target = self._context.target
        message = (
            f"Publication branch {target.publication.revision} of DeploymentTarget {target.name} is not available "
            "offline, so inputs bound to it use their defaults."
        )
        fix = "run the command once without --offline"
        code = Code.INPUT_UNKNOWN_STATE
        self._warnings[Diagnostic(code, message, fix, Severity.WARNING, location=target.location)] = None


def _select_value(
    binding: Binding, source: InputSource, document: Any, pointer: str, file: str, where: str = ""
) -> Bound:
    """Bind the value at `pointer`. `where` follows the file's name in messages, as in " of the publication"."""
    value = value_at(document, pointer, f"{file}{where}")
    fragment = f"#{pointer}" if pointer else ""
    return Bound(source, binding.place, value, detail=f"{file}{fragment}{where}")


def value_at(document: Any, pointer: str, file: str) -> Any:
    """Return the value at a JSON pointer. Raises NYL-INPUT-UNRESOLVED if it does not exist."""
    try:
        return pointers.get(document, pointer)
    except KeyError:
        message = f"The pointer {pointer} was not found in {file}."
        raise NylError(Code.INPUT_UNRESOLVED, message, "correct the pointer, or add the value to the file") from None
