"""Warn about the inputs of a Terraform module that can change without running its unit again.

    source = "git::https://example.com/vpc.git?ref=main"    `unpinned_modules`, then `unpinned_warnings`
    file(var.unknown)                                       `file_warnings`

Both follow a scan, which evaluates each call of a module in a `Scope`, and collects the paths in `reads`.
`reads.unbounded` has the lines that could read any file. In an evaluated string, `ANY` stands for unknown text.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import parse_qs

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.units.terraform.analysis.configuration import is_local_source
from nyl.units.terraform.analysis.evaluation import Scope
from nyl.units.terraform.analysis.file_reads import FileReads
from nyl.units.terraform.analysis.scan_cache import RootScan
from nyl.units.terraform.analysis.values import ANY, is_known

_MAX_NAMES = 5
_REPOSITORY_PREFIXES = ("git::", "hg::", "git@", "github.com/", "bitbucket.org/")
_CREDENTIALS = re.compile(r"(?<=://)[^/?]*@")  # such as `ci:TOKEN@` in https://ci:TOKEN@example.com/parts.git
_REGISTRY = re.compile(r"([\w.:-]+/)?[\w-]+/[\w-]+/\w+(//.*)?")  # such as terraform-aws-modules/vpc/aws
_FIXED_REF = re.compile(r"[0-9a-f]{7,64}|v?\d+|(.*\D)?\d+\.\d+(\.\d+)*([-+].*)?")  # 3f2a9c1, v2 or vpc-1.2.0-rc1
"""Commit ids and version tags. Telling other tags from branches would require contacting the remote."""
_EXACT_VERSION = re.compile(r"\s*=?\s*v?\d[\w.+-]*\s*")  # such as "5.1.0" or "= 5.1.0"


def unpinned_modules(scopes: Sequence[Scope]) -> dict[str, Location]:
    """Return the name and location of each `module` block whose source is unpinned."""
    unpinned: dict[str, Location] = {}
    for scope in scopes:
        for call in scope.module.of_type("module"):
            source = scope.attribute(call, "source")
            version = scope.attribute(call, "version") if "version" in call.attributes else ""
            if is_unpinned(source, version):
                unpinned.setdefault("".join(call.labels), call.location)
    return unpinned


def is_unpinned(source: object, version: object) -> bool:
    """Return whether a remote module is unpinned, so that the same `source` can lead to different code later.

    Examples are a repository with `?ref=main`, and a registry module with `version = "~> 5.0"`. The rest of a
    repository's address may be unknown, as when it contains a token.
    """
    if not isinstance(source, str) or is_local_source(source):
        return False
    if source.startswith(_REPOSITORY_PREFIXES):
        # Keep the `+` of a tag such as `v1.0+build`, which `parse_qs` would turn into a space.
        query = parse_qs(source.partition("?")[2].replace("+", "%2B"))
        ref = (query.get("ref") or query.get("rev") or [""])[0]
        # Unknown text may be a fixed ref, as in `?ref=${var.ref}`. Without a ref, it may add one: `git::${var.url}`.
        text_with_ref = ref or _CREDENTIALS.sub("", source)
        if ANY in text_with_ref:
            return False
        is_pinned = ref.startswith(("tags/", "refs/tags/")) or _FIXED_REF.fullmatch(ref)
        return not is_pinned
    if _REGISTRY.fullmatch(source) and is_known(version):
        return not _EXACT_VERSION.fullmatch(version)
    return False


def unpinned_warnings(unpinned: Mapping[str, Location]) -> Iterator[Diagnostic]:
    """Yield one warning for the result of `unpinned_modules`, unless that is empty."""
    if unpinned:
        yield _combined_warning(
            "The unit does not run again when an unpinned remote module changes",
            unpinned,
            "set `?ref=` to a commit id or version tag; for a registry module, set an exact `version`",
        )


def _combined_warning(problem: str, blocks: Mapping[str, Location], fix: str) -> Diagnostic:
    names = list(blocks)
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return untracked_warning(blocks[names[0]], f"{problem}: {', '.join(names[:_MAX_NAMES])}{more}.", fix)


def file_warnings(scan: RootScan, reads: FileReads, program_blocks: Sequence[Location]) -> Iterator[Diagnostic]:
    """Report the files that the execution key or the checkout may lack. `program_blocks` run a local program."""
    # A `local-exec` may build `dist/` for an `archive_file`, from sources that only `spec.files` could track.
    if program_blocks and not scan.spec.get("files"):
        yield from _built_archive_warnings(reads)
    if scan.spec["checkout"] == "files":
        yield from map(_partial_checkout_warning, (*program_blocks, *reads.unbounded))
    # `listed` has the data files in `spec.files`, and `required` those that the module is known to read. If the user
    # listed any other file, assume that it is meant for a path that nyl cannot determine.
    other_files = set(scan.listed) - reads.required
    yield from path_warnings(reads, files_cover_unknown_paths=bool(other_files))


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


def path_warnings(reads: FileReads, *, files_cover_unknown_paths: bool) -> Iterator[Diagnostic]:
    """Report the paths that could not be resolved to files in the repository."""
    fix = "add the files that it can read to `spec.files`"
    if not files_cover_unknown_paths:  # the user has not applied that fix yet
        for location in reads.unbounded:
            problem = "The path cannot be determined statically, so nyl misses a file until it sees the unit read it."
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


def untracked_warning(location: Location, problem: str, fix: str) -> Diagnostic:
    """Report an input that the execution key does not cover."""
    return Diagnostic(Code.INPUT_UNTRACKED, f"{location}: {problem}", fix, Severity.WARNING, location=location)
