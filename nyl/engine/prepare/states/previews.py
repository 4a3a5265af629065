"""Describe a preview, and keep it from taking the name or the resources of another environment.

A preview runs from an unreviewed branch. Suppose that this branch deletes the Environment `prod`. The checkout then
*hides* prod: it no longer shows that the name and prod's resources have an owner. `check_name` and `hidden_states`
therefore also read the default branch's Environments and the states on the remote.
"""

from collections.abc import Iterable, Iterator, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import is_name
from nyl.engine.model.activity import PreviewReport
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import ReadState, States
from nyl.engine.rules.resources.attempts import for_teardown, may_exist
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import StateSnapshot


def describe_preview(snapshot: StateSnapshot) -> PreviewReport:
    """Return a preview's report. Its links are the units' `url` outputs that start with `https://`."""
    record = snapshot.record.preview
    links = {}
    assert record is not None
    for unit, observed in sorted(snapshot.observed.items()):
        receipt = observed.receipt
        # A link must not reveal a secret. Receipts omit sensitive outputs, and list other secrets in `secret_ranges`.
        url = receipt.outputs.get("url") if receipt and "url" not in receipt.secret_ranges else None
        if isinstance(url, str) and url.startswith("https://"):
            links[unit] = url
    return PreviewReport(snapshot.environment, record.template, record.source_commit, record.expires_at, links=links)


def check_unchanged(environment: Environment, snapshot: StateSnapshot) -> None:
    """Raise NYL-PREVIEW-CHANGED if the preview's source commit changed after this command loaded `environment`."""
    record = snapshot.record.preview
    if record is None or record.source_commit != environment.source.commit:
        raise changed_error(environment.name, "updated")


def changed_error(name: str, how: str) -> NylError:
    """Return NYL-PREVIEW-CHANGED. `how` is a verb, such as "updated" or "removed"."""
    message = f"Another command {how} preview {name} while this one was running."
    return NylError(Code.PREVIEW_CHANGED, message, "run the command again if it is still needed", environment=name)


def check_name(states: States, name: str) -> None:
    """Raise NYL-PREVIEW-INVALID unless a preview may have this name."""
    if not is_name(name):
        fix = "use lower-case letters, digits and inner dashes, at most 63 characters, such as `pr-7`"
        raise NylError(Code.PREVIEW_INVALID, f"{name!r} is not a valid preview name.", fix)
    if declared := states.workspace.worktree.declared.get(name):
        owner = f"the Environment at {declared.location}"
    elif location := states.default_locations().get(name):
        owner = f"the environment whose state is on {location.desired_ref}"
    elif any(each.name == name for each in _default_branch_environments(states.workspace)):
        owner = "an Environment on the default branch"
    else:
        return
    raise NylError(
        Code.PREVIEW_INVALID,
        f"The name {name} belongs to {owner}.",
        "choose another name; if a preview already has this name, rename that environment, or leave the preview's "
        f"resources to it and delete refs/nyl-previews/{name} on the remote",
        environment=name,
    )


def states_outside_checkout(states: States, own: str) -> dict[str, ReadState | NylError]:
    """Read the states whose claims the preview named `own` must respect: the other previews and the `hidden_states`.

    The keys are labels for messages. An unreadable preview is left out, so that it cannot block all other previews.
    """
    states.batch_all()  # Fetch all states together.
    previews = states.previews().items()
    other_previews: dict[str, ReadState | NylError] = {
        f"preview {name}": state for name, state in previews if name != own and not isinstance(state, NylError)
    }
    return other_previews | hidden_states(states)


def hidden_states(states: States) -> dict[str, ReadState | NylError]:
    """Read the states of the environments that the checkout may hide. The keys are labels for messages.

    These are the states of the default branch's Environments, and all states on default refs like `nyl/prod/desired`.
    A state is not hidden if the checkout declares an Environment with the same name and the same state location.
    """
    states.batch_all()
    in_checkout = states.workspace.worktree.declared
    found: dict[str, ReadState | NylError] = {}
    on_default_branch = {(each.name, each.state) for each in _default_branch_environments(states.workspace)}
    for name, location in {*on_default_branch, *states.default_locations().items()}:
        if name in in_checkout and in_checkout[name].state == location:
            continue
        label = f"{name} on {location.desired_ref}"
        store = states.open_unchecked_at(name, location)
        try:
            found[label] = store, store.read(cached=True)
        except NylError as error:
            # If the default branch declares the environment and its state exists, return the error, because that state
            # may have claims. Any other state that cannot be read is left out.
            if (name, location) in on_default_branch and error.diagnostic.code is not Code.STATE_MISSING:
                found[label] = error
    return found


def declared_states(states: States) -> dict[str, ReadState | NylError]:
    """Read the states of all declared environments, including the `hidden_states`. The keys are labels for messages."""
    in_checkout = states.workspace.worktree.declared.values()
    return hidden_states(states) | states.read_all(in_checkout)


def deployed_commands(states: Iterable[ReadState | NylError]) -> Iterator[DesiredUnit]:
    """Yield the Commands that may have resources in the readable states, with the specs that would tear them down."""
    for state in states:
        if isinstance(state, NylError):
            continue
        _store, snapshot = state
        for name, document in snapshot.desired.items():
            observed = snapshot.observed.get(name)
            if traits_of(document.unit).tears_down_last_success and may_exist(document, observed):
                yield for_teardown(document, observed)


def selecting_environment(names: Set[str], projects: Iterable[Project]) -> str | None:
    """Return a declared environment that selects a unit with one of these names."""
    for project in projects:
        for environment in project.declared.values():
            if any(unit.name in names for unit in project.selected(environment)):
                return environment.name
    return None


def _default_branch_environments(workspace: Workspace) -> tuple[Environment, ...]:
    """Return the Environments of the default branch. Raises NYL-REMOTE-UNAVAILABLE."""
    return tuple(each for project in default_branch_projects(workspace) for each in project.declared.values())


def default_branch_projects(workspace: Workspace) -> list[Project]:
    """Return the default branch's project without its previews, in a list that is empty if the branch is missing."""
    remote = SourceRemote(workspace)
    return [workspace.partial_project_at(tip).with_previews({}) for tip in remote.tips(remote.default_pattern).values()]
