"""Check whether a Terragrunt *exclusion*, such as an `exclude` block, forbids a unit's teardown.

Suppose that `db` was deployed from commit A, and that commit B adds an `exclude` block to its `terragrunt.hcl`. The
block stops nyl from deploying `db`, so nyl's state still has A. A teardown would use the files of A, and miss the
block. `current_directories` therefore reads the directory of `db` in the `commits` that
`commits_for_exclusions` selects, such as B:

    The commit                                      Result
    excludes `db` from `destroy`                    an error
    has an exclusion that nyl cannot evaluate       the directory with a checkout, for Terragrunt to evaluate
    has no exclusion                                the directory without a checkout
    no longer has the directory                     nothing, or an error if `listed_exclusion` finds its path
    no longer declares `db`                         as above, but nothing if `spec.source.revision` pinned its files
"""

import posixpath
from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.derived.sources import with_submodules
from nyl.engine.prepare.history.recorded_units import CurrentDirectory, as_checked
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.checkouts import plan_checkouts
from nyl.engine.prepare.units.inputs import InputReader, UnitCommits
from nyl.engine.prepare.units.source_fields import UnitSources, repository_url
from nyl.engine.prepare.units.units import is_terragrunt
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit
from nyl.units.inputs import Exclusion, Inputs
from nyl.units.source_tree import submodule_of
from nyl.units.sources import source_field
from nyl.units.terraform.analysis.terragrunt.config import UNIT_FILES, TerragruntConfig
from nyl.units.terraform.analysis.terragrunt.exclusions import ALLOW_TEARDOWN, find_exclusion, listed_exclusion
from nyl.units.terraform.analysis.variables import RootVariables
from nyl.units.terraform.inputs import SOURCE


def current_directories(
    workspace: Workspace, environment: Environment, commits: Sequence[str], document: DesiredUnit
) -> tuple[CurrentDirectory, ...]:
    """Return a Terragrunt unit's directory in each commit that has it. Raises NYL-UNIT-HELD if one excludes it."""
    found = (_directory_at(workspace, environment, commit, document) for commit in commits)
    return tuple(filter(None, found))


def _directory_at(
    workspace: Workspace, environment: Environment, commit: str, document: DesiredUnit
) -> CurrentDirectory | None:
    """Return a unit's directory in one commit, or None for "nothing" in the table above."""
    name = document.unit.name

    # Find the unit's `spec.source`: in its declaration if the commit has one, and otherwise in nyl's state.
    project = workspace.partial_project_at(commit)
    rendering = project.render_adding(project.environments.get(environment.name, environment), Problems())
    declared = rendering.units.get(name)
    if declared and is_terragrunt(declared):
        field = source_field(SOURCE, declared.spec["source"])
    else:
        field = source_field(SOURCE, document.resolved_spec["source"])
        if field.revision is not None:
            return None

    # Open the files that the source names. They may be in another repository, or in a submodule.
    url = repository_url(field, project.repositories, location=None)
    fetcher = UnitSources(workspace, environment, Source(commit), project.repositories)
    content = fetcher.content(url, field)
    objects = workspace.objects if field.revision is None else fetcher.remotes[url].objects
    reader = InputReader(workspace.cache, {workspace.repository: workspace.objects, content.repository: objects})
    tree = reader.tree(content)
    path = content.rooted(field.path)
    if submodule := submodule_of(tree, tree.resolve(path).path or path):
        tree = with_submodules(workspace, content, tree, {submodule})

    directory = tree.resolve(path).path
    if directory is None or not any(tree.is_file(posixpath.join(directory, file)) for file in UNIT_FILES):
        # The commit has deleted the unit's files, but may still list its directory as excluded.
        if listed := listed_exclusion(tree, path):
            raise _excluded_error(environment, name, listed)
        return None

    # The block may call `get_env` for a variable that the deployed spec lacks, so fall back on nyl's own variables.
    get_env = RootVariables(document.resolved_spec, var_files=()).environment
    config = TerragruntConfig(tree, directory, lambda key, default: get_env(key, workspace.environ.get(key, default)))
    exclusion = find_exclusion(config, "destroy")
    if exclusion is None:
        return CurrentDirectory(field.path, None)
    if exclusion.is_certain:
        raise _excluded_error(environment, name, exclusion)

    # Only Terragrunt can evaluate this exclusion, so the teardown gets a checkout of the directory.
    unit = as_checked(document, workspace.kinds.driver(document.unit.api_version, document.unit.kind), workspace)
    contents = {MAIN: workspace.content(commit), SOURCE: content}
    unit_commits = UnitCommits(unit, inputs=Inputs((field,)), contents=contents, records={})
    unit_inputs = reader.read([unit_commits])[name]
    return CurrentDirectory(field.path, plan_checkouts(unit_commits, unit_inputs))


def _excluded_error(environment: Environment, unit: str, exclusion: Exclusion) -> NylError:
    message = f"Unit {unit} of {environment.name} is not torn down, because of {exclusion.setting}."
    promote = "; if that setting was promoted, promote the change too" if environment.source.promotion_path else ""
    return NylError(Code.UNIT_HELD, message, ALLOW_TEARDOWN + promote)
