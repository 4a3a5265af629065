"""Render targets for `nyl validate`, to find the objects that a target would share with another one."""

from contextlib import closing
from functools import partial
from itertools import combinations

from nyl.core.cache import Cache
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.environments.preview_templates import sample_names, sample_preview
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import commit_session, open_carry_files, open_publication, worktree_session
from nyl.kubernetes.declared.cluster_routes import routed_targets
from nyl.kubernetes.declared.declarations import collect_declarations
from nyl.kubernetes.declared.session import RenderOptions, RenderSession
from nyl.kubernetes.publication.neighbours import DeclaredTarget
from nyl.kubernetes.publication.ownership import declared_conflicts
from nyl.project.loading.discovery import Project


def shared_object_errors(workspace: Workspace, project: Project, commit: str | None) -> tuple[Diagnostic, ...]:
    """Compare the targets that share a cluster, in a commit or the working tree.

    Releases that need a unit's output or a download are skipped. Publishing checks those.
    """
    targets = list(routed_targets(collect_declarations(project, Problems())))
    if not any(one.shares_cluster(other) for (_, one), (_, other) in combinations(targets, 2)):
        return ()
    session = _offline_session(workspace, commit)
    read = partial(open_publication, workspace, offline=True)
    declared = [(DeclaredTarget(target, lambda: session, read), route) for target, route in targets]
    with closing(session):
        return tuple(declared_conflicts(declared))


def preview_errors(workspace: Workspace, project: Project, commit: str | None) -> tuple[Diagnostic, ...]:
    """Render a sample copy of each template's target, and return the objects that a preview must not have.

    The same Releases are skipped as in `shared_object_errors`.
    """
    samples = (sample_preview(template, sample_names(template)[0]) for template in project.templates.values())
    project = project.with_previews({sample.name: sample for sample in samples})
    targets = [each for each, _ in routed_targets(collect_declarations(project, Problems())) if each.target.copy_of]
    if not targets:
        return ()
    read = partial(open_publication, workspace, offline=True)
    with closing(replace(_offline_session(workspace, commit), project=project)) as session:
        copies = (DeclaredTarget(target, lambda: session, read) for target in targets)
        found = (diagnostic for copy in copies for error in copy.errors for diagnostic in error.diagnostics)
        return tuple(diagnostic for diagnostic in found if diagnostic.code is Code.PREVIEW_INVALID)


def _offline_session(workspace: Workspace, commit: str | None) -> RenderSession:
    options = RenderOptions(offline=True)
    carry_files = open_carry_files(workspace)
    if commit is None:
        session = worktree_session(workspace, options, carry_files)
    else:
        session = commit_session(workspace, commit, options, carry_files)
    # The workflows upload the cache after `validate`. Manifests can contain Secrets, and forks can read that cache.
    if workspace.environ.get("GITHUB_ACTIONS") == "true":
        return replace(session, cache=Cache(None))
    return session
