"""Keep other writers away from the refs that store nyl's state.

An environment has *state refs*, such as `refs/heads/nyl/dev/desired`, and temporary *coordination refs* for its lease
and its runs, such as `refs/nyl/dev/lease`. Two things could overwrite them:

* A person's `git push`. The pre-push hook calls `mirror_push_error` and `state_push_error`.
* A *publication*, which pushes a DeploymentTarget's Kubernetes manifests to a branch. `StateBranches` checks it.
"""

import re
from collections.abc import Iterable, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.config import comparable_url
from nyl.git.project_remote import own_place
from nyl.git.refs import PushedRef, full_ref
from nyl.git.repository import Repository
from nyl.project.repositories import RepositoryLocation, spellings
from nyl.project.resources import PREVIEW_REFS, Environment
from nyl.state.model.refs import StateRefs

ALLOW_STATE_PUSH_VARIABLE = "NYL_ALLOW_STATE_PUSH"
"""If this environment variable is 1, the pre-push hook skips both of its checks in this module."""

_DEFAULT_STATE = re.compile(r"refs/heads/nyl/([^/]+)/(desired|observed)")
_DEFAULT_COORDINATION = "refs/nyl/"
_MIRROR_PUSH_PREFIXES = ("refs/remotes/", "refs/nyl-")
"""Remote-tracking refs, and nyl's other namespaces, such as `refs/nyl-seen/`. An ordinary push includes neither."""


def state_push_error(pushed: PushedRef, environments: Iterable[StateRefs]) -> NylError | None:
    """Return NYL-PUSH-OF-STATE for a push to a declared or default state or coordination ref."""
    description = describe_state_ref(pushed.ref, environments)
    if description is None:
        return None
    if pushed.new is None:
        action = "delete"
    elif pushed.old is None:
        action = "create"
    else:
        action = "change"
    return NylError(
        Code.PUSH_OF_STATE,
        f"The push would {action} {pushed.ref}, {description}. Only nyl may write this ref.",
        "use `nyl state`, `nyl lease break` or `nyl recover` instead; to override this check, set "
        f"{ALLOW_STATE_PUSH_VARIABLE}=1 for this push",
    )


def mirror_push_error(refs: Sequence[PushedRef]) -> NylError | None:
    """Return NYL-PUSH-OF-STATE for `git push --mirror`, which deletes state refs that have no local branch.

    Git does not pass those deletions to hooks, so a mirror push is detected by the remote-tracking refs in it.
    """
    written_refs = (push.ref for push in refs if push.new is not None)
    mirrored_ref = next((ref for ref in written_refs if ref.startswith(_MIRROR_PUSH_PREFIXES)), None)
    if mirrored_ref is None:
        return None
    return NylError(
        Code.PUSH_OF_STATE,
        f"The push includes {mirrored_ref} and appears to be `git push --mirror`, which deletes every state ref that "
        "has no local branch.",
        f"use `git push --all` or push branches by name; to override this check, set {ALLOW_STATE_PUSH_VARIABLE}=1 "
        "for this push",
    )


def may_store_state_at(environment: StateRefs, url: str) -> bool:
    """Return whether a push to `url` may reach an environment's state.

    If not, the hook leaves this environment out of its call to `state_push_error`. That function still rejects a ref
    with a default name, such as `refs/heads/nyl/dev/desired`.
    """
    state_repository = environment.location.repository
    # A state in the project's repository is protected in a push to any URL.
    if state_repository is None:
        return True
    return comparable_url(url) in spellings(state_repository, own_url=None)


def describe_state_ref(ref: str, environments: Iterable[StateRefs]) -> str | None:
    """Describe a declared or default state or coordination ref. Return None for other refs."""
    for state_refs in environments:
        if ref in state_refs.state:
            return f"a state ref of {state_refs.environment}"
        if state_refs.is_coordination(ref):
            return f"a coordination ref of {state_refs.environment}"
    if ref.startswith(PREVIEW_REFS):
        return f"the state ref of preview {ref.removeprefix(PREVIEW_REFS)}"
    match = _DEFAULT_STATE.fullmatch(ref)
    if match:
        return f"a default state ref for environment {match[1]}"
    return "a ref reserved for run coordination" if ref.startswith(_DEFAULT_COORDINATION) else None


class StateBranches(Struct, frozen=True):
    """The refs of a project's environments, which a publication must not use."""

    environments: tuple[StateRefs, ...]
    own_url: str
    """The URL of the project's repository, or its Git directory if it has no remote."""

    @classmethod
    def of(cls, environments: Iterable[Environment], repository: Repository) -> StateBranches:
        """Collect the environments' branches without contacting a remote."""
        return cls(tuple(StateRefs(env.name, env.state) for env in environments), own_place(repository))

    def refusal(self, repository: RepositoryLocation | None, branch: str) -> NylError | None:
        """Return NYL-URL-REFUSED if a publication branch is, or conflicts with, a state branch.

        `repository` contains the publication branch, and is None for the project's repository.
        """
        # `spellings` returns a repository's normalized fetch and push URLs. Repositories that share one are the same.
        publication_urls = spellings(repository, self.own_url)
        in_same_repository: list[StateRefs] = []
        for state_refs in self.environments:
            state_urls = spellings(state_refs.location.repository, self.own_url)
            if publication_urls & state_urls:
                in_same_repository.append(state_refs)
        conflict = _describe_conflict(full_ref(branch), in_same_repository)
        if conflict is None:
            return None
        return NylError(
            Code.URL_REFUSED,
            f"The publication branch {branch} {conflict}.",
            "set `spec.publication.revision` of the DeploymentTarget to another branch, such as `deploy`",
        )


def _describe_conflict(ref: str, environments: Sequence[StateRefs]) -> str | None:
    description = describe_state_ref(ref, environments)
    if description is not None:
        return f"is {description} and cannot be used for manifests"
    for state_refs in environments:
        colliding_ref = state_refs.colliding(ref)
        if colliding_ref is not None:
            name = state_refs.environment
            return f"conflicts with {colliding_ref} of {name}, because Git does not allow one ref under another"
    return None
