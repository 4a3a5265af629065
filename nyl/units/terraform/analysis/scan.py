"""Evaluate a root module and the local modules that it calls, and collect the files that they can read.

`scan_root` finds the files that functions read, as in `file("policy.json")`, and those that arguments refer to, as in
`source_dir = "../lambda"`. They become inputs of the unit, so that editing one runs the unit again. An input that nyl
cannot track, such as a remote module on a branch, produces a warning.

A `FileReads` collects the results while the expressions are evaluated:

    file("policy.json")         adds the file to `reads.required`
    source_dir = "../lambda"    may be a path, so `reads.mention` adds the files under it to `reads.possible`
    file(var.unknown)           could read any file, so its location is added to `reads.unbounded`

In evaluated strings, `ANY` stands for unknown text, and `CLONE` for the absolute path of the repository root.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from urllib.parse import parse_qs

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.units.inputs import DiscoveredInputs
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import Module, automatic_var_files, is_local_source, version_files
from nyl.units.terraform.analysis.evaluation import Frame, Scope
from nyl.units.terraform.analysis.file_reads import SYMLINK, FileReads
from nyl.units.terraform.analysis.scan_cache import RecordingVariables, RootScan
from nyl.units.terraform.analysis.syntax import HclBlock
from nyl.units.terraform.analysis.values import ANY, CLONE, Choice, Value, either, elements, is_known

_MAX_NAMES = 5
_COMMAND_ARGUMENTS = ("command", "commands", "program", "interpreter", "args", "working_dir")
_UNREAD_ARGUMENTS = ("description", "tags", "output_path", "destination", "inline")
"""Arguments that may contain a path, which Terraform does not read."""
_PATH_ARGUMENT = re.compile(
    r"(^|_)(dir|directory|folder|root|path|file|filename|dockerfile|source|chart|context|script)s?$"
)
_REPOSITORY_PREFIXES = ("git::", "hg::", "git@", "github.com/", "bitbucket.org/")
_REGISTRY = re.compile(r"([\w.:-]+/)?[\w-]+/[\w-]+/\w+(//.*)?")  # such as terraform-aws-modules/vpc/aws
_FIXED_REF = re.compile(r"[0-9a-f]{7,64}|v?\d+|(.*\D)?\d+\.\d+(\.\d+)*([-+].*)?")
"""Commit ids and version tags. Telling other tags from branches would require contacting the remote."""
_EXACT_VERSION = re.compile(r"\s*=?\s*v?\d[\w.+-]*\s*")
LOCAL_PATH_ARGUMENTS = ("source_dir", "source_file", "source_path")
LOCAL_FILES = (("local_file",), ("local_sensitive_file",))
"""The first labels of the resources that write a file."""
_CONSTANT_DATA = frozenset(
    {
        *("archive_file", "aws_iam_policy_document", "cloudinit_config", "google_iam_policy", "template_file"),
        *("aws_caller_identity", "aws_partition", "aws_region", "azurerm_client_config", "google_client_config"),
    }
)
"""Common data sources that only transform their arguments or describe the provider's session."""
_WORD = re.compile(r"""[^\s"'`=;,:@|&<>()]+""")


def scan_root(tree: SourceTree, request: RootScan, variables: RecordingVariables) -> DiscoveredInputs:
    """Return a root module's inputs. `unused` has the declared files that the module certainly does not read.

    The `declared` files are all that `spec.files` selects, by default those in the module's directory. The `listed`
    files come only from the entries that select no module, such as `policies/*.json`.
    """
    root = request.root
    declared = frozenset(request.declared)
    reads = FileReads(tree, root, request.program, frozenset(request.listed))
    automatic_files = (posixpath.join(root, ".terraform.lock.hcl"), *automatic_var_files(tree, root))
    for file in (request.path, *automatic_files, *version_files(tree, root, request.program)):
        reads.add(file)

    module = reads.module(root)
    scope = Scope(module, variables.value, partial(_workspace, module, variables), reads)
    unpinned: Mapping[str, Location] = {}
    try:
        scopes = list(_scan_module(scope, reads))
        unpinned = _moving_modules(scopes)
    except RecursionError:
        reads.unbounded.add(Location(root))

    blocks = [block for loaded in reads.loaded.values() for block in loaded.blocks]
    program_blocks = [block.location for block in blocks if runs_program(block)]
    if program_blocks:
        _add_program_files(reads, declared)
    if request.spec.get("prepare"):  # that command may download the modules
        reads.missing_modules.clear()

    warnings = {*_module_warnings(unpinned), *_file_warnings(request, reads, program_blocks)}
    has_syntax_errors = any(each.syntax_errors for each in reads.loaded.values())
    may_read_any = bool(program_blocks or reads.unbounded or has_syntax_errors)
    return DiscoveredInputs(
        frozenset(reads.required),
        frozenset(reads.possible),
        warnings=tuple(sorted(warnings, key=lambda warning: (warning.location, warning.message))),
        unused=frozenset() if may_read_any else declared - reads.required - reads.possible,
        has_outside_inputs=any(map(_reads_changing_data, blocks)) or bool(unpinned),
    )


def _file_warnings(request: RootScan, reads: FileReads, program_blocks: Sequence[Location]) -> Iterator[Diagnostic]:
    if program_blocks and not request.spec.get("files"):
        yield from _built_archive_warnings(reads)
    if request.spec["checkout"] == "files":
        yield from map(_partial_checkout_warning, (*program_blocks, *reads.unbounded))
    lists_other_files = not reads.required.issuperset(request.listed)
    yield from path_warnings(reads, lists_data=lists_other_files)


def _workspace(module: Module, variables: RecordingVariables) -> Value:
    """Evaluate `terraform.workspace`: the selected name, which the backends `cloud` and `remote` may replace."""
    can_rename = module.backend is not None and module.backend.name in ("cloud", "remote")
    return either([variables.workspace(), ANY]) if can_rename else variables.workspace()


def _moving_modules(scopes: Sequence[Scope]) -> dict[str, Location]:
    """Return the calls of unpinned remote modules, by name. Their source can *move*, like a branch."""
    unpinned: dict[str, Location] = {}
    for scope in scopes:
        for call in scope.module.of_type("module"):
            source = scope.attribute(call, "source")
            version = scope.attribute(call, "version") if "version" in call.attributes else ""
            if can_move(source, version):
                unpinned.setdefault("".join(call.labels), call.location)
    return unpinned


def _reads_changing_data(block: HclBlock) -> bool:
    """Return whether a block is a data source, such as `terraform_remote_state`, that a deployment can change."""
    return block.type == "data" and _CONSTANT_DATA.isdisjoint(block.labels[:1])


def _module_warnings(unpinned: Mapping[str, Location]) -> Iterator[Diagnostic]:
    if unpinned:
        yield _summary(
            "The unit does not run again when an unpinned remote module changes",
            unpinned,
            "set `?ref=` to a commit id or version tag; for a registry module, set an exact `version`",
        )


def _summary(problem: str, blocks: Mapping[str, Location], fix: str) -> Diagnostic:
    names = list(blocks)
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return untracked_warning(blocks[names[0]], f"{problem}: {', '.join(names[:_MAX_NAMES])}{more}.", fix)


def untracked_warning(location: Location, problem: str, fix: str) -> Diagnostic:
    """Report an input that the execution key does not cover."""
    return Diagnostic(Code.INPUT_UNTRACKED, f"{location}: {problem}", fix, Severity.WARNING, location=location)


def can_move(source: object, version: object) -> bool:
    """Return whether a remote module is unpinned, as with `?ref=main` or `version = "~> 5.0"`."""
    if not is_known(source) or is_local_source(source):
        return False
    if source.startswith(_REPOSITORY_PREFIXES):
        query = parse_qs(source.partition("?")[2].replace("+", "%2B"))
        ref = (query.get("ref") or query.get("rev") or [""])[0]
        return not (ref.startswith(("tags/", "refs/tags/")) or _FIXED_REF.fullmatch(ref))
    return bool(_REGISTRY.fullmatch(source)) and is_known(version) and not _EXACT_VERSION.fullmatch(version)


def _scan_module(scope: Scope, reads: FileReads) -> Iterator[Scope]:
    """Evaluate the expressions of a module and of the local modules that it calls, and yield their scopes."""
    yield scope
    for block in scope.module.blocks:
        children = scope.children(block) if block.type == "module" else []
        for child in children:
            yield from _scan_module(child, reads)
        # Evaluating an argument records the files that its functions read, so every block is evaluated.
        arguments = list(block_arguments(scope, block, Frame((block.location.file,))))
        # A directory in a value that is only passed on, such as a local value, is not necessarily read in full.
        only_passes_values = bool(children) or block.type in ("locals", "output", "variable", "terraform")
        if not only_passes_values:
            _scan_arguments(block, arguments, reads)


def block_arguments(scope: Scope, block: HclBlock, outer: Frame) -> Iterator[tuple[str, Value]]:
    """Evaluate the arguments of every instance of a block and of its nested blocks."""
    for frame in scope.instances(block, outer):
        for name, expression in block.attributes.items():
            if name != "for_each" or block.type == "locals":
                yield name, scope.evaluate(expression, frame)
        for nested in block.blocks:
            yield from block_arguments(scope, nested, frame)


def _scan_arguments(block: HclBlock, arguments: list[tuple[str, Value]], reads: FileReads) -> None:
    """Find paths in arguments. Provider schemas are unavailable, so names and values have to identify them."""
    pending = [(name, value) for name, value in arguments if not _is_written_file_or_module_source(block, name)]
    seen = set()  # the instances of a block share most of their values
    while pending:
        name, value = pending.pop()
        identity = (name, value if isinstance(value, str) else id(value))
        if name in _UNREAD_ARGUMENTS or identity in seen:
            continue
        seen.add(identity)
        if isinstance(value, Choice):
            pending += [(name, option) for option in value.options]
        elif isinstance(value, list | dict):
            for key, item in elements(value):
                # A map's key acts as an argument's name. A list has indexes, and a set maps each item to itself.
                is_map_key = is_known(key) and key != item
                pending.append((key if is_map_key else name, item))
        elif isinstance(value, str):
            if name in LOCAL_PATH_ARGUMENTS and value.startswith(ANY):
                reads.unbounded.add(block.location)
            elif name in LOCAL_PATH_ARGUMENTS and _is_archive(block):
                reads.archived.add((block.location, value))  # for `_built_archive_warnings`
            for path in _paths(name, value):
                # With `narrow`, only the `listed` files among the matches are added, if there are any.
                reads.mention(path, narrow=name in _COMMAND_ARGUMENTS or ANY in path)


def _is_archive(block: HclBlock) -> bool:
    return block.type in ("data", "resource") and block.labels[:1] == ("archive_file",)


def _is_written_file_or_module_source(block: HclBlock, argument: str) -> bool:
    if block.type == "resource" and block.labels[:1] in LOCAL_FILES:
        return argument in ("filename", "content")
    return block.type == "module" and argument == "source"


@cache
def _expects_path(argument: str) -> bool:
    """Return whether an argument's name suggests that its value is a path."""
    return argument in _COMMAND_ARGUMENTS or _PATH_ARGUMENT.search(argument) is not None


def _paths(argument: str, value: str) -> list[str]:
    """Return the strings that may be paths: the whole value and its words, such as `./run.sh` in `bash ./run.sh`."""
    expects_path = _expects_path(argument)
    if not expects_path and "/" not in value:
        return []
    candidates = (value, *_WORD.findall(value.replace("file://", " ")))
    words = {word.replace("*", ANY) for word in candidates if word and "\n" not in word}
    if expects_path:
        return list(words)
    # In other arguments, a bare "../" is more likely to be data, such as a firewall rule.
    return [word for word in words if "/" in word and word.strip(f"./{ANY}")]


def runs_program(block: HclBlock) -> bool:
    """Return whether a block runs a program on the runner."""
    address = (block.type, *block.labels[:1])
    return address in (("provisioner", "local-exec"), ("data", "external")) or any(map(runs_program, block.blocks))


def _add_program_files(reads: FileReads, declared: frozenset[str]) -> None:
    """Add the files that a script is likely to open.

    These are the targets of the unit's symlinks, and the whole directory of each undeclared module that runs a program.
    """
    for path in declared:
        if reads.tree.mode(path) == SYMLINK:
            reads.mention(f"{CLONE}/{path}", narrow=True)
    for module in reads.loaded.values():
        if declared.isdisjoint(module.files) and any(map(runs_program, module.blocks)):
            reads.mention(f"{CLONE}/{module.directory}")


def _built_archive_warnings(reads: FileReads) -> Iterator[Diagnostic]:
    """Report each `archive_file` whose source is not in Git. Other missing paths may be outputs, and are skipped."""
    problem = (
        "The archive's source is not in Git. If a script builds it, editing that script's inputs may not run the unit."
    )
    fix = "list the module's directory and the script's inputs in `spec.files`"
    for location, path in reads.archived:
        if not reads.has_files(path):
            yield untracked_warning(location, problem, fix)


def _partial_checkout_warning(location: Location) -> Diagnostic:
    problem = "This may read `.git` or other files that `spec.checkout: files` leaves out."
    return untracked_warning(location, problem, "remove `spec.checkout`")


def path_warnings(reads: FileReads, *, lists_data: bool) -> Iterator[Diagnostic]:
    """Report the paths that could not be resolved to files in the repository.

    `lists_data` means that the unit lists additional files in `spec.files`. nyl then assumes that these cover the paths
    that it cannot determine, and omits those warnings.
    """
    fix = "add the files that it can read to `spec.files`"
    if not lists_data:
        for location in reads.unbounded:
            problem = "The path cannot be determined statically, so changing the file does not run the unit again."
            yield untracked_warning(location, problem, f"start the path with a fixed directory, or {fix}")
        for location in (error for module in reads.loaded.values() for error in module.syntax_errors):
            yield untracked_warning(
                location, "The file cannot be parsed, so its inputs are unknown.", f"fix the syntax, or {fix}"
            )
    for location in reads.outside:
        problem = "The path leads outside the repository, so the file is not part of the unit's checkout or key."
        yield untracked_warning(location, problem, "commit the file to this repository, or use an absolute path")
    for location in reads.missing_modules:
        fix = "correct `source`, commit the module, or download it with `spec.prepare`"
        yield untracked_warning(location, "The local module was not found.", fix)
