"""Infer the environments in which a repository applies each root module, for `nyl discover`.

A *deployment* is one way to apply a module: its directory, environment and arguments. Deployments with the same
*pattern* become one unit. For example, `envs/dev/app` and `envs/prod/app` both have the pattern `envs/*/app`. A
directory without an environment in its path is its own pattern. Usual names, such as `dev`, are *known words*.
A *project* is an entry of `atlantis.yaml`. It arrives here as a deployment whose `project` field is set.
If the evidence is ambiguous, the deployment gets a *question*: a problem that disables the unit until it is answered.

Call `infer_deployments` first, and `with_environment_names` to match the result to the existing Environments.
`naming_paths_by_pattern` and `prerequisites` then supply the units' names and dependencies.
"""

import posixpath
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.adoption.terraform.layouts.argument_files import VARIABLE_SUFFIXES, file_deployments, is_backend_file
from nyl.adoption.terraform.layouts.deployments import ArgumentFile, RootDeployment, RootFacts, question
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.core.structs import replace
from nyl.units.terraform.discovery import SAMPLES
from nyl.units.terraform.environment_names import (
    EnvironmentDirectory,
    as_name,
    clear_environments,
    environment_directories,
    is_production,
    is_same_environment,
    known_environment,
    known_environments,
    without_environment,
    words,
)


class Layout(Struct, frozen=True):
    """A repository's root modules, argument files and Atlantis projects."""

    roots: Sequence[RootFacts]
    files: Sequence[ArgumentFile] = ()
    projects: Sequence[RootDeployment] = ()
    unlisted: AdoptionProblem | None = None
    """The problem to report for each module that `atlantis.yaml` does not list."""


_Hints = Mapping[str, Sequence[str]]
"""By directory, the settings that may contain the environment's name, such as the backend key `prod/app.tfstate`.

Every root module has an entry, except samples.
"""


def infer_deployments(layout: Layout) -> list[RootDeployment]:
    """Return at least one deployment for each root module. No two have the same pattern and environment."""
    # Samples, such as the modules in `examples/`, do not count as evidence of environments.
    non_samples = [root.directory for root in layout.roots if SAMPLES.isdisjoint(root.directory.split("/"))]
    by_directory = environment_directories(non_samples)
    # With all modules' names, `file_deployments` can tell that `vars/dns.tfvars` belongs only to the module `dns`.
    module_paths = (
        without_environment(by_directory[path].pattern) if path in by_directory else path for path in non_samples
    )
    module_names = set(map(posixpath.basename, module_paths))
    deployments = []
    for root in layout.roots:
        from_path = by_directory.get(root.directory)
        environment = from_path.environment if from_path else None
        if root.is_terragrunt:
            root_deployments = [RootDeployment(root.directory, environment)]
        elif projects := [project for project in layout.projects if project.directory == root.directory]:
            root_deployments = _atlantis_deployments(root, from_path, projects, layout.files)
        elif root.directory in non_samples:
            root_deployments = file_deployments(root, environment, layout.files, module_names)
            root_deployments = [_with_problem(deployment, layout.unlisted) for deployment in root_deployments]
        else:
            root_deployments = [RootDeployment(root.directory)]
        deployments += [_with_pattern(deployment, from_path) for deployment in root_deployments]
    # Use weaker evidence for the deployments that still have no environment.
    hints = {root.directory: root.hints for root in layout.roots if root.directory in non_samples}
    deployments = _with_hinted_environments(deployments, hints)
    deployments = _with_unnamed_production(deployments, hints)
    return _with_unique_patterns(deployments)


def with_environment_names(deployments: Sequence[RootDeployment], names: Collection[str]) -> list[RootDeployment]:
    """Rename inferred environments to the existing `names`: `envs/prod` joins an Environment called `production`."""
    deployments = _with_one_spelling(deployments, names)
    inferred = {deployment.environment for deployment in deployments if deployment.environment}
    renamed: dict[str | None, str] = {}
    for existing in sorted(set(names) - inferred):
        synonyms = [name for name in inferred - set(names) if is_same_environment(existing, name)]
        if len(synonyms) == 1:
            renamed.setdefault(synonyms[0], existing)
    return [replace(each, environment=renamed.get(each.environment, each.environment)) for each in deployments]


def prerequisites(deployment: RootDeployment, deployments: Sequence[RootDeployment]) -> list[RootDeployment]:
    """Return the Atlantis projects in `depends_on`, and those of the environment's previous `execution_order_group`."""
    own = deployment.project
    if own is None:
        return []
    projects = [(other, other.project) for other in deployments if other.project and other.project is not own]
    earlier = [
        (other, project.group)
        for other, project in projects
        if other.environment == deployment.environment and project.group < own.group
    ]
    previous_group = max((group for _, group in earlier), default=None)
    listed = [other for other, project in projects if project.name in own.depends_on]
    return listed + [other for other, group in earlier if group == previous_group and other not in listed]


def naming_paths_by_pattern(deployments: Sequence[RootDeployment]) -> dict[str, str]:
    """Return a distinct path for each pattern, from which the unit's name is derived.

    `envs/*/app` becomes `app`, or `envs/(env)/app` if another pattern also becomes `app`.
    """
    patterns = (deployment.pattern for deployment in deployments)
    shortened = {pattern: without_environment(pattern) if "*" in pattern else pattern for pattern in patterns}
    counts = Counter(shortened.values())
    return {
        pattern: path if counts[path] == 1 or path == pattern else pattern.replace("*", "(env)")
        for pattern, path in shortened.items()
    }


def _with_one_spelling(deployments: Sequence[RootDeployment], existing: Collection[str]) -> list[RootDeployment]:
    """Merge synonyms such as `prod` and `production`. Prefer an existing name, and then the most common one."""
    counts = Counter(each.environment for each in deployments if each.environment)
    preferred = sorted(counts, key=lambda name: (name not in existing, -counts[name], name))
    renamed: dict[str | None, str] = {}
    for name in counts.keys() - set(existing):
        synonyms = [other for other in preferred if is_same_environment(name, other)]
        patterns = [each.pattern for each in deployments if each.environment in synonyms]
        would_collide = len(set(patterns)) < len(patterns)  # as `envs/prod/app` and `envs/production/app` would
        if not would_collide:
            renamed[name] = synonyms[0]
    return [replace(each, environment=renamed.get(each.environment, each.environment)) for each in deployments]


def _with_pattern(deployment: RootDeployment, from_path: EnvironmentDirectory | None) -> RootDeployment:
    """Set the pattern, and add a question if the path contradicts itself or the deployment's environment.

    `from_path` has the environment in the module's path, if any. For `prod/app-dev`, its `conflict` is `prod`.
    """
    if from_path is None:
        return replace(deployment, pattern=deployment.directory)
    second_environment = from_path.conflict or deployment.environment or from_path.environment
    problem = _conflict_question(from_path.environment, second_environment)
    inferred_from = deployment.inferred_from if deployment.project else "directory names"
    return _with_problem(replace(deployment, pattern=from_path.pattern, inferred_from=inferred_from), problem)


def _conflict_question(first: str, second: str) -> AdoptionProblem | None:
    """Return a question if exactly one of a module's two environments is production."""
    if is_production(first) == is_production(second):
        return None
    text = f"Does the module belong to {first} or to {second}? Its path and settings name both."
    return question(text, "name the right environment in spec.enabled")


def _with_problem(deployment: RootDeployment, problem: AdoptionProblem | None) -> RootDeployment:
    return replace(deployment, problems=(*deployment.problems, problem)) if problem else deployment


def _atlantis_deployments(
    root: RootFacts,
    from_path: EnvironmentDirectory | None,
    projects: Sequence[RootDeployment],
    files: Sequence[ArgumentFile],
) -> list[RootDeployment]:
    """Give each of a module's Atlantis projects its most reliable environment, and add questions about doubts."""
    passed = {path for project in projects for path in (*project.var_files, *project.backend_files)}
    not_passed = [file for file in files if file.module == root.directory and file.path not in passed]
    unused_files = [
        file.path for file in not_passed if file.path.endswith(VARIABLE_SUFFIXES) or is_backend_file(root, file)
    ]
    deployments = []
    for listed in projects:
        suggested = list(_project_environments(listed, from_path, is_only_project=len(projects) == 1))
        deployment = replace(listed, environment=next(iter(suggested), None), inferred_from="atlantis.yaml")
        # Compare the chosen name with the others, if both have a known word: `prod.tfvars` contradicts `envs/dev/app`.
        conflicts = (
            _conflict_question(suggested[0], name)
            for name in suggested
            if known_environments(name) and known_environments(suggested[0])
        )
        deployment = _with_problem(deployment, next(filter(None, conflicts), None))
        may_use_server_workflow = listed.project and not (listed.project.has_workflow or listed.var_files)
        if unused_files and may_use_server_workflow:
            text = f"Does the Atlantis server's default workflow pass {' or '.join(unused_files)}?"
            fix = "list those files in spec.varFiles or spec.backendFiles"
            deployment = _with_problem(deployment, question(text, fix))
        deployments.append(deployment)
    return deployments


def _project_environments(
    deployment: RootDeployment, from_path: EnvironmentDirectory | None, *, is_only_project: bool
) -> Iterator[str]:
    """Yield the environments that an Atlantis project's path and settings suggest, the most reliable one first.

    1. The directory, such as `envs/prod/app`, if the module has no other project.
    2. The known words in the workspace and in the paths of argument files, such as `prod.tfvars`.
    3. If step 2 finds none and the directory has no environment, the first known word in the project's name, backend
       settings or variables.
    4. The directory, even if the module has several projects.
    5. Without an environment in the directory, the workspace or project name, if the module has several projects.
    """
    settings = deployment.settings
    workspace = settings.get("workspace", "default")
    name = deployment.project.name if deployment.project else ""
    if from_path and is_only_project:  # step 1
        yield from_path.environment
    files = (*deployment.var_files, *deployment.backend_files)
    paths = [posixpath.relpath(f"/{path}", f"/{deployment.directory}") for path in files]
    values = (*settings.get("backend", {}).values(), *settings.get("variables", {}).values())
    # A project or workspace is often named after its directory, whose words were already considered.
    directory_words = set(words(deployment.directory))
    workspace_and_paths = (workspace, *reversed(paths))
    known_words = [
        word for text in workspace_and_paths for word in known_environments(text) if word not in directory_words
    ]
    # `clear_environments` omits ambiguous words, such as `test`.
    find_names = clear_environments if is_only_project else known_environments
    in_name_or_values = [word for text in (name, *values) for word in find_names(text) if word not in directory_words]
    if not known_words and not from_path:
        known_words = in_name_or_values[:1]
    yield from (as_name([word]) for word in known_words)  # step 2, or else step 3
    if from_path:  # step 4
        yield from_path.environment
    elif not is_only_project:  # step 5
        workspace_or_name = as_name(words(name if workspace == "default" else workspace))
        if workspace_or_name:
            yield workspace_or_name


def _with_hinted_environments(deployments: Sequence[RootDeployment], hints: _Hints) -> list[RootDeployment]:
    """Assign the remaining modules to the known word in their hints, if this yields at least two environments."""
    hinted = {}
    for deployment in deployments:
        names = [word for hint in hints.get(deployment.directory, ()) for word in clear_environments(hint)]
        hints_agree = len(set(map(known_environment, names))) == 1
        if deployment.environment is None and hints_agree:
            hinted[deployment.directory] = as_name(names[:1])
    if len(set(map(known_environment, hinted.values()))) < 2:
        return list(deployments)
    return [
        replace(each, environment=hinted[each.directory], inferred_from="backend settings and variables")
        if each.environment is None and each.directory in hinted
        else each
        for each in deployments
    ]


def _with_unnamed_production(deployments: Sequence[RootDeployment], hints: _Hints) -> list[RootDeployment]:
    """Set `production_directory` for the modules that have no environment, but appear to be production.

    Either a hint specifies production, or the module is the missing copy of another: next to `shop-staging/app`,
    `shop/app` is probably production, and joins the same unit.
    """
    with_production = {each.pattern for each in deployments if is_production(each.environment or "")}
    with_environment = {each.pattern for each in deployments if "*" in each.pattern and each.environment}
    without_production = sorted(with_environment - with_production)
    patterns_by_words = {tuple(words(without_environment(pattern))): pattern for pattern in without_production}

    def marked(deployment: RootDeployment) -> RootDeployment:
        directory = deployment.directory
        is_sample = directory not in hints
        if deployment.environment is not None or is_sample:
            return deployment
        if pattern := patterns_by_words.get(tuple(words(directory))):
            return replace(deployment, pattern=pattern, production_directory=_production_directory(directory, pattern))
        is_hinted = any(is_production(word) for hint in hints[directory] for word in clear_environments(hint))
        return replace(deployment, production_directory=directory) if is_hinted else deployment

    return list(map(marked, deployments))


def _production_directory(directory: str, pattern: str) -> str:
    """Return `shop` for the directory `shop/app` and the pattern `shop-*/app`, as all of `shop` is one environment."""
    before_star, _, after_star = pattern.rpartition("*")
    if not posixpath.basename(before_star):  # with `shop/*/app`, `shop` also contains the other environments
        return directory
    return directory.rsplit("/", after_star.count("/"))[0]


def _with_unique_patterns(deployments: Sequence[RootDeployment]) -> list[RootDeployment]:
    """Give a module separate units if it is deployed several times in one environment.

    The Atlantis projects `prod-eu` and `prod-us` of `app` get the patterns `app-eu` and `app-us`. If two patterns are
    still equal, the second gets a number.
    """
    counts = Counter((each.pattern, each.environment) for each in deployments)
    seen = Counter[tuple[str, str | None]]()
    unique = []
    for deployment in deployments:
        pattern = deployment.pattern
        if counts[pattern, deployment.environment] > 1:
            label = (deployment.project and deployment.project.name) or deployment.settings.get("workspace", "")
            extra = [
                word for word in words(label) if not known_environment(word) and word not in words(deployment.directory)
            ]
            pattern = "-".join(filter(None, (pattern, *extra)))
        seen[pattern, deployment.environment] += 1
        number = seen[pattern, deployment.environment]
        unique.append(replace(deployment, pattern=pattern if number == 1 else f"{pattern}-{number}"))
    return unique
