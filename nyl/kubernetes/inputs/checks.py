"""Validate a DeploymentTarget's input bindings and their values, without reading any source.

A binding sets the source of one input of a Release, such as `replicas: {value: 3}`. `check_statically` runs every check
that needs only the project's declarations. Rendering calls `check_bindings` and the `*_error` functions separately,
while it reads the values. A `place` is the JSON pointer of the target's field that an error refers to.

Several checks concern the target's publication, which is the branch and directory that its manifests are pushed to:

    image:
      fromPublication:
        path: state/images.json                     # a "state file", stored next to the manifests
        carryFileFromWorktree: build/images.json    # a "carry file", which publishing copies to `path`
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.pointers import join
from nyl.kubernetes.inputs.bindings import (
    ROOT,
    Binding,
    BindingContext,
    BindingParser,
    FromGit,
    FromPublication,
    FromUnit,
    InlineValue,
)
from nyl.kubernetes.inputs.declarations import mismatch
from nyl.kubernetes.inputs.reading import Bound, InputSource
from nyl.kubernetes.model.resources import InputDeclaration, ReleaseAddress, ReleaseDocument
from nyl.kubernetes.model.tree import fold_path
from nyl.project.files.paths import ancestor_directories
from nyl.project.repositories import spellings

_NYL_DIRECTORY = "_nyl"
_MAX_NAME_BYTES = 255
_CONTROL_OR_BACKSLASH = re.compile(r"[\x00-\x1f\x7f\\]")


def check_statically(
    context: BindingContext,
    releases: Mapping[ReleaseAddress, ReleaseDocument],
    left_out: Collection[str],
    problems: Problems,
) -> None:
    """Add errors for invalid bindings, unbound required inputs and invalid inline values.

    `left_out` names the ApplicationGroups whose bindings are skipped: they are disabled, or their Releases are unknown.
    """
    bindings = list(BindingParser(context, problems).bindings(releases, left_out))
    for error in (
        *check_bindings(context, bindings),
        *_invalid_values(context, bindings, releases),
        *_missing_inputs(context, releases),
    ):
        problems.add(error)


def check_bindings(context: BindingContext, bindings: Sequence[Binding]) -> Iterator[NylError]:
    """Yield errors for bindings that conflict with the target's publication or with each other."""
    synced = SyncedFolders(context.synced_folders)
    first_by_path: dict[str, tuple[Binding, FromPublication]] = {}
    for binding in bindings:
        source = binding.source
        if isinstance(source, FromGit) and _is_own_publication(context, source):
            yield _own_publication_error(context, binding)
        if not isinstance(source, FromPublication):
            continue
        problem = synced.problem(source.path)
        if problem is not None:
            place = join(binding.place, "fromPublication", "path")
            fix = "use a relative path outside the synced directories, such as `state/images.json`"
            yield context.error(Code.STATE_PATH, place, f"is invalid: {source.path} {problem}.", fix)
        # All bindings of one state file must agree on its carry file.
        first, first_source = first_by_path.setdefault(source.path, (binding, source))
        if _carry_path(first_source) != _carry_path(source):
            yield _carry_conflict_error(context, first, first_source, binding, source)


class SyncedFolders:
    """The published directories that nyl's Argo CD Applications sync: one per Release, and `_nyl`."""

    def __init__(self, folders: Iterable[str]) -> None:
        # Keys are case-folded, so `Web` and `web` share one. The last entry wins, which is `Web` in reverse order.
        self._folders = {fold_path(folder): folder for folder in sorted(folders, reverse=True)}
        self._folders[fold_path(_NYL_DIRECTORY)] = _NYL_DIRECTORY
        # Maps each parent directory to a synced directory inside it, such as `shop` to `shop/web`.
        self._folder_below = {
            ancestor: folder for key, folder in self._folders.items() for ancestor in ancestor_directories(key)
        }

    def problem(self, path: str) -> str | None:
        """Return a clause explaining why a state file path is invalid, or None.

        The path must not be inside a synced directory or be one of its parents, ignoring case.
        """
        parts = path.split("/")
        if path.startswith("/") or any(part in ("", ".", "..") for part in parts):
            return "is not a path under the target's `pathPrefix`"
        has_invalid_name = any(part.lower() == ".git" or len(part.encode()) > _MAX_NAME_BYTES for part in parts)
        if has_invalid_name or _CONTROL_OR_BACKSLASH.search(path):
            return "is not a portable Git path"
        folder = self._overlapping(fold_path(path))
        return None if folder is None else f"overlaps {folder}, which a generated Application syncs"

    def _overlapping(self, key: str) -> str | None:
        for candidate in (*ancestor_directories(key), key):
            if candidate in self._folders:
                return self._folders[candidate]
        return self._folder_below.get(key)


def invalid_input_error(
    context: BindingContext, release: ReleaseDocument, declaration: InputDeclaration, bound: Bound
) -> NylError | None:
    """Return NYL-INPUT-INVALID if `bound`, the result of reading a binding, has the wrong type or enum value."""
    reason = mismatch(declaration, bound.value)
    if reason is None:
        return None
    where = f" (from {bound.detail})" if bound.detail else ""
    fix = f"correct the value, or the type and enum that Release {release.name} declares at {release.location}"
    return context.error(Code.INPUT_INVALID, bound.place, f"{reason}{where}.", fix)


def missing_input_error(
    context: BindingContext,
    address: ReleaseAddress,
    release: ReleaseDocument,
    declaration: InputDeclaration,
    unbound: Bound | None,
) -> NylError:
    """Return NYL-INPUT-MISSING for an input with neither a default nor a value.

    If the input has a binding whose state file does not exist yet, pass the result of reading it as `unbound`. If the
    input has no binding at all, pass None.
    """
    description = f" ({declaration.description})" if declaration.description else ""
    target = context.target.name
    if unbound is None:
        reason = f"and DeploymentTarget {target} does not bind it"
        fix = f"add `{declaration.name}: {{value: …}}` or another source under `{address}:` in `spec.releaseInputs`"
        place = join(ROOT, str(address))
    else:
        reason = f"and {unbound.detail} does not exist yet"
        first = f"generate {unbound.carry}" if unbound.carry else "publish the file"
        fix = f"{first} first, or set a default for the input"
        place = unbound.place
    subject = f"The input {declaration.name}{description} of {address}"
    sentence = f"{subject}, declared at {release.location}, has no default, {reason}."
    return context.sentence(Code.INPUT_MISSING, place, sentence, fix)  # `error` would prepend the field's name


def unit_binding_error(context: BindingContext, binding: Binding) -> NylError | None:
    """Return NYL-INPUT-BINDING for a `fromUnit` or `fromPromotion` binding whose value is unavailable.

    The unit that publishes the target supplies these values in `context.units`. If `context.units.values` is None, the
    caller only lists the bindings and needs no values.
    """
    if not isinstance(binding.source, FromUnit):  # `FromUnit` represents `fromPromotion` too
        return None
    if context.units is None:
        sentence = f"uses {binding.source.key}, which is reserved for orchestration and cannot be resolved here."
        fix = f"publish {context.target.name} with a KubernetesPublication unit, or bind value, fromFile or fromGit"
    elif context.units.values is None or context.units.is_known(str(binding.address), binding.input):
        return None
    else:
        sentence = f"has an unresolved {binding.source.key} reference."
        fix = "run the command again"
    return context.error(Code.INPUT_BINDING, binding.place, sentence, fix)


def _carry_path(source: FromPublication) -> str | None:
    return None if source.carry is None else posixpath.normpath(source.carry)


def _is_own_publication(context: BindingContext, source: FromGit) -> bool:
    """Check whether a `fromGit` binding pins a file in the repository, branch and directory that the target writes."""
    publication = context.target.publication
    lock = source.lock
    if lock.revision.removeprefix("refs/heads/") != publication.revision:
        return False
    if publication.prefix and not lock.path.startswith(f"{publication.prefix}/"):
        return False
    # A repository can have separate fetch and push URLs. One URL in common makes it the same repository.
    publication_urls = spellings(publication.repository, context.own_url)
    locked_urls = spellings(lock.repository, context.own_url)
    return bool(publication_urls & locked_urls)


def _own_publication_error(context: BindingContext, binding: Binding) -> NylError:
    sentence = "locks a file in the target's own publication, so every publish would make the lock stale."
    fix = "use fromPublication, which reads the target's own state"
    return context.error(Code.INPUT_BINDING, join(binding.place, "fromGit"), sentence, fix)


def _carry_conflict_error(
    context: BindingContext, first: Binding, first_source: FromPublication, binding: Binding, source: FromPublication
) -> NylError:
    first_carry = first_source.carry or "no file"
    carry = source.carry or "no file"
    location = context.place(first.place)
    sentence = f"carries {carry} to {source.path}, but the binding of {first} at {location} carries {first_carry}."
    fix = "use the same `carryFileFromWorktree` in all bindings of this path, or omit it from all of them"
    return context.error(Code.STATE_PATH, join(binding.place, "fromPublication"), sentence, fix)


def _invalid_values(
    context: BindingContext, bindings: Sequence[Binding], releases: Mapping[ReleaseAddress, ReleaseDocument]
) -> Iterator[NylError]:
    for binding in bindings:
        if isinstance(binding.source, InlineValue):
            bound = Bound(InputSource.VALUE, binding.place, binding.source.value)
            release = releases[binding.address]
            problem = invalid_input_error(context, release, release.inputs[binding.input], bound)
            if problem is not None:
                yield problem


def _missing_inputs(context: BindingContext, releases: Mapping[ReleaseAddress, ReleaseDocument]) -> Iterator[NylError]:
    for address, release in releases.items():
        bound_names = context.target.release_inputs.get(str(address), {})
        for name, declaration in release.inputs.items():
            if name not in bound_names and not declaration.has_default:
                yield missing_input_error(context, address, release, declaration, None)
