"""Add to a transition commit's summary why each of its units ran, for `nyl history`:

    api: {"cause":"inputs","changed":["~spec.env.values.IMAGE"],"executionKey":...,"result":"executed"}

The names are masked, because a map's key or a file's name can be a secret.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.core.masking import Masker, tool_masker
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import Ended, Started
from nyl.engine.model.results import Result
from nyl.engine.model.run_causes import Trigger
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.executions.triggers import interrupted_trigger, with_changes
from nyl.engine.rules.keys.input_changes import changed_inputs
from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.secrets import known_values
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import Transition

_MAX_NAMES = 3
_MAX_NAME_LENGTH = 200
_DEAD_RUN_RESULTS = (Result.IMPORTED, Result.RECOVERED, Result.FAILED, Result.UNCERTAIN)


def with_causes(transition: Transition, workspace: Workspace, ledger: Ledger, ended: Mapping[str, Ended]) -> Transition:
    """Add the causes of the units that have `ended` in this run, and of those that it imports from dead runs."""
    entries = transition.summary["units"]
    assert isinstance(entries, dict)
    triggers = dict[str, Trigger]()
    for name, entry in entries.items():
        trigger = _started_trigger(ended[name].started, ledger) if name in ended else None
        if trigger is None and entry["result"] in _DEAD_RUN_RESULTS:
            trigger = _imported_trigger(name, ledger, workspace)
        if trigger is not None:
            triggers[name] = trigger
    if not triggers:
        return transition
    masker = _masker(workspace, ledger.snapshot.environment)
    explained = {name: entries[name] | _stored_fields(trigger, masker) for name, trigger in triggers.items()}
    return replace(transition, summary={**transition.summary, "units": entries | explained})


def _started_trigger(started: Started, ledger: Ledger) -> Trigger | None:
    trigger = started.decision.trigger  # An inspection has none.
    if trigger is None:
        return None
    return with_changes(trigger, started.changed, started.document, _deployed(started.unit.name, ledger))


def _imported_trigger(name: str, ledger: Ledger, workspace: Workspace) -> Trigger | None:
    takeover = ledger.takeover
    started = ledger.desired_of(name)
    # If the unit's state has changed since the dead run read it, that run compared the unit with something else.
    has_newer_state = any(name in units for units in takeover.newer.values())
    if name not in takeover.touched or started is None or has_newer_state:
        return None
    before = ledger.snapshot.observed.get(name)
    trigger = interrupted_trigger(started, before)
    try:
        driver = workspace.recorded_driver(started.unit)
    except NylError:  # `nyl recover` imports a result even if the unit's driver cannot be loaded.
        return trigger
    if trigger is None or before is None or driver is None:
        return trigger
    deployed = _deployed(name, ledger)
    changes = changed_inputs(driver, started.resolved_spec, started.inputs, deployed, before.receipt)
    return with_changes(trigger, changes, started, deployed)


def _deployed(name: str, ledger: Ledger) -> DesiredUnit | None:
    """Return the document of the unit's last success before this transition."""
    stored = ledger.snapshot.desired.get(name)
    return last_success(stored, ledger.snapshot.observed.get(name)) if stored else None


def _masker(workspace: Workspace, environment: str) -> Masker:
    """Return a masker for the secrets of all units, because one unit's declaration can contain another's secret."""
    secrets = (value for provider in workspace.secrets_providers.values() for value in known_values(provider))
    return tool_masker(secrets, workspace.environ, workspace.github_secrets(), [environment])


def _stored_fields(trigger: Trigger, masker: Masker) -> dict[str, Any]:
    fields: dict[str, Any] = {"cause": trigger.cause.value}
    if names := trigger.changed[:_MAX_NAMES]:
        # Mask first, because half of a secret would not be found.
        fields["changed"] = [name[0] + masker.mask(name[1:])[:_MAX_NAME_LENGTH] for name in names]
    if more := len(trigger.changed[_MAX_NAMES:]):
        fields["moreChanged"] = more
    return fields
