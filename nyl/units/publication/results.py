"""Build the outcome of a publication: a failure, or the `tree` artifact that records its branch and commit.

A publication pushes a "tree", a directory of manifests, to a branch. The tree's "index" is a file that lists the other
files and records the unit that owns them. `retry_branch_races` runs each attempt to publish, in which:

1. `refused_owner` and `refused_project` return a failure if the tree on the branch belongs to another unit or project.
2. After the push, `published_tree` builds the artifact.
3. `former_place` and `former_url` compare it with the previous artifact, for a warning that the tree has moved.
"""

from collections.abc import Callable, Mapping
from typing import Any

from nyl.core.canonical import digest_bytes
from nyl.core.clock import Backoff, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.git.config import is_other_repository
from nyl.kubernetes.model.index import IndexOwner, encode
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.publication.tree_update import TreeUpdate
from nyl.units.outcomes import Failed, FailureCategory, Uncertain
from nyl.units.source_project import SourceProject

NO_PROJECT = Failed(
    FailureCategory.DRIVER_ERROR, retryable=False, message="the KubernetesPublication driver requires `context.source`"
)
_ATTEMPTS = 10
_BACKOFF = Backoff(longest=1.0, factor=1.5, jitter=(0.0, 1.0))
TREE = "tree"
_LOCATION_KEYS = ("repository", "branch", "pathPrefix")
_IDENTITY_KEYS = (*_LOCATION_KEYS, "indexDigest")
"""Two artifacts that are equal in these keys describe the same files in the same location."""


def retryable_failure(message: str) -> Failed:
    """Return a retryable failure."""
    return Failed(FailureCategory.EXECUTION, retryable=True, message=message)


def failure_from_error(error: NylError) -> Failed:
    """Convert an error to a retryable failure."""
    return retryable_failure(format_error_reason(error))


def format_error_reason(
    error: NylError, fix_of: Callable[[Diagnostic], str] = lambda diagnostic: diagnostic.fix
) -> str:
    """Format an error's messages, codes and fixes on one line."""
    return "; ".join(f"{item.message.rstrip('.')} ({item.code.value}): {fix_of(item)}" for item in error.diagnostics)


def retry_branch_races[OutcomeT](
    step: Callable[[], OutcomeT], sleep: Callable[[float], None]
) -> OutcomeT | Failed | Uncertain:
    """Run `step`, which reads the branch and pushes to it. Repeat it if another writer pushes first.

    Return Uncertain if it is unknown whether a push succeeded. Other errors left the branch unchanged, and are raised.
    """
    for _ in attempts(sleep, _ATTEMPTS, _BACKOFF):
        try:
            return step()
        except NylError as error:
            if error.diagnostic.code is Code.PUBLISH_UNKNOWN:
                return Uncertain(format_error_reason(error))
            # Only a lost race is repeated, because it is known to have published nothing.
            if error.diagnostic.code is not Code.PUBLISH_OUTPACED:
                raise
    return retryable_failure(
        f"the push was rejected {_ATTEMPTS} times because of concurrent updates to the branch; no changes were pushed"
    )


def published_tree(
    target: DeploymentTarget,
    source: SourceProject,
    published: PublishedFolder,
    update: TreeUpdate,
    commit: str | None,
    before: Mapping[str, Any] | None,
) -> dict[str, Any]:
    """Build the `tree` artifact. `commit` is the pushed commit, or None if there was no change to push.

    `published` is the tree as it was before the push, and `before` is the artifact in the unit's previous receipt.
    """
    repository = target.publication.repository
    artifact = {
        "apiVersion": "artifacts.gitops.nyl/v1",
        "kind": "PublishedTree",
        "repository": repository.url if repository else source.own_url,
        "branch": published.place.branch,
        "pathPrefix": published.place.prefix,
        "commit": commit or published.commit,
        "indexDigest": digest_bytes(encode(update.index)) if update.writes_index else index_digest(published),
    }
    if commit is not None or before is None:
        return artifact
    # An unchanged tree keeps its previous commit, even if the branch has advanced since.
    is_same_tree = all(before.get(key) == artifact[key] for key in _IDENTITY_KEYS)
    if is_same_tree and "commit" in before:
        return {**artifact, "commit": before["commit"]}
    return artifact


def former_place(artifact: Mapping[str, Any], before: Mapping[str, Any] | None) -> str | None:
    """Describe where the tree was, such as `staging on deploy of this repository`, or return None if it stayed."""
    if before is None or all(before.get(key) == artifact[key] for key in _LOCATION_KEYS):
        return None
    repository, branch, prefix = (before.get(key) for key in _LOCATION_KEYS)
    return f"{prefix or 'the root'} on {branch} of {repository or 'this repository'}"


def former_url(artifact: Mapping[str, Any], before: Mapping[str, Any] | None) -> str | None:
    """Return the previous artifact's repository if it differs, for a warning that Argo CD still reads that URL."""
    if before is None or not before.get("repository") or not artifact["repository"]:
        return None
    url: str = before["repository"]
    return url if is_other_repository(url, artifact["repository"]) else None


def index_digest(published: PublishedFolder) -> str | None:
    """Return the digest of the published index, if it exists."""
    data = published.read(INDEX_PATH)
    return None if data is None else digest_bytes(data)


def described_owner(owner: IndexOwner) -> str:
    """Describe a tree's owner. `owner.place` is the location of its environment's state, not that of the tree."""
    return f"a unit of {owner.environment}" + (f" (state in {owner.place})" if owner.place else "")


def refused_owner(published: PublishedFolder, own: IndexOwner, source: SourceProject) -> Failed | None:
    """Return a failure if the tree's owner is not `own`, and may still exist. Raises NYL-TREE-INDEX."""
    index = published.index
    owner = index.owner if index else None
    if index is None or owner is None or owner == own:
        return None
    lookup = source.incarnation(index)  # Look for the owner in its environment's state.
    if not lookup.exists:
        return None
    tree = f"the tree in {published.place.prefix or 'the root'} on {published.place}"
    if lookup.obstacle is not None:  # The state could not be read.
        message = (
            f"{tree} is owned by a unit of environment {owner.environment}, which may still exist: "
            f"{lookup.obstacle}; {lookup.fix}"
        )
    else:
        message = (
            f"{tree} is owned by unit {lookup.environment or owner.environment}/{lookup.unit}, "
            "which still exists: tear that unit down, drop it with `nyl state forget`, "
            "or publish another DeploymentTarget"
        )
    # Retrying is safe, and succeeds without an operator once the other unit is deleted.
    return Failed(FailureCategory.OWNERSHIP, retryable=True, message=message)


def refused_project(
    target: DeploymentTarget, published: PublishedFolder, own: IndexOwner, source: SourceProject
) -> Failed | None:
    """Return a failure if another project published the tree."""
    if published.index is None or published.index.owner == own:
        return None
    try:
        source.check_project(target, published)
    except NylError as error:
        diagnostic = error.diagnostic
        if diagnostic.code is not Code.TREE_FOREIGN:
            raise
        message = f"{diagnostic.message.rstrip('.')}; {diagnostic.fix}"
        return Failed(FailureCategory.OWNERSHIP, retryable=True, message=message)
    return None
