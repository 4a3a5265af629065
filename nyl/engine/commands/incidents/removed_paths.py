"""Find the values that a rollback cannot restore, because their PromotionPath has been removed.

Suppose that v1 and v2 received their images through `release`, and that a later commit removes that path. The units of
v1 still read its last record, which has the image of v2, and no promotion can replace that record.
"""

from collections.abc import Iterator, Mapping

from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.rules.rollbacks.choice import replaced_values
from nyl.project.resources import PromotionPath
from nyl.state.model.promotions import PromotionRecord


def unrestorable_values(
    invocation: Invocation,
    environment: str,
    commit: str,
    used: Mapping[str, PromotionRecord],
    stored: Mapping[str, PromotionRecord],
    *,
    uses_source_option: bool,
) -> Iterator[tuple[PromotionPath, set[str]]]:
    """Yield each removed path, with the newer values that a rollback to `commit` would read from it.

    `used` has each path's record in the deployment to restore, and `stored` has the present ones.
    """
    declared = {path.name for path in invocation.workspace.worktree.paths_to(environment)}
    removed = (used.keys() & stored.keys()) - declared
    replaced = {path: replaced_values(used[path], stored[path]) for path in removed}
    if not any(replaced.values()):
        return
    restored = invocation.prepare_at(environment, commit)
    project_at_commit = restored.rendered.project
    if not uses_source_option:
        # A promotion selects the commit, and supplies its values even if the commit has another name for that path.
        replaced.pop(project_at_commit.environments[environment].source.promotion_path or "", None)
    references = [reference for unit in restored.units.values() for reference in unit.promotions]
    for path, values in sorted(replaced.items()):
        if read := values.intersection(each.value for each in references if each.path == path):
            yield project_at_commit.promotion_paths[path], read
