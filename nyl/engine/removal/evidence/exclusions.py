"""Check whether a Terragrunt *exclusion*, such as an `exclude` block, forbids a unit's teardown.

Suppose that `db` was deployed from commit A, and that commit B adds an `exclude` block to its `terragrunt.hcl`. The
block stops nyl from deploying `db`, so nyl's state still has A. A teardown would use the files of A, and miss the
block. `current_directories` therefore reads the directory of `db` in current commits such as B:

    The commit                                      Result
    excludes `db` from `destroy`                    an error
    has an exclusion that nyl cannot evaluate       the directory with a checkout, for Terragrunt to evaluate
    has no exclusion                                the directory without a checkout
    no longer has the directory                     nothing, unless the commit still lists it as excluded
    no longer declares `db`, which had a revision   nothing, because the files of that revision cannot have changed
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
        source = source_field(SOURCE, declared.spec["source"])
    else:
        source = source_field(SOURCE, document.resolved_spec["source"])
        if source.revision is not None:
            return None

    # Open the files that the source names. They may be in another repository, or in a submodule.
    url = repository_url(source, project.repositories, None)
    sources = UnitSources(workspace, environment, Source(commit), project.repositories)
    content = sources.content(url, source)
    objects = workspace.objects if source.revision is None else sources.remotes[url].objects
    reader = InputReader(workspace.cache, {workspace.repository: workspace.objects, content.repository: objects})
    tree = reader.tree(content)
    path = content.rooted(source.path)
    if submodule := submodule_of(tree, tree.resolve(path).path or path):
        tree = with_submodules(workspace, content, tree, {submodule})

    directory = tree.resolve(path).path
    if directory is None or not any(tree.is_file(posixpath.join(directory, file)) for file in UNIT_FILES):
        # The commit has deleted the unit's files, but may still list its directory as excluded.
        if listed := listed_exclusion(tree, path):
            raise _excluded_error(environment, name, listed)
        return None

    # The block may call `get_env` for a variable that the deployed spec lacks, so fall back on nyl's own variables.
    variable = RootVariables(document.resolved_spec, ()).environment
    config = TerragruntConfig(tree, directory, lambda key, default: variable(key, workspace.environ.get(key, default)))
    exclusion = find_exclusion(config, "destroy")
    if exclusion is None:
        return CurrentDirectory(source.path, None)
    if exclusion.is_certain:
        raise _excluded_error(environment, name, exclusion)

    # Only Terragrunt can evaluate this exclusion, so the teardown gets a checkout of the directory.
    unit = as_checked(document, workspace.kinds.driver(document.unit.api_version, document.unit.kind), workspace)
    contents = UnitCommits(unit, Inputs((source,)), {MAIN: workspace.content(commit), SOURCE: content}, {})
    return CurrentDirectory(source.path, plan_checkouts(contents, reader.read([contents])[name]))


def _excluded_error(environment: Environment, unit: str, exclusion: Exclusion) -> NylError:
    message = f"Unit {unit} of {environment.name} is not torn down, because of {exclusion.setting}."
    promote = "; if that setting was promoted, promote the change too" if environment.source.promotion_path else ""
    return NylError(Code.UNIT_HELD, message, ALLOW_TEARDOWN + promote)
