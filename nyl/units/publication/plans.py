"""Describe a change to a *tree*, the directory of manifests that a unit publishes to a Git branch for Argo CD.

    publish DeploymentTarget prod to ...: 1 file added          from `planned_change`
    remove the tree of DeploymentTarget prod from ...:          from `planned_teardown`

Each returns that text and a change digest. The tree's *index* is a file that lists the others and names their owner.
A parent Application syncs the others, its `children`. A teardown removes those first, and later the other files.
"""

from collections.abc import Iterator, Sequence

from nyl.core.canonical import digest
from nyl.core.clock import format_duration
from nyl.core.text import counted
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import RenderedTree
from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.tree_update import TreeUpdate
from nyl.units.outcomes import Planned, PlanSection, SectionKind
from nyl.units.publication.manifest_changes import DiffKind, ManifestDiff, destructions, resource_changes
from nyl.units.publication.waiting import WaitPolicy, WaitStrategy
lazy from nyl.units.publication.published_tree import CurrentTree

_MAX_LISTED = 100
_MINOR_CHANGES = {DiffKind.VERSION_LABELS: "the chart's version labels", DiffKind.FORMATTING: "comments or formatting"}


def planned_change(environment: str, tree: RenderedTree, update: TreeUpdate, diffs: Sequence[ManifestDiff]) -> Planned:
    """Return a plan with a summary and the `diffs`. Its change digest covers the files, but not the index's owner."""
    changes = update.changes
    facts = {
        **destination_facts(environment, tree.target),
        "written": {path: tree.files[path].sha256 for path in changes.written},
        # `update.kept` has the files of removed objects, which stay only so that Argo CD can run their delete hooks.
        "removed": [*changes.removed, *update.kept],
    }
    summary = "" if update.is_empty else "\n".join([*_publication_lines(tree, update, diffs), ""])
    if not diffs:
        return Planned(summary, digest(facts))
    # Each text ends in a newline, so joining adds a blank line. A section counts its text's lines and that blank line.
    sections = [PlanSection(SectionKind.SUMMARY, summary.count("\n") + 1, None)]
    for number, diff in enumerate(diffs, start=1):
        blank_lines = 1 if number < len(diffs) else 0
        sections.append(PlanSection(diff.section, diff.text.count("\n") + blank_lines, diff.file))
    text = "\n".join([summary, *(diff.text for diff in diffs)])
    return Planned(text, digest(facts), sections=tuple(sections))


def destination_facts(environment: str, target: DeploymentTarget) -> dict[str, object]:
    """Return the part of a plan's digest that identifies where the tree is published."""
    publication = target.publication
    return {
        "environment": environment,
        "target": target.name,
        "repository": publication.repository.url if publication.repository else None,
        "branch": publication.revision,
        "prefix": publication.prefix,
    }


def list_changes(sign: str, paths: Sequence[str]) -> Iterator[str]:
    """Yield one indented plan line per path, such as `  + web.yaml`, truncating long lists."""
    yield from (f"  {sign} {path}" for path in paths[:_MAX_LISTED])
    if len(paths) > _MAX_LISTED:
        yield f"  {sign} … and {len(paths) - _MAX_LISTED} more"


def _publication_lines(tree: RenderedTree, update: TreeUpdate, diffs: Sequence[ManifestDiff]) -> Iterator[str]:
    changes = update.changes
    # A ConfigMap or Secret that only gets a new hash in its name counts as changed, instead of added and removed.
    renamed = {diff.path: diff.previous_path for diff in diffs if diff.previous_path}
    added = [path for path in changes.added if path not in renamed]
    changed = sorted({*changes.changed, *renamed})
    removed = [path for path in changes.removed if path not in renamed.values()]
    counts = {"added": len(added), "changed": len(changed), "removed": len(removed)}
    summary = ", ".join(f"{counted(count, 'file')} {action}" for action, count in counts.items() if count)
    yield f"publish DeploymentTarget {tree.target.name} to {update.place}: {summary or 'only the index changes'}"
    yield from list_changes("+", added)
    minor = {diff.path for diff in diffs if diff.kind in _MINOR_CHANGES}
    yield from list_changes("~", [path for path in changed if path not in minor])
    for kind, what in _MINOR_CHANGES.items():
        if count := sum(diff.kind is kind for diff in diffs):
            yield f"  ~ {counted(count, 'object')} in which only {what} change"
    yield from list_changes("-", removed)
    if changes.edits:
        yield f"{counted(len(changes.edits), 'file')} edited outside nyl:"
        yield from list_changes("!", [str(edit) for edit in changes.edits])
    if changes.obstacles:
        yield f"conflicts with {counted(len(changes.obstacles), 'file')} not owned by nyl:"
        yield from list_changes("!", [str(obstacle) for obstacle in changes.obstacles])


def planned_teardown(environment: str, tree: CurrentTree, policy: WaitPolicy) -> Planned:
    """Describe a tree's removal. The digest covers the files but not the wait policy."""
    facts = {**destination_facts(environment, tree.target), "removed": dict(tree.index.files)}
    old_files = tree.published.read_many(tree.index.files)
    resources = resource_changes(old_files, new={}, facts={}, old_tree=TreeFiles.published(tree.published))
    text = "\n".join([*_teardown_lines(tree, policy), ""])
    return Planned(text, digest(facts), destructions(resources), resources, values={})


def empty_teardown_plan(environment: str, target: str) -> Planned:
    """Return the empty plan for a tree that does not exist."""
    facts = {"environment": environment, "target": target, "removed": {}}
    return Planned("", digest(facts), destructions=(), resources=())


def _teardown_lines(tree: CurrentTree, policy: WaitPolicy) -> Iterator[str]:
    rest = len(tree.index.files) - len({child.path for child in tree.children})
    yield f"remove the tree of DeploymentTarget {tree.target.name} from {tree.place}:"
    yield f"  phase one: {counted(len(tree.children), 'Application')}"
    yield from list_changes("  -", [str(child) for child in tree.children])
    yield f"  then wait {_describe_wait(policy)}"
    yield f"  phase two: the other {counted(rest, 'file')}, and the index"
    if tree.edits:
        yield f"the teardown is blocked by {counted(len(tree.edits), 'file')} edited outside nyl:"
        yield from list_changes("  !", [str(edit) for edit in tree.edits])


def _describe_wait(policy: WaitPolicy) -> str:
    match policy.strategy:
        case WaitStrategy.DELAY if policy.duration is not None:
            return f"for {format_duration(policy.duration)}"
        case WaitStrategy.OBSERVE:
            return "until they are deleted from the Argo CD cluster"
        case _:
            return "for --confirm-removed"
