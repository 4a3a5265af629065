"""Decide which teardowns delete the resources of a preview's Command, and only those.

A Command has two steps: `command` creates resources, and `teardown` deletes them. If both `pr-7` and the declared
environment `dev` run `createdb shop`, removing the preview must not run `dropdb shop`. A script's text does not show
what it deletes, so only `claims` can separate the two. `declared_owner_of` finds the Commands that need them: a
preview does not execute such a Command, and a removal does not run its teardown.

A "document" is a stored unit. Its `spec` may refer to other units' outputs, and its `resolved_spec` has their values.
Its "teardown inputs" are the fields `teardown`, `values` and `env`. A Command's "recorded" document is normally that of
its last success. Each execution that has failed since then has a document too.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Set
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.references import is_reference
from nyl.engine.model.traits import traits_of
from nyl.engine.rules.resources.attempts import attempts_of, may_exist, teardown_inputs
from nyl.engine.rules.resources.twins import have_claims
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit
from nyl.state.model.former_names import former_names


class TeardownCandidate(Struct, frozen=True):
    """One teardown to run. If `must_succeed` is false, its failure is only reported as possible leftovers."""

    document: DesiredUnit
    must_succeed: bool = True


class DeployedScript(Struct, frozen=True):
    """A Command in one environment: the document that it would be torn down with, and the results of its runs."""

    document: DesiredUnit
    observed: ObservedUnit | None


def teardown_candidates(
    unit: DeployedScript, has_other_files: Callable[[DesiredUnit], bool]
) -> list[TeardownCandidate]:
    """Return the teardowns to run: the recorded one, then those of failed executions, newest first.

    A failed execution is included if it may have created other resources, because no operator cleans up after a
    preview. `has_other_files` returns whether its teardown's files differ from those in the recorded commit.
    """
    recorded = unit.document
    candidates = [TeardownCandidate(recorded)] if "teardown" in recorded.spec else []
    failed_executions = attempts_of(recorded, unit.observed).versions
    for failed in reversed(failed_executions):
        if "teardown" not in failed.spec:
            continue
        if _may_declare_other_resources(failed, recorded) or has_other_files(failed):
            # This teardown may fail: its script may be broken, and often deletes the same resources again.
            candidates.append(TeardownCandidate(failed, must_succeed=False))
    return candidates


def replaced_teardown_warning(before: DeployedScript, unit: RenderedUnit) -> Diagnostic | None:
    """Warn if a deployment has changed a Command's teardown inputs. `unit` has just succeeded, and replaces `before`.

    A success makes nyl forget the earlier executions, so their teardowns never run.
    """
    document = before.document
    if not may_exist(document, before.observed):
        return None
    failed_executions = attempts_of(document, before.observed).versions
    for earlier in (document, *failed_executions):
        is_replaced = "teardown" in earlier.spec and teardown_inputs(earlier.spec) != teardown_inputs(unit.spec)
        # Claims need no warning: if one is dropped, the preview runs the old teardown before it deploys.
        if not is_replaced or have_claims(earlier.spec, unit.spec):
            continue
        commit = earlier.source_commit[:12]
        preview = document.unit.environment
        return Diagnostic(
            Code.TEARDOWN_INCOMPLETE,
            f"unit {unit.name} of {preview} has another `teardown`, `values` or `env` than in commit {commit}, so its "
            "removal may leave that commit's resources behind",
            "if a resource was renamed or dropped, delete it manually; if the unit lists its resources in "
            "`spec.claims`, nyl does that for you",
            Severity.WARNING,
            preview,
            unit.name,
            unit.location,
        )
    return None


def declared_owner_of(names: Set[str], spec: Data, deployed: Iterable[DesiredUnit]) -> UnitAddress | None:
    """Return the Command of a declared environment that is the same as a preview's, or a copy of it.

    `names` are the present and former names of the preview's Command. A copy has the same teardown inputs and the same
    directory. Before a deployment, `spec` still has its references, and each of them may equal any value.
    """
    for other in deployed:
        if not names.isdisjoint(names_of(other)) or _may_have_same_teardown(spec, other.resolved_spec):
            return UnitAddress(other.unit.name, other.unit.environment)
    return None


def names_of(document: DesiredUnit) -> Set[str]:
    """Return a unit's present and former names."""
    return {document.unit.name, *former_names(document)}


def adds_own_claim(corrected: DesiredUnit, recorded: DesiredUnit) -> bool:
    """Return whether a Command gets its first claims, and one of them contains the preview's name, as `db/pr-7` does.

    `corrected` is the document that `nyl preview down --source` uses in place of the recorded one.
    """
    if not traits_of(recorded.unit).declares_claims or "claims" in recorded.spec:
        return False
    return any(_has_name(claim, recorded.unit.environment) for claim in corrected.spec.get("claims", ()))


def _has_name(claim: str, preview: str) -> bool:
    """Return whether a claim contains a preview's whole name: `shop-pr-7` has `pr-7`, but `shop-pr-70` does not."""
    # Databases and storage accounts forbid hyphens, so `pr-7` also appears as `pr_7` or `pr7`.
    name = r"[\W_]?".join(map(re.escape, preview.split("-")))
    return re.search(rf"(?<![a-z0-9]){name}(?![a-z0-9])", claim, re.IGNORECASE) is not None


def _may_have_same_teardown(spec: Data, resolved: Data) -> bool:
    is_in_same_directory = spec.get("workingDir") == resolved.get("workingDir")
    return is_in_same_directory and _may_resolve_to(teardown_inputs(spec), teardown_inputs(resolved))


def _may_resolve_to(value: Any, resolved: Any) -> bool:
    if isinstance(value, list | tuple) and isinstance(resolved, list | tuple):
        return len(value) == len(resolved) and all(map(_may_resolve_to, value, resolved, strict=True))
    if isinstance(value, Mapping) and isinstance(resolved, Mapping) and value.keys() == resolved.keys():
        return all(_may_resolve_to(value[key], resolved[key]) for key in value)
    return is_reference(value) or bool(value == resolved)


def _may_declare_other_resources(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    """Return whether a failed execution's spec may cover resources that the recorded teardown would leave behind."""
    if failed.spec["teardown"] != recorded.spec.get("teardown") or _adds_claims(failed, recorded):
        return True
    has_other_inputs = teardown_inputs(failed.resolved_spec) != teardown_inputs(recorded.resolved_spec)
    return has_other_inputs and not _has_same_claims(failed, recorded)


def _adds_claims(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    if not have_claims(failed.spec, recorded.spec):
        return False
    added = set(failed.spec["claims"]) - set(recorded.spec["claims"])
    return bool(added)


def _has_same_claims(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    return "claims" in failed.spec and set(failed.spec["claims"]) == set(recorded.spec.get("claims", ()))
