"""Cache an environment's last state on disk, so that the next command does not parse unchanged YAML again.

    state = StateCache(cache, "dev").recall()
    state.trees                     # if these are still Git's tree IDs, the whole state is current
    state.desired.blobs["db"]       # otherwise, if this is still the blob ID of db's desired file,
    state.desired.documents["db"]   # then this document is current

After reading the changed files, the caller passes the new state to `keep`.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from zlib import crc32

from msgspec import DecodeError, Struct, json, structs

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.state.model import documents as model
from nyl.state.model.attestations import Attestations
from nyl.state.model.promotions import PromotionRecord

# The cache's version has a checksum of the documents' field names, so that adding a field invalidates cached states.
_DOCUMENT_MODULES = (model.__name__, Attestations.__module__, PromotionRecord.__module__)
_DOCUMENT_FIELDS = [
    kind.__struct_fields__ for kind in model.Document.__subclasses__() if kind.__module__ in _DOCUMENT_MODULES
]
_CACHE_VERSION = f"{__version__}/{crc32(repr(sorted(_DOCUMENT_FIELDS)).encode()):08x}"

TreeIds = tuple[str | None, str | None]
"""The state directory's Git tree IDs in the desired and the observed commit. Any change to the state changes one."""


class Section[T](Struct, frozen=True):
    """The documents of one kind and their blob IDs. Both have the same keys, such as unit names."""

    blobs: Mapping[str, str] = {}
    documents: Mapping[str, T] = {}


class CachedState(Struct, frozen=True):
    """All of an environment's documents in its desired and observed commits. Empty if `trees` is None."""

    trees: TreeIds | None = None
    states: Section[model.StateRecord] = Section()
    """The state.yaml of each commit."""
    environments: Section[model.EnvironmentRecord] = Section()
    desired: Section[model.DesiredUnit] = Section()
    observed: Section[model.ObservedUnit] = Section()
    observations: Section[model.Observation] = Section()
    attestations: Section[Attestations] = Section()
    promotions: Section[PromotionRecord] = Section()

    def documents(self) -> Iterator[object]:
        """Yield the documents of all sections."""
        for value in structs.astuple(self):
            if isinstance(value, Section):
                yield from value.documents.values()


class StateCache:
    """Caches the state that was last read or written for one environment."""

    def __init__(self, cache: Cache, environment: str) -> None:
        # Store JSON, because the table's own format cannot hold a state that has an integer over 64 bits.
        self._table = CacheTable[bytes](cache, "states", _CACHE_VERSION, bytes)
        self._environment = environment

    def recall(self) -> CachedState:
        """Return the cached state, or an empty state on a miss."""
        return _decode_cached_state(self._table.get(self._environment) or b"")

    def keep(self, state: CachedState) -> None:
        """Replace the cached state, provided that it decodes to an equal value."""
        # Check one document at a time. Decoding the whole state would hold a second copy of it in memory.
        if all(_survives_json(document) for document in state.documents()):
            self._table.put(self._environment, json.encode(state))


def _decode_cached_state(data: bytes) -> CachedState:
    with suppress(DecodeError):
        return json.decode(data, type=CachedState)
    return CachedState()


def _survives_json(document: object) -> bool:
    try:
        return json.decode(json.encode(document), type=type(document)) == document
    except DecodeError:
        return False
