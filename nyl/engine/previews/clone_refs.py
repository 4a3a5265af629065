"""Delete a removed preview's fetched refs from the clone, where they would keep its closed branch alive."""

from collections.abc import Collection, Iterator

from nyl.git.remote.namespaces import fetched_names, forget_fetched
from nyl.git.repository import Repository
from nyl.project.resources import PREVIEW_REFS, StateLocation
from nyl.state.model.refs import StateRefs
from nyl.state.model.snapshot import StateSnapshot


def forget_preview(repository: Repository, name: str, snapshot: StateSnapshot | None = None) -> None:
    """Delete the refs of a preview, and of the source commits in its last state."""
    forget_fetched(repository, _prefixes(name), set(_source_commits(snapshot)) if snapshot else ())


def forget_other_previews(repository: Repository, existing: Collection[str]) -> None:
    """Delete the refs of the previews that were removed from another clone."""
    names = {ref.removeprefix(PREVIEW_REFS) for ref in fetched_names(repository) if ref.startswith(PREVIEW_REFS)}
    if removed := names - {"*", *existing}:
        forget_fetched(repository, [prefix for name in removed for prefix in _prefixes(name)])


def _prefixes(name: str) -> tuple[str, ...]:
    refs = StateRefs(name, StateLocation.of_preview(name))
    return (*refs.state, refs.coordination_folder)


def _source_commits(snapshot: StateSnapshot) -> Iterator[str]:
    if record := snapshot.record.preview:
        yield record.source_commit
    for document in snapshot.desired.values():
        yield from filter(None, (document.source_commit, document.previous_commit))
