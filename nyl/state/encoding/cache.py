"""Cache of each environment's most recent state, so that reading it again parses no YAML."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Generic, TypeVar
from zlib import crc32

from msgspec import DecodeError, Struct, json

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.state.model import documents as model
from nyl.state.model.attestations import Attestations
from nyl.state.model.promotions import PromotionRecord

_T = TypeVar("_T")
Trees = tuple[str | None, str | None]
"""The tree ids of the state directory in a desired and an observed commit."""

_MODULES = (model.__name__, Attestations.__module__, PromotionRecord.__module__)
_FIELDS = [kind.__struct_fields__ for kind in model.Document.__subclasses__() if kind.__module__ in _MODULES]
_VERSION = f"{__version__}/{crc32(repr(sorted(_FIELDS)).encode()):08x}"


class Section(Struct, Generic[_T], frozen=True):
    """The documents of one kind and their blob ids, both by name."""

    blobs: Mapping[str, str] = {}
    documents: Mapping[str, _T] = {}


class CachedState(Struct, frozen=True):
    """All of an environment's documents in two trees. Empty if `trees` is None."""

    trees: Trees | None = None
    states: Section[model.StateRecord] = Section()
    environments: Section[model.EnvironmentRecord] = Section()
    desired: Section[model.DesiredUnit] = Section()
    observed: Section[model.ObservedUnit] = Section()
    observations: Section[model.Observation] = Section()
    """By type and unit."""
    attestations: Section[Attestations] = Section()
    promotions: Section[PromotionRecord] = Section()


class StateCache:
    """Caches the state that was last read or written for one environment."""

    def __init__(self, cache: Cache, environment: str) -> None:
        # Rows contain JSON: in the table's own format, one integer over 64 bits would make the whole state a miss.
        self._table = CacheTable[bytes](cache, "states", _VERSION, bytes)
        self._environment = environment

    def recall(self) -> CachedState:
        """Return the cached state, or an empty state on a miss."""
        return _decode(self._table.get(self._environment) or b"")

    def keep(self, state: CachedState) -> None:
        """Replace the cached state, provided that it decodes to an equal value."""
        data = json.encode(state)
        if _decode(data) == state:
            self._table.put(self._environment, data)


def _decode(data: bytes) -> CachedState:
    with suppress(DecodeError):
        return json.decode(data, type=CachedState)
    return CachedState()
