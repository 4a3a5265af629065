"""Read a unit's YAML document and deletion policy from one commit, even if that commit's project is invalid."""

import re
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.removal.declarations import policy_of
from nyl.engine.rules.removal.lineage import Declaration
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy, RenderedUnit, UnitDocument
from nyl.state.model.documents import UnitIdentity

_LITERAL_POLICY = re.compile(r"""\bdeletionPolicy["']?: *["']?(Retain|Teardown)\b""")
"""Matches `deletionPolicy: Retain` and `"deletionPolicy": "Retain"`."""


class CommitDeclarations:
    """The readable declarations of one commit, whose project may be invalid.

    Units are selected and rendered with the commit's own Environment, or with `environment` if the commit lacks it.
    """

    def __init__(self, workspace: Workspace, environment: Environment, commit: str) -> None:
        self._project = workspace.partial_project_at(commit)
        self._environment = self._project.environments.get(environment.name, environment)

    def declarations(self, unit: UnitIdentity, names: frozenset[str]) -> tuple[Declaration, ...]:
        """Return the documents of the unit's kind that have one of the names, or were renamed from one."""
        # A renamed document is indexed under several names. Its location removes the duplicates.
        by_location = {each.location: each for name in sorted(names) for each in self._by_name.get(name, ())}
        same_kind = (
            each for each in by_location.values() if (each.api_version, each.kind) == (unit.api_version, unit.kind)
        )
        declarations = filter(None, map(self._declaration, same_kind))
        return tuple(each for each in declarations if not names.isdisjoint({each.name, *each.moved_from}))

    @cached_property
    def _by_name(self) -> Mapping[str, list[UnitDocument]]:
        """The unit documents, under both their names and the names in their `movedFrom`."""
        index: dict[str, list[UnitDocument]] = {}
        for document in self._project.units:
            index.setdefault(document.name, []).append(document)
            # A disabled or deselected unit can be renamed too.
            is_renamed = "movedFrom" in self._project.spec_text(document)
            declaration = self._declaration(document) if is_renamed else None
            for name in declaration.moved_from if declaration else ():
                index.setdefault(name, []).append(document)
        return index

    @cached_property
    def _enabled(self) -> Mapping[str, RenderedUnit]:
        ignored_errors = Problems()  # `_declaration` falls back to the text of an invalid spec.
        return self._project.render_adding(self._environment, ignored_errors).units

    def _declaration(self, document: UnitDocument) -> Declaration | None:
        """Return a document's declaration, or None if its spec is empty in this environment."""
        rendered = self._enabled.get(document.name)
        spec: Mapping[str, Any] | None
        policy: DeletionPolicy | None
        try:
            # Only enabled units are already rendered, and another document can have the same name.
            if rendered is not None and rendered.location == document.location:
                spec = rendered.spec
            else:
                spec = self._project.checked_spec(document, self._environment)
            if spec is None:
                return None
            policy = policy_of(spec)
        except NylError:
            spec = {}
            policy = self._policy_from_text(document)
        return Declaration(
            name=document.name,
            file=document.location.file,
            policy=policy,
            selected=self._environment.selects(document.labels),
            labels=document.labels,
            moved_from=tuple(_former_names(spec)),
            templated=document.templated,
            enabled=spec.get("enabled") is not False,
        )

    def _policy_from_text(self, document: UnitDocument) -> DeletionPolicy | None:
        """Return the policy in the text of a spec that does not render, unless it is ambiguous."""
        without_comments = re.sub(r"(?<!\S)#.*", "", self._project.spec_text(document))
        literals = set(_LITERAL_POLICY.findall(without_comments))
        rest = _LITERAL_POLICY.sub("", without_comments).lower()
        # A misspelled `deletionPolcy: Retain`, for example, must not fall back to the default and cause a teardown.
        has_other_mention = "deletionpolicy" in rest or "retain" in rest
        if len(literals) > 1 or has_other_mention:
            return None
        if literals:
            return DeletionPolicy(literals.pop())
        return policy_of(self._project.config.unit_defaults.get(document.kind, {}))


def _former_names(spec: Mapping[str, Any]) -> Iterator[str]:
    value = spec.get("movedFrom", ())
    yield from [value] if isinstance(value, str) else value
