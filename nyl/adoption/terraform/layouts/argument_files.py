"""Match variable and backend files to root modules, and pair them by environment name.

Suppose that the module `app` contains `dev.tfvars`, `prod.tfvars`, `dev.tfbackend` and `prod.tfbackend`.
`file_deployments` returns two *deployments*, or ways to apply the module, each with one file of either kind:

1. `_candidates` finds the files that can belong to the module, inside or outside its directory.
2. `_labels` reduces each path to a *label*, such as `dev`.
3. `_environment_names` decides which labels are environments, and `_group` sorts the files into them.
4. `_select_variables` and `_select_backends` choose each environment's files.

These are guesses, so most doubts become a `question`, which disables the unit until the user answers it.

A known word is a usual name of an environment, such as `dev` or `prd`. The functions use these facts:

    file.names       the variables or backend arguments that the file sets
    file.module      the module that contains the file, or None if it is *outside* all modules
    root.required    the module's variables that have neither a default nor an automatically loaded value
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations

from nyl.adoption.terraform.layouts.deployments import ArgumentFile, RootDeployment, RootFacts, question
from nyl.adoption.terraform.review import REGENERATE, AdoptionProblem
from nyl.core.sentences import Sentence
from nyl.units.terraform.environment_names import (
    CONTAINERS,
    as_name,
    is_same_environment,
    known_environment,
    known_environments,
    words,
)

VARIABLE_SUFFIXES = (".tfvars", ".tfvars.json")
_STATE_ARGUMENTS = {
    *("bucket", "key", "prefix", "storage_account_name", "container_name", "resource_group_name", "address", "path"),
    *("conn_str", "schema_name", "organization", "workspaces", "secret_suffix"),
}
"""The backend arguments that locate a state."""
_STATE_NAME_ARGUMENTS = {"key", "prefix"}  # these select one of the states in a bucket
_BACKEND_WORDS = {"backend", "backends", "tfbackend", "state", "tfstate", "remote"}
_GENERIC = {
    *CONTAINERS,  # `env`, `envs`, `workspaces` and the like
    *_BACKEND_WORDS,
    *("terraform", "tofu", "tf", "tfvars", "var", "vars", "variables", "values", "inputs", "params", "parameters"),
    *("config", "configs", "conf", "cfg", "settings", "json", "hcl", "auto", "s3", "gcs", "azurerm"),
}
"""The words of a path that identify neither a module nor an environment."""
_COMMON = {"common", "global", "globals", "shared", "base", "all", "defaults"}
"""The words that mark a file for all environments."""
_Groups = Mapping[str | None, Sequence[ArgumentFile]]
"""Files by environment. Those that match no environment are under the key None."""


def file_deployments(
    root: RootFacts, environment: str | None, files: Sequence[ArgumentFile], others: Collection[str]
) -> list[RootDeployment]:
    """Return a deployment for each environment in the names of a module's files, or one without an environment.

    `environment` is set if the module's directory already determines it. `others` has the names of all root modules.
    """
    variables, backends = _candidates(root, files, others)
    labels = _labels(root, variables) | _labels(root, backends)
    environments = [environment] if environment else _environment_names(variables, backends, labels)
    var_groups = _group(variables, labels, environments)
    backend_groups = _group(backends, labels, environments)
    environment_problems = list(_unconfirmed_environments(root, var_groups, backend_groups, others))
    # An environment gets its own state from its directory, its backend file, or variables in the backend block.
    # With only `dev.tfvars` and `prod.tfvars`, a complete backend block gives both one state, so they need workspaces.
    has_state_per_environment = bool(environment or backend_groups.keys() - {None} or root.has_computed_backend)
    needs_workspace = not has_state_per_environment and len(environments) > 1 and root.is_backend_complete
    deployments = []
    for name in [*environments] if environments else (None,):
        var_files, var_problems = _select_variables(root, name, var_groups)
        backend_files, backend_problems = _select_backends(name, backend_groups)
        problems = [*var_problems, *backend_problems, *environment_problems]
        needs_var_files = any(file.names & root.required for file in var_files)
        # A lone `prod.tfvars` that sets no required variable may be unused.
        if not has_state_per_environment and len(environments) == 1 and not needs_var_files:
            problems.append(_is_used_question(var_files))
        for file in (*var_files, *backend_files):
            if not file.is_usable:
                text = f"Is the module applied with {file.path}? The file has a syntax error or an unsupported name."
                problems.append(question(text, Sentence("correct it, ", REGENERATE)))
        deployments.append(
            RootDeployment(
                root.directory,
                name,
                inferred_from="file names" if name else "",
                var_files=_usable_paths(var_files),
                backend_files=_usable_paths(backend_files),
                problems=tuple(problems),
                needs_workspace=needs_workspace,
            )
        )
    return deployments


def is_backend_file(root: RootFacts, file: ArgumentFile) -> bool:
    """Return whether a file contains backend settings. `backend.tfvars` usually does, despite its extension."""
    if file.path.endswith(".tfbackend"):
        return True
    if file.names.isdisjoint(_STATE_ARGUMENTS):
        return False
    has_backend_word = not _BACKEND_WORDS.isdisjoint(words(_relative(root, file)))
    if has_backend_word:  # as in `backend.hcl` or `state/dev.tfvars`
        is_variable_file = root.is_backend_complete and file.names <= root.variables
        return not is_variable_file
    # Otherwise, it must complete a partial backend block, and set no variable. `region` can be either kind of setting.
    sets_variable = not file.names.isdisjoint(root.variables - {"region"})
    return not root.is_backend_complete and not sets_variable


def _usable_paths(files: Sequence[ArgumentFile]) -> tuple[str, ...]:
    return tuple(file.path for file in files if file.is_usable)


def _candidates(
    root: RootFacts, files: Sequence[ArgumentFile], module_names: Collection[str]
) -> tuple[list[ArgumentFile], list[ArgumentFile]]:
    """Return the variable files and the backend files that can belong to a module."""
    own = [file for file in files if file.module == root.directory]
    outside = _outside_files(root, files, module_names)
    backends = [file for file in own if is_backend_file(root, file)]
    rest = [file for file in own if file not in backends]
    variables = [file for file in rest if _is_tfvars(file) or _sets_only_variables(root, file)]
    variables += _outside_variable_files(root, outside, own=variables)
    if not root.is_backend_complete and not backends:  # the module's own backend files take precedence
        backends = [file for file in outside if is_backend_file(root, file)]
    # A module that reads other states often declares the backend's settings, such as `bucket`, as variables too. If no
    # variable file sets them, `backend.tfvars` also serves as a variable file.
    unset = root.variables.difference(*(file.names for file in variables))
    variables += [file for file in filter(_is_tfvars, backends) if file.names <= unset and file.names & root.required]
    return variables, backends if root.has_backend else []


def _is_tfvars(file: ArgumentFile) -> bool:
    return file.path.endswith(VARIABLE_SUFFIXES)


def _sets_only_variables(root: RootFacts, file: ArgumentFile) -> bool:
    return bool(file.names) and file.names <= root.variables


def _outside_variable_files(
    root: RootFacts, outside: Sequence[ArgumentFile], own: Sequence[ArgumentFile]
) -> list[ArgumentFile]:
    tfvars = [file for file in outside if _is_tfvars(file) and not is_backend_file(root, file)]
    still_required = root.required.difference(*(file.names for file in own))
    # If `vars/dev.tfvars` is for this module, `vars/prod.tfvars` likely is too, if it sets one of its variables.
    matching = [file for file in tfvars if file.names & still_required or _sets_only_variables(root, file)]
    directories = {posixpath.dirname(file.path) for file in matching}
    return [file for file in tfvars if file.names & root.variables and posixpath.dirname(file.path) in directories]


def _outside_files(root: RootFacts, files: Sequence[ArgumentFile], module_names: Collection[str]) -> list[ArgumentFile]:
    """Return the files that are in no module. Omit `vars/dns.tfvars` if another module is called `dns`."""
    outside = [file for file in _without_other_trees(root, files) if file.module is None]
    if not outside:
        return []  # avoids comparing the module with every other one
    distinctive_words = (set(words(name)) - _GENERIC - set(words(root.directory)) for name in module_names)
    words_by_module = list(filter(None, distinctive_words))

    def mentions_other_module(file: ArgumentFile) -> bool:
        return any(module_words <= set(words(_relative(root, file))) for module_words in words_by_module)

    return [file for file in outside if not mentions_other_module(file)]


def _without_other_trees(root: RootFacts, files: Sequence[ArgumentFile]) -> list[ArgumentFile]:
    """Omit `b/config/prod.tfvars` for a module in `a` if `b` has root modules too. The file's `scope` is then `b`."""
    return [file for file in files if not file.scope or root.directory.startswith(f"{file.scope}/")]


def _relative(root: RootFacts, file: ArgumentFile) -> str:
    return posixpath.relpath(f"/{file.path}", f"/{root.directory}")


def _labels(root: RootFacts, files: Sequence[ArgumentFile]) -> dict[str, str]:
    """Return each file's label by path, such as `dev` for `env/dev/terraform.tfvars`. A label can be empty."""
    module_words = {word for word in words(root.directory) if not known_environment(word)} - _COMMON
    ignored = _GENERIC | module_words
    words_by_path = {file.path: _label_words(_relative(root, file), ignored) for file in files}
    # `dev-shop.tfvars` and `prod-shop.tfvars` repeat `shop`, so their labels are `dev` and `prod`.
    with_known_word = {tuple(label) for label in words_by_path.values() if any(map(known_environment, label))}
    repeated = set.intersection(*map(set, with_known_word)) if len(with_known_word) > 1 else set()
    labels = {}
    for path, label in words_by_path.items():
        labels[path] = as_name(word for word in label if known_environment(word) or word not in repeated)
    return labels


def _label_words(path: str, ignored: Collection[str]) -> list[str]:
    """Split a path at `/` and `.`, and return the words of the last part that has a known word.

    `prod-eu/sizes.tfvars` gives `["prod", "eu"]`. Without a known word, the last part with any word is used.
    """
    parts = [[word for word in words(part) if word not in ignored] for part in path.replace(".", "/").split("/")]
    with_known_word = [part for part in parts if any(map(known_environment, part))]
    return next(filter(None, reversed(with_known_word or parts)), [])


def _environment_names(
    variables: Sequence[ArgumentFile], backends: Sequence[ArgumentFile], labels: Mapping[str, str]
) -> list[str]:
    """Return the labels that contain a known word, or whose files are used like those of an environment."""
    known_files = [file for file in variables if known_environments(labels[file.path])]
    variable_labels = {labels[file.path] for file in variables}
    backend_labels = {labels[file.path] for file in backends} - {""}
    has_several_labels = len(set(labels.values()) - {""}) > 1

    def is_used_like_environment(file: ArgumentFile) -> bool:
        resembles_known_file = any(_share_most_names(file, other) for other in known_files)
        is_one_of_several_backends = file in backends and len(backend_labels - _COMMON) > 1
        nearest_two_directories = file.path.lower().split("/")[-3:-1]
        is_under_envs = not CONTAINERS.isdisjoint(nearest_two_directories)  # as in `envs/blue/terraform.tfvars`
        return resembles_known_file or is_one_of_several_backends or is_under_envs

    environments = []
    for file in (*variables, *backends):
        label = labels[file.path]
        has_both_files = label in backend_labels and label in variable_labels
        may_be_environment = label and has_several_labels and _COMMON.isdisjoint(words(label))
        if known_environments(label) or has_both_files or (may_be_environment and is_used_like_environment(file)):
            environments.append(label)
    # `prod.tfvars` and `production.tfbackend` are one environment, but two variable files are always two.
    from_variables = variable_labels.intersection(environments)
    only_from_backends = {
        name for name in environments if not any(is_same_environment(name, other) for other in from_variables)
    }
    return sorted(from_variables | only_from_backends)


def _share_most_names(first: ArgumentFile, second: ArgumentFile) -> bool:
    return len(first.names & second.names) > len(first.names | second.names) / 2


def _group(files: Sequence[ArgumentFile], labels: Mapping[str, str], environments: Sequence[str]) -> _Groups:
    """Group files by environment. Omit a file outside all modules if it seems to be for another environment."""
    groups: dict[str | None, list[ArgumentFile]] = defaultdict(list)
    environment_directories = {posixpath.dirname(file.path) for file in files if known_environments(labels[file.path])}
    for file in files:
        label = labels[file.path]
        spellings = (name for name in environments if is_same_environment(name, label))
        name = label if label in environments else next(spellings, None)
        # `common.tfbackend` is for all environments, unless it sets `key` or `prefix` and so selects one state.
        is_common = not label or (label in _COMMON and file.names.isdisjoint(_STATE_NAME_ARGUMENTS))
        may_apply = name or is_common or _overlaps(label, environments)
        # For the module `dev/app`, a `vars/prod.tfvars` outside all modules belongs to another environment.
        is_outside_among_environments = file.module is None and posixpath.dirname(file.path) in environment_directories
        if may_apply or not is_outside_among_environments:
            groups[name].append(file)
    return dict(groups)


def _overlaps(label: str, environments: Sequence[str]) -> bool:
    """Return whether a label such as `prod-eu` could refer to an environment such as `prod`."""
    return any(set(words(label)) > set(words(name)) or set(words(label)) < set(words(name)) for name in environments)


def _select_variables(
    root: RootFacts, name: str | None, groups: _Groups
) -> tuple[list[ArgumentFile], list[AdoptionProblem]]:
    """Return an environment's variable files, preceded by those for all environments, and the open questions."""
    environment_files = list(groups.get(name, ()) if name else ())
    unmatched = groups.get(None, ())
    still_required = root.required.difference(*(file.names for file in environment_files))

    def is_common(file: ArgumentFile) -> bool:
        """Accept a file that sets a missing variable, or one like `common.tfvars` if the environment has a file too."""
        if known_environments(_relative(root, file)):
            return False
        has_common_name = not _COMMON.isdisjoint(words(posixpath.basename(file.path)))
        return bool(file.names & still_required or (environment_files and has_common_name))

    common = list(filter(is_common, unmatched))
    problems = [*_conflicts(environment_files, "varFiles"), *_conflicts(common, "varFiles")]
    if undecided := [file for file in unmatched if file not in common]:
        problems.append(_is_used_question(undecided))
    if name and not environment_files and groups.keys() - {None}:
        fix = "add it to spec.varFiles, or enable the unit if the environment has none"
        problems.append(question(f"Which variable file does {name} use? Only other environments have one.", fix))
    return [*common, *environment_files], problems


def _select_backends(name: str | None, groups: _Groups) -> tuple[list[ArgumentFile], list[AdoptionProblem]]:
    selected = [*groups.get(None, ()), *(groups.get(name, ()) if name else ())]
    problems = list(_conflicts(selected, "backendFiles"))
    if name and name not in groups and groups.keys() - {None}:
        fix = "add it to spec.backendFiles, or put the settings in spec.backend"
        problems.append(question(f"Which backend file does {name} use? Only other environments have one.", fix))
    return selected, problems


def _unconfirmed_environments(
    root: RootFacts, variables: _Groups, backends: _Groups, module_names: Collection[str]
) -> Iterator[AdoptionProblem]:
    """Request a review if the environments come only from shared backend files: the module may not be in all."""
    environments = sorted(name for name in backends if name)
    if len(module_names) < 2 or len(environments) < 2:
        return
    has_own_variables = any(name is not None for name in variables)
    backend_files = (file for name in environments for file in backends[name])
    if not has_own_variables and all(_is_shared_backend(root, file) for file in backend_files):
        text = "Is the module deployed in every environment? They were inferred only from shared backend files."
        yield AdoptionProblem(text, "keep only the environments that you deploy it to in spec.enabled")


def _is_shared_backend(root: RootFacts, file: ArgumentFile) -> bool:
    """Return whether neither a backend file's path nor its settings are specific to one module."""
    if file.module is not None or not file.names.isdisjoint(_STATE_NAME_ARGUMENTS):
        return False
    module_words = set(words(posixpath.basename(root.directory))) - _GENERIC
    path_mentions_module = module_words and module_words <= set(words(_relative(root, file)))
    return not path_mentions_module


def _conflicts(files: Sequence[ArgumentFile], field: str) -> Iterator[AdoptionProblem]:
    """Ask about files that set the same name. They are either alternatives, or their order matters."""
    for first, second in combinations(files, 2):
        if both := sorted(first.names & second.names):
            text = f"Is the module applied with {first.path}, {second.path} or both? Each sets {both[0]}."
            fix = f"keep the files that you pass in spec.{field}, in the same order"
            yield question(text, f"{fix}; if you apply each separately, each needs its own environment")
            return


def _is_used_question(files: Sequence[ArgumentFile]) -> AdoptionProblem:
    text = f"Is the module applied with {' or '.join(file.path for file in files)}?"
    return question(text, "list exactly the files that you pass with -var-file in spec.varFiles")
