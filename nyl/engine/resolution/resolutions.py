"""The result of resolving a unit, and the facts about the source commit that a resolver needs."""

from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.model.reads import ChangedRead
from nyl.engine.model.stops import Stop
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.producers import (
    ProducerReceipt,
    Unavailable,
)
from nyl.engine.rules.executions.decision import (
    Decision,
    DecisionStatus,
)
from nyl.engine.rules.executions.older_secrets import OlderFile
from nyl.engine.rules.executions.retests import Retest, RetestMethod
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.older_scripts import OlderScripts
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord, Provenance, Receipt

Producers = Mapping[UnitAddress, ProducerReceipt | Unavailable]

IsOlder = Callable[[str, str], bool | None]
"""Returns whether the source has an older version of a unit than a recorded commit, or None if that is unknown."""


class Resolution(Struct, frozen=True):
    """A unit resolved against the current receipts. A blocked unit has no resolved spec and no key."""

    decision: Decision
    key: str | None = None
    resolved_spec: Mapping[str, Any] | None = None
    inputs: InputRecord | None = None
    provenance: Mapping[str, Provenance] = {}
    readiness: tuple[str, ...] = ()
    """Problems that would prevent the unit's teardown from completing."""
    error: NylError | None = None
    """Set if resolution failed, for example because a referenced value is missing from the receipt."""
    producers: Producers = {}
    """Each producer's receipt, or why it is unavailable. May be empty if something else stops the unit."""
    references: Mapping[str, Any] = {}
    """The values of the unit's references, by pointer."""
    kept_commit: str | None = None
    """For a forward-only unit that is skipped, the commit of its receipt. Its desired document is kept too.

    It is also set while such a unit still waits for a producer in its own environment.
    """
    awaits_retry: bool = False
    """Whether a skipped unit has a failure that needs `nyl recover --retry` before it can run again."""
    retest: Retest | None = None
    """Set if the unit's test is outdated, and a reconcile of the whole environment would repeat it."""
    retries_test: bool = False
    """Whether the unit is ready only because a person has asked to repeat its failed test."""
    warnings: tuple[Diagnostic, ...] = ()
    moved: ProducerReceipt | None = None
    """For a unit that is skipped because it now belongs to another environment, its receipt there."""
    changed_reads: tuple[ChangedRead, ...] = ()
    """The changed files that a unit read outside its `spec.files`. They are known even if it is blocked."""
    follows_older_script: bool = False
    """Whether a direct or indirect producer waits to run an older version, which may change this unit's inputs."""
    may_go_back: bool = False
    """Whether a script will wait to run an older version if its producers change its inputs."""
    later_stop: Stop | None = None
    """For a unit that waits for a producer, its stop for an older secret, which follows whatever the producer does."""

    @property
    def is_skipped(self) -> bool:
        """Whether the unit keeps a receipt that need not match its declaration in the source."""
        return self.kept_commit is not None or self.moved is not None

    @property
    def awaits_recheck(self) -> bool:
        """Whether a reconcile of the whole environment would check the unit's attestations without executing it."""
        return self.retest is not None and self.retest.method is RetestMethod.RECHECK

    @property
    def status(self) -> DecisionStatus:
        """The decision's status."""
        return self.decision.status


class SourceFacts(Struct, frozen=True):
    """The facts about the source commit that decide whether a unit runs, apart from the unit's declaration."""

    commit: str
    is_older: IsOlder
    is_diverged: Callable[[str], bool]
    """Returns whether neither the source commit nor a recorded one contains the other, as with a hotfix."""
    exclusions: Mapping[str, str]
    """Unit -> the setting in the source that excludes it from runs."""
    former_units: Mapping[str, Resolution]
    """The resolutions of the units that a later commit released or moved, and that have no record here."""
    would_store_document: Callable[[CheckedUnit, Resolution], bool]
    """Returns whether a run would rewrite a current unit's record, which then refers to the source commit."""
    changed_reads: Callable[[str, Receipt | None], tuple[ChangedRead, ...]]
    """Returns the changed files that a unit read outside its `spec.files`."""
    older_scripts: OlderScripts
    """Finds the scripts of which the source has an older version than the deployed one."""
    older_secrets: Callable[[CheckedUnit, Ledger], tuple[OlderFile, ...]]
    """Returns the SOPS files from which a unit would get an earlier secret than the deployed one."""
    held_secret_warnings: Callable[[CheckedUnit, Ledger], tuple[Diagnostic, ...]]
    """Returns a warning if a held unit's SOPS files have a rotation that waits for the end of its rollback."""


class KeyedInputs(Struct, frozen=True):
    """An execution key, with the spec and the inputs that it identifies."""

    key: str
    spec: Mapping[str, Any]
    inputs: InputRecord
