"""Read the files from which `nyl discover` infers a repository's environments.

Call `read_root` for each root module, and pass the results to `read_layout`. It adds the projects of `atlantis.yaml`
and the *argument files*: those that could be passed with `-var-file` or `-backend-config`.

For example, `app/main.tf` with `app/dev.tfvars` and `app/prod.tfvars` is a `Layout` of one root module and two argument
files. Where the files leave something open, the layout has a `question`, which `nyl discover` reports to the user.
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence
from nyl.core.yaml.io import load_documents
from nyl.project.files.paths import ancestor_directories
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import automatic_var_files, read_backend_files
from nyl.units.terraform.analysis.root_module import RootModule
from nyl.units.terraform.discovery import SAMPLES, Role, source_files
from nyl.units.terraform.layouts import atlantis
from nyl.units.terraform.layouts.argument_files import VARIABLE_SUFFIXES
from nyl.units.terraform.layouts.deployments import ArgumentFile, RootFacts, question
from nyl.units.terraform.layouts.inference import Layout
from nyl.units.terraform.layouts.names import words
from nyl.units.terraform.review import REGENERATE

_TERRAFORM_SUFFIXES = (*VARIABLE_SUFFIXES, ".tfbackend")
_OTHER_FORMATS = re.compile(r"\.(hcl|backend)$|(backend|state).*\.(conf|config|cfg|json|txt)$")
"""Other names of argument files, such as `prod.hcl` or `backend-dev.conf`."""
_OTHER_TOOLS = re.compile(r"(^|/)(\.[^/]*|terragrunt[^/]*)$|\.(pkr|pkrvars|tftest|tofutest|nomad|tm|tf|tofu)\.\w+$")
"""The exceptions to `_OTHER_FORMATS`, such as `.tflint.hcl`, `terragrunt.hcl` or `image.pkr.hcl`."""
_UNSUPPORTED_IN_PATH = re.compile(r"[\\*?\[{=]|^!")
"""In a path, a unit would read these characters as a glob or template. `-backend-config` reads `=` as a setting."""
_NOT_DEPLOYED = SAMPLES | {"sample", "samples", "tests"}
_ENVIRONMENT_INPUTS = ("env", "environment", "stage", "env_name", "environment_name")
"""The input variables whose value may be the environment's name."""


def read_layout(tree: SourceTree, roles: Mapping[str, Role], roots: Sequence[RootFacts]) -> Layout:
    """Read the argument files and Atlantis projects. `roles` classifies every module directory, not only `roots`.

    The result's `unlisted` is the question to ask about each module without an Atlantis project. If `atlantis.yaml`
    cannot be read, that applies to every module.
    """
    names_by_path = {path: _names_set_by(tree, path) for path in source_files(tree) if _may_be_argument_file(path)}
    files = _argument_files(tree, roles, roots, names_by_path)
    atlantis_file = next(filter(tree.is_file, atlantis.FILE_NAMES), None)
    if atlantis_file is None:
        return Layout(roots, files)
    try:
        documents = load_documents(tree.read(atlantis_file) or b"", atlantis_file, keep_spelling=True)
        document = documents[0].value if documents else None
        usable = {path: names for path, names in names_by_path.items() if names is not None}
        projects = list(atlantis.read_projects(document, [root.directory for root in roots], usable))
        lists_all_projects = atlantis.lists_all_projects(document)
    except (NylError, TypeError, ValueError) as error:
        reason = error.diagnostic.message if isinstance(error, NylError) else str(error)
        text = f"Which arguments does Atlantis pass? Cannot read {atlantis_file}: {reason.rstrip('.')}."
        unreadable_file = question(text, Sentence("correct the file, ", REGENERATE))
        return Layout(roots, files, unlisted=unreadable_file)
    text = f"Is the module still deployed? {atlantis_file} has no project for it."
    no_project = question(text, "enable the unit if it is") if lists_all_projects else None
    return Layout(roots, files, projects, unlisted=no_project)


def read_root(tree: SourceTree, directory: str) -> RootFacts:
    """Read the declarations of a root module."""
    root = RootModule(tree, directory, program="tofu", spec={})
    settings = root.backend_settings
    # These values may contain the environment's name, as in `key = "prod/app.tfstate"`.
    environment_hints = [*map(root.variable, _ENVIRONMENT_INPUTS), *map(settings.get, ("key", "prefix"))]
    has_backend = root.module.backend is not None
    return RootFacts(
        directory,
        variables=frozenset(root.module.variables),
        required=frozenset(root.unset_variables),
        has_backend=has_backend,
        # `root.state` is the location of Terraform's state, or None if that is unknown.
        is_backend_complete=not has_backend or (root.state is not None and bool(settings)),
        has_computed_backend=root.has_computed_backend,
        hints=tuple(hint for hint in environment_hints if isinstance(hint, str)),
    )


def _argument_files(
    tree: SourceTree,
    roles: Mapping[str, Role],
    roots: Sequence[RootFacts],
    names_by_path: Mapping[str, frozenset[str] | None],
) -> list[ArgumentFile]:
    """Select the argument files in `names_by_path`, except examples and the files that Terraform loads automatically.

    A file such as `prod.hcl` counts only if it sets a name. A `.tfvars` file counts even if it is empty or unusable.
    """
    automatic = {path for directory in roles for path in automatic_var_files(tree, directory)}
    modules = {directory for directory, role in roles.items() if role is not Role.EMPTY}
    above_roots = {parent for root in roots for parent in ancestor_directories(root.directory)}
    files = []
    for path, names in names_by_path.items():
        is_argument_file = bool(names) or path.endswith(_TERRAFORM_SUFFIXES)
        if path in automatic or not is_argument_file:
            continue
        module = _nearest_parent(path, modules)
        path_in_module = path.removeprefix(module or "")
        if _NOT_DEPLOYED.isdisjoint(words(path_in_module)):
            scope = _nearest_parent(path, above_roots) or ""  # only the modules under this directory can use the file
            files.append(ArgumentFile(path, names or frozenset(), module, is_usable=names is not None, scope=scope))
    return files


def _may_be_argument_file(path: str) -> bool:
    return path.endswith(_TERRAFORM_SUFFIXES) or bool(_OTHER_FORMATS.search(path) and not _OTHER_TOOLS.search(path))


def _names_set_by(tree: SourceTree, path: str) -> frozenset[str] | None:
    """Return the variables or backend arguments that a file sets, or None if a unit cannot use the file."""
    if _UNSUPPORTED_IN_PATH.search(path) or not path.isprintable():
        return None
    settings = read_backend_files(tree, [path])  # also reads variable files, and returns None for invalid syntax
    return None if settings is None else frozenset(settings)


def _nearest_parent(path: str, directories: set[str]) -> str | None:
    parents = (str(parent) if parent.name else "" for parent in PurePosixPath(path).parents)
    return next((parent for parent in parents if parent in directories), None)
