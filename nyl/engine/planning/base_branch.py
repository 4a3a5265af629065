"""Read the two sides of a pull request, for the modules that compare it with its base branch.

The two *sides* are the base branch's commit and the pull request's. `prepare_at_commit` reads an environment on either
side, and each of these functions then answers one question about its units:

* `changed_declarations`: is a unit edited at all, so that it is worth planning? Even a new `timeout` counts.
  `edited_units` answers the same question, but first fetches and reads the base.
* `unit_inputs`: can the edit be the cause of the unit's work? A new `timeout` cannot.
* `units_with_changed_secrets`: does a unit receive a changed secret?
* `fingerprint_of`: does a unit's *fingerprint* differ? That is a hash of what its `fingerprint` command prints, or of
  its rendered manifests, so it can depend on any file.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.environment import PreparedEnvironment, prepare_environment, render_environment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.environments.secrets_files import SecretsFile
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.source_projects import SourceProjects
from nyl.engine.rules.keys.execution_key import execution_key
from nyl.engine.run.own_inputs import own_inputs
from nyl.project.units import RenderedUnit

PrepareAt = Callable[[str, str], PreparedEnvironment]
"""Returns an environment, given its name and a commit. Raises NylError."""

_DECIDING_FIELDS = ("dependsOn", "approval", "routineReplacements")
"""The spec fields that count as `unit_inputs`, although they are not part of the execution key.

Editing one can start work that was waiting, such as for an approval. Merging a pull request that changes a unit's
`unit_inputs` approves its destructions. If `timeout` were listed, editing it would approve a waiting replacement.
"""


def proposed_commit(workspace: Workspace) -> str | None:
    """Return the pull request's commit: HEAD, or its merge with the base branch if that has moved since."""
    return workspace.updated_merge or workspace.head


def prepare_at_commit(workspace: Workspace, sources: SourceProjects, name: str, commit: str) -> PreparedEnvironment:
    """Render and validate an environment at a pull request's commit or its base. Raises NylError.

    Unlike a run, this accepts a commit that is not on a protected branch. `is_proposal` marks it as only planned.
    """
    project = workspace.project_at(commit)

    def units_of(other: str) -> Mapping[str, RenderedUnit] | None:
        if other not in project.environments:
            return None
        return project.render(project.environments[other]).units

    # As in a run, the working tree supplies the settings for source, state and admission, and the commit all else.
    declared = workspace.worktree.environments[name]
    rendered = render_environment(workspace, declared, Source(commit, is_proposal=True), sources)
    return prepare_environment(workspace, rendered, units_of)


def edited_units(invocation: Invocation, new: PreparedEnvironment) -> Collection[str]:
    """Return the units whose own spec or files a pull request changes, or all if they cannot be compared.

    The result is empty outside a pull request, and if the environment is not planned at the pull request's commit.
    """
    if invocation.base_branch is None or not new.source.is_proposal:
        return ()
    workspace = invocation.workspace
    remote = SourceRemote(workspace)
    ref = f"refs/heads/{invocation.base_branch}"
    with suppress(NylError):
        base = remote.tips(ref).get(ref)
        if not base or not remote.has_commit(base):
            return new.order  # All units, because there is no base to compare with.
        if new.name not in workspace.project_at(base).environments:
            return new.order  # The pull request adds the environment.
        old = prepare_at_commit(workspace, invocation.sources, new.name, base)
        return changed_declarations(old, new)
    return new.order  # The base is invalid or cannot be read.


def changed_declarations(old: PreparedEnvironment, new: PreparedEnvironment) -> set[str]:
    """Return the units of `new` that are added, or whose spec, labels or files differ."""
    return {name for name in new.units if _whole_declaration(old, name) != _whole_declaration(new, name)}


def unit_inputs(prepared: PreparedEnvironment, name: str) -> object:
    """Return a value that differs between the sides if an edit can give the unit work. None if it is undeclared."""
    unit = prepared.units.get(name)
    if unit is None:
        return None
    # The keys of the dependencies are unknown here, so `dependsOn` is compared as it is written.
    key = execution_key(unit.driver, {**unit.rendered.spec, "dependsOn": []}, prepared.inputs[name].record)
    return unit.rendered.kind, key, [unit.rendered.spec.get(field) for field in _DECIDING_FIELDS]


def units_with_changed_secrets(workspace: Workspace, prepared: PreparedEnvironment, base: str) -> set[str]:
    """Return the units that request a SOPS secret whose value differs from that at commit `base`."""
    if not workspace.config.secrets.uses_sops:
        return set()
    changed = changed_secrets(workspace, prepared.name, base)
    return {name for name, unit in prepared.units.items() if changed & unit.requested_secrets}


def changed_secrets(workspace: Workspace, environment: str, base: str) -> set[str]:
    """Return the keys in an environment's SOPS file that differ from those at commit `base`."""
    file = SecretsFile(workspace, environment, proposed_commit(workspace))
    return file.current.changed_keys(file.at(base))


def fingerprint_of(
    invocation: Invocation, prepared: PreparedEnvironment, name: str, values: Mapping[str, Any]
) -> object:
    """Return a value to compare between the sides: a unit's fingerprint and its resolved spec. Raises NylError.

    This evaluates the fingerprint in a temporary checkout. `values` must supply all that the spec reads from producers
    and promotions, as in `{"/values/host": "db.internal"}`, because no recorded promotion is read.
    """
    with invocation.open_slots() as slots:  # the temporary directories in which units run
        evaluator = own_inputs(invocation, prepared, slots, Promotions())
        spec, inputs = evaluator.evaluate(prepared.units[name], values)
    return spec, inputs.fingerprint


def _whole_declaration(prepared: PreparedEnvironment, name: str) -> object:
    """Like `unit_inputs`, but with all fields and labels. Even a new `lockfile` setting can make a plan fail."""
    unit = prepared.units.get(name)
    if unit is None:
        return None
    return unit_inputs(prepared, name), unit.rendered.spec, unit.rendered.labels
