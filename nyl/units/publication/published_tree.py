"""Read a unit's tree from its branch, to check it for drift (`read_tree`) or to tear it down (`current_tree`).

A "tree" is the directory of manifests that a KubernetesPublication unit has pushed. Its "index" is a file that lists
the other files with their digests, and records the DeploymentTarget and the unit that own them. The branch may have
changed since the unit's receipt: a person can edit or delete files, and another unit can take over the directory.
"""

from collections.abc import Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import enumerated
from nyl.kubernetes.declared.declarations import declared_target
from nyl.kubernetes.model.index import Index, IndexOwner
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import ManualEdit, edits_of
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.publication.publish import ChildApplication, changed_files, child_applications
from nyl.units.driver import ReceiptFacts, ResolvedUnit, TeardownOrder
from nyl.units.outcomes import Failed, FailureCategory, Removed
from nyl.units.publication.results import TREE, described_owner, index_digest, refused_project
from nyl.units.source_project import SourceProject


class CurrentTree(Struct, frozen=True, dict=True):
    """A published tree that the unit owns, with the unit's latest receipt."""

    target: DeploymentTarget
    published: PublishedFolder
    index: Index
    receipt: ReceiptFacts

    @property
    def place(self) -> str:
        """The tree's location, for messages."""
        return _place_of(self.published)

    @cached_property
    def digests(self) -> Mapping[str, str]:
        """The digests of the indexed files that exist."""
        return self.published.digests(self.index.paths, expected={})

    @cached_property
    def edits(self) -> tuple[ManualEdit, ...]:
        """The files that were modified outside nyl."""
        return changed_files(self.index, self.digests)

    @cached_property
    def children(self) -> tuple[ChildApplication, ...]:
        """The Argo CD Applications that deploy the tree's Releases, at the branch's head."""
        return child_applications(self.published)

    @cached_property
    def former_children(self) -> tuple[ChildApplication, ...] | None:
        """The Applications at the receipt's commit, or None if that commit is unavailable."""
        former = former_folder(self.published, self.receipt)
        return None if former is None else child_applications(former)


def read_tree(unit: ResolvedUnit, source: SourceProject, receipt: ReceiptFacts) -> tuple[PublishedFolder, str | None]:
    """Return the tree at the branch's head, and its drift from the receipt if there is any. Raises NylError."""
    published = source.open_publication(declared_target(source.project, unit.spec["target"]).publication)
    return published, _drift(published, IndexOwner(unit.environment, receipt.uid or ""), receipt)


def current_tree(
    unit: ResolvedUnit,
    target: DeploymentTarget,
    published: PublishedFolder,
    receipt: ReceiptFacts,
    order: TeardownOrder,
    *,
    started: bool,
    source: SourceProject,
) -> CurrentTree | Failed | Removed:
    """Return the tree that a teardown must remove. If the unit owns none, return the teardown's outcome instead.

    The index in `published`, the directory at the branch's head, decides. The first case that applies is used:

    1. The index names this unit and target: return the tree.
    2. The unit has never published a tree: return `Removed()`, because there is nothing to remove.
    3. The index was deleted: return `Failed` if its files remain, or else `Removed`. That teardown is complete only
       if it has `started` by removing the Argo CD Applications, or does not need to remove them.
    4. The index names this target and no unit: return the tree, unless `source` shows that another project pushed it.
    5. The tree belongs to another unit, target or project: return `Failed`.

    An invalid index raises NYL-TREE-INDEX. With `--allow-incomplete` in `order`, that error and each `Failed` become
    `Removed(text)`, which ends the teardown as incomplete. The text describes what may remain.
    """
    has_unit_published = TREE in receipt.artifacts
    try:
        index = published.index
    except NylError as error:
        if error.diagnostic.code is not Code.TREE_INDEX or not order.allow_incomplete:
            raise
        return Removed(f"the tree in {_place_of(published)} was not removed because its index is invalid")
    if index is None:
        if not has_unit_published:
            return Removed()
        return _outcome_without_index(published, receipt, order, started=started)
    this_unit = IndexOwner(unit.environment, receipt.uid or "")
    is_same_target = index.target == target.name
    if index.owner == this_unit and is_same_target:
        return CurrentTree(target, published, index, receipt)
    if not has_unit_published:
        return Removed()
    if index.owner is None and is_same_target:
        is_from_other_project = refused_project(target, published, this_unit, source)
        if is_from_other_project:
            return _cannot_remove(f"another project has since published the tree in {_place_of(published)}", order)
        return CurrentTree(target, published, index, receipt)
    other = described_owner(index.owner) if index.owner else f"DeploymentTarget {index.target}"
    return _cannot_remove(f"the tree in {_place_of(published)} now belongs to {other}", order)


def former_folder(published: PublishedFolder, receipt: ReceiptFacts) -> PublishedFolder | None:
    """Return the directory at the receipt's commit, or None if that commit is unavailable."""
    tree = receipt.artifacts.get(TREE)
    commit = tree.get("commit") if isinstance(tree, Mapping) else None
    return published.at(commit) if isinstance(commit, str) else None


def _place_of(published: PublishedFolder) -> str:
    """Describe a tree's directory and branch for messages. `published.place` alone prints only the branch."""
    return f"{published.place.prefix or 'the root'} on {published.place}"


def _outcome_without_index(
    published: PublishedFolder, receipt: ReceiptFacts, order: TeardownOrder, *, started: bool
) -> Failed | Removed:
    """Decide the teardown's outcome if the index that the unit published was deleted from the branch.

    If its files are gone too, the teardown is complete only with `started`, which means that it has already removed the
    Argo CD Applications from the branch, or does not need to.
    """
    former = former_folder(published, receipt)
    indexed = former.index.files if former is not None and former.index is not None else {}
    remaining = sorted(path for path in indexed if published.entries.find(path) is not None)
    if remaining:
        problem = (
            f"the index in {_place_of(published)} was deleted, but files that it listed remain: {enumerated(remaining)}"
        )
        return _cannot_remove(problem, order)
    if started:
        return Removed()
    return Removed(
        f"the tree in {_place_of(published)} was already deleted, so Argo CD may not have removed its workloads"
    )


def _cannot_remove(problem: str, order: TeardownOrder) -> Failed | Removed:
    """Fail unless the operator allows an incomplete teardown."""
    if order.allow_incomplete:
        return Removed(f"{problem}; the files were not removed")
    fix = "restore the unit's tree, or pass --allow-incomplete to leave the files on the branch"
    return Failed(FailureCategory.OWNERSHIP, retryable=True, message=f"{problem}; {fix}")


def _drift(published: PublishedFolder, this_unit: IndexOwner, receipt: ReceiptFacts) -> str | None:
    """Describe how the branch differs from the tree in the receipt, or return None if it does not."""
    branch = published.place
    index = published.index
    if published.commit is None:
        return f"the branch {branch} is gone"
    if index is None:
        return f"there is no tree in {_place_of(published)}"
    if index.owner != this_unit:
        owner = described_owner(index.owner) if index.owner else "no unit"
        return f"the tree in {_place_of(published)} is owned by {owner}"
    edits = sorted(edits_of(index.files, published.digests(index.files.keys(), expected={})))
    if edits:
        return f"edited outside nyl on {branch}: {enumerated(edits)}"
    recorded = receipt.artifacts.get(TREE, {}).get("indexDigest")
    if recorded not in (None, index_digest(published)):
        return f"the index of the tree on {branch} is not the one that was published"
    return None
