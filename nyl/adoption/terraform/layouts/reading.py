"""Read the files from which `nyl discover` infers a repository's environments.

For `app/main.tf`, `app/dev.tfvars` and `app/prod.tfvars`, call `read_root` on the root module `app`, and pass the
result to `read_layout`. The `Layout` has that module and two *argument files*, which could be passed with `-var-file`
or `-backend-config`. It also has the projects of `atlantis.yaml`, each a module with the arguments that Atlantis uses.
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from nyl.adoption.terraform.layouts import atlantis
from nyl.adoption.terraform.layouts.argument_files import VARIABLE_SUFFIXES
from nyl.adoption.terraform.layouts.deployments import ArgumentFile, RootFacts, question
from nyl.adoption.terraform.layouts.inference import Layout
from nyl.adoption.terraform.review import REGENERATE
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence
from nyl.core.yaml.io import load_documents
from nyl.project.files.paths import ancestor_directories
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import read_backend_files
from nyl.units.terraform.analysis.variables import automatic_var_files
from nyl.units.terraform.discovery import SAMPLES, Role, source_files
from nyl.units.terraform.environment_names import words
from nyl.units.terraform.root_module import RootModule

_TERRAFORM_SUFFIXES = (*VARIABLE_SUFFIXES, ".tfbackend")
# Argument files also have generic names, such as `prod.hcl` or `backend-dev.conf`. So do files with other purposes,
# such as `.tflint.hcl`, `terragrunt.hcl` or `image.pkr.hcl`.
_GENERIC_NAME = re.compile(r"\.(hcl|backend)$|(backend|state).*\.(conf|config|cfg|json|txt)$")
_OTHER_PURPOSE = re.compile(r"(^|/)(\.[^/]*|terragrunt[^/]*)$|\.(pkr|pkrvars|tftest|tofutest|nomad|tm|tf|tofu)\.\w+$")
_UNSUPPORTED_IN_PATH = re.compile(r"[\\*?\[{=]|^!")
"""In a path, a unit would read these characters as a glob or template. `-backend-config` reads `=` as a setting."""
_SAMPLE_WORDS = SAMPLES | {"sample", "samples", "tests"}  # `SAMPLES` has words such as `example` and `fixtures`
_ENVIRONMENT_INPUTS = ("env", "environment", "stage", "env_name", "environment_name")


def read_root(tree: SourceTree, directory: str) -> RootFacts:
    """Read what a root module declares before any argument is passed."""
    root = RootModule(tree, directory, program="tofu", spec={})  # `tofu` reads both `.tf` and `.tofu` files
    backend = root.backend_settings
    # An input variable or backend setting may name the environment: `env = "prod"` or `key = "prod/app.tfstate"`.
    environment_hints = [*map(root.variable, _ENVIRONMENT_INPUTS), backend.get("key"), backend.get("prefix")]
    has_backend = root.module.backend is not None
    # An empty block, or one that does not say where Terraform's state is, relies on `-backend-config`.
    is_backend_partial = has_backend and (root.state is None or not backend)
    return RootFacts(
        directory,
        variables=frozenset(root.module.variables),
        required=frozenset(root.unset_variables),
        has_backend=has_backend,
        is_backend_complete=not is_backend_partial,
        has_computed_backend=root.has_computed_backend,
        hints=tuple(hint for hint in environment_hints if isinstance(hint, str)),
    )


def read_layout(tree: SourceTree, roles: Mapping[str, Role], roots: Sequence[RootFacts]) -> Layout:
    """Read the argument files and Atlantis projects. `roles` has every module directory, including child modules.

    `Layout.unlisted` is a warning such as "Is the module still deployed?". If it is set, each module without an
    Atlantis project gets that warning, and its unit is generated as disabled. Terragrunt units and samples do not.
    """
    names_by_path = {path: _names_set_by(tree, path) for path in source_files(tree) if _may_be_argument_file(path)}
    files = _argument_files(tree, roles, roots, names_by_path)
    atlantis_file = next(filter(tree.is_file, atlantis.FILE_NAMES), None)
    if atlantis_file is None:
        return Layout(roots, files)
    try:
        documents = load_documents(tree.read(atlantis_file) or b"", atlantis_file, keep_spelling=True)
        document = documents[0].value if documents else None
        usable_files = {path: names for path, names in names_by_path.items() if names is not None}
        projects = list(atlantis.read_projects(document, [root.directory for root in roots], usable_files))
        atlantis_ignores_unlisted = atlantis.lists_all_projects(document)
    except (NylError, TypeError, ValueError) as error:
        reason = error.diagnostic.message if isinstance(error, NylError) else str(error)
        text = f"Which arguments does Atlantis pass? Cannot read {atlantis_file}: {reason.rstrip('.')}."
        fix = Sentence("correct the file, ", REGENERATE)  # continues "delete the unit and run `nyl discover` again"
        return Layout(roots, files, projects=(), unlisted=question(text, fix))  # Every module counts as unlisted.
    if atlantis_ignores_unlisted:
        text = f"Is the module still deployed? {atlantis_file} has no project for it."
        return Layout(roots, files, projects, unlisted=question(text, "enable the unit if it is"))
    return Layout(roots, files, projects)


def _may_be_argument_file(path: str) -> bool:
    return path.endswith(_TERRAFORM_SUFFIXES) or bool(_GENERIC_NAME.search(path) and not _OTHER_PURPOSE.search(path))


def _names_set_by(tree: SourceTree, path: str) -> frozenset[str] | None:
    """Return the names that a file sets, such as `region`, or None if its path or syntax makes it unusable."""
    if _UNSUPPORTED_IN_PATH.search(path) or not path.isprintable():
        return None
    settings = read_backend_files(tree, [path])  # Variable files have the same syntax as backend files.
    return None if settings is None else frozenset(settings)


def _argument_files(
    tree: SourceTree,
    roles: Mapping[str, Role],
    roots: Sequence[RootFacts],
    names_by_path: Mapping[str, frozenset[str] | None],
) -> list[ArgumentFile]:
    """Select the argument files in `names_by_path`, except samples and the files that Terraform loads automatically."""
    automatically_loaded = {path for directory in roles for path in automatic_var_files(tree, directory)}
    modules = {directory for directory, role in roles.items() if role is not Role.EMPTY}
    root_ancestors = {parent for root in roots for parent in ancestor_directories(root.directory)}
    files = []
    for path, names in names_by_path.items():
        # `prod.hcl` counts only if it sets a name. `prod.tfvars` counts even if it is empty or unusable (None).
        is_argument_file = bool(names) or path.endswith(_TERRAFORM_SUFFIXES)
        if path in automatically_loaded or not is_argument_file:
            continue
        module = _nearest_parent(path, modules)
        if _SAMPLE_WORDS.intersection(words(path.removeprefix(module or ""))):  # as in `app/tests/dev.tfvars`
            continue
        # If `shop/app` is a root module, `shop/vars/prod.tfvars` is only for the modules under `shop`, its scope.
        scope = _nearest_parent(path, root_ancestors) or ""
        files.append(ArgumentFile(path, names or frozenset(), module, is_usable=names is not None, scope=scope))
    return files


def _nearest_parent(path: str, directories: set[str]) -> str | None:
    """Return the innermost of `directories` that contains `path`. The repository's root is the empty string."""
    parents = (str(parent) if parent.name else "" for parent in PurePosixPath(path).parents)
    return next((parent for parent in parents if parent in directories), None)
