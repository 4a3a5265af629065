"""Parse a DeploymentTarget's input bindings without reading their sources.

A Release declares inputs, and each DeploymentTarget ("target") binds them to a source of values:

    releaseInputs:
      shop/web:                 # the Release's address: <group>/<release>
        replicas: {value: 3}
        image: {fromFile: {path: images.json, pointer: /web}}

`BindingParser.bindings` yields one `Binding` per input. A `pointer` is a JSON pointer into the source file. A `place`
is a JSON pointer into the target, such as `/spec/releaseInputs/shop~1web/image`, and locates errors.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.pointers import join
from nyl.core.text import did_you_mean
from nyl.kubernetes.inputs.declarations import describe_input_value
from nyl.kubernetes.inputs.sources import GitLock, UnitValues
from nyl.kubernetes.model.resources import DeploymentTarget, ReleaseAddress, ReleaseDocument
from nyl.project.loading.discovery import Project
from nyl.project.parsing.values import ValidatedResource, resource_error
from nyl.project.repositories import GitRepository, resolve_repository
from nyl.project.units import REFERENCE_KEYS

ROOT = "/spec/releaseInputs"
"""JSON pointer to a DeploymentTarget's bindings."""


class InlineValue(Struct, frozen=True):
    """`value`: a literal value."""

    value: Any


class FromFile(Struct, frozen=True):
    """`fromFile`: a value from a file in the project's repository."""

    path: str
    pointer: str = ""


class FromGit(Struct, frozen=True):
    """`fromGit`: a value from a file at a pinned commit of any repository."""

    lock: GitLock
    pointer: str = ""


class FromPublication(Struct, frozen=True):
    """`fromPublication`: a value from a file on the branch to which the target's manifests are published."""

    path: str
    pointer: str = ""
    carry: str | None = None
    """`carryFileFromWorktree`: an untracked file that, if it exists, is read instead and is published at `path`."""


class FromUnit(Struct, frozen=True):
    """`fromUnit` or `fromPromotion`: a reference that the unit which publishes the target resolves."""

    reference: Mapping[str, Any]
    key: str = "fromUnit"


BindingSource = InlineValue | FromFile | FromGit | FromPublication | FromUnit


class Binding(Struct, frozen=True):
    """An input of one Release, and its source."""

    address: ReleaseAddress
    input: str
    source: BindingSource
    place: str

    def __str__(self) -> str:
        return f"{self.address} {self.input}"


class BindingContext(Struct, frozen=True):
    """A target and the project settings needed to resolve its bindings."""

    target: DeploymentTarget
    repositories: Mapping[str, GitRepository] = {}
    synced_folders: Collection[str] = ()
    """Each Release's published directory, relative to `pathPrefix`. A `fromPublication` file must be outside them."""
    own_url: str | None = None
    """The URL of the project's repository, if any."""
    units: UnitValues | None = None
    """Values for `fromUnit` and `fromPromotion` bindings. If None, such bindings are rejected."""
    line_of: Callable[[str], int] | None = None
    """Maps JSON pointers to lines. If None, errors point to the target's first line."""

    @classmethod
    def within(
        cls,
        project: Project,
        target: DeploymentTarget,
        repositories: Mapping[str, GitRepository],
        synced_folders: Collection[str],
        own_url: str | None,
    ) -> BindingContext:
        """Create a context that looks up line numbers in the project's files."""
        location = target.location
        return cls(
            target,
            repositories,
            synced_folders,
            own_url,
            line_of=lambda pointer: project.resource_line(location, pointer),
        )

    @property
    def subject(self) -> ValidatedResource:
        """The target's name, file and lines, for building errors."""
        location = self.target.location
        return ValidatedResource(
            f"DeploymentTarget {self.target.name}", location.file, self.line_of or (lambda pointer: location.line)
        )

    def place(self, pointer: str) -> Location:
        """Convert a place, such as `Binding.place`, to its file and line."""
        return Location(self.target.location.file, self.subject.line_of(pointer))

    def error(self, code: Code, place: str, sentence: str, fix: str) -> NylError:
        """Build an error about the field at `place`. `sentence` follows the field's name, as in `must be a path.`"""
        return resource_error(self.subject, place, sentence, fix, code)

    def sentence(self, code: Code, place: str, sentence: str, fix: str) -> NylError:
        """Build an error from a complete sentence. Unlike in `error`, only the file and line precede it."""
        location = self.place(place)
        return NylError(code, f"{location}: {sentence}", fix, location=location)

    def reported(self, place: str, error: NylError) -> list[NylError]:
        """Restate the errors from reading a source as errors of the binding at `place`."""
        return [
            self.error(cause.code, place, f"cannot be resolved: {cause.message}", cause.fix)
            for cause in error.diagnostics
        ]


def read_binding(context: BindingContext, address: ReleaseAddress, name: str, raw: Mapping[str, Any]) -> Binding:
    """Parse a schema-valid binding. Raises NYL-INPUT-BINDING, NYL-REPOSITORY-UNKNOWN and NYL-URL-REFUSED."""
    place = join(ROOT, str(address), name)
    [(kind, fields)] = raw.items()
    owner = f"the binding {address}/{name} of DeploymentTarget {context.target.name}"
    return Binding(address, name, _source(context, place, kind, fields, owner), place)


def _source(context: BindingContext, place: str, kind: str, fields: Any, owner: str) -> BindingSource:
    if kind == "value":
        return InlineValue(fields)
    if kind in REFERENCE_KEYS:
        return FromUnit(fields, kind)
    path = fields["path"]
    pointer = fields.get("pointer", "")
    if kind == "fromFile":
        return FromFile(path, pointer)
    if kind == "fromPublication":
        return FromPublication(path, pointer, fields.get("carryFileFromWorktree"))
    # The remaining kind is `fromGit`.
    if path.startswith("/") or any(part in ("", ".", "..") or part.lower() == ".git" for part in path.split("/")):
        sentence = f"must be a path inside the repository, not {describe_input_value(path)}."
        fix = "use a path relative to that repository's root, such as `staging/sizing.json`"
        raise context.error(Code.INPUT_BINDING, join(place, kind, "path"), sentence, fix)
    repository = resolve_repository(fields, context.repositories, context.target.location)
    if repository is None:
        fix = "add `repositoryRef: {name: …}` or `repository: {repoURL: …}`"
        raise context.error(Code.INPUT_BINDING, join(place, kind), "does not specify a repository.", fix)
    return FromGit(GitLock(repository, fields["revision"], fields["commit"], path, owner), pointer)


@dataclass
class BindingParser:
    """Parses one target's bindings and collects their errors."""

    context: BindingContext
    problems: Problems = field(default_factory=Problems)
    failed: set[tuple[ReleaseAddress, str]] = field(default_factory=set)
    """The inputs whose bindings have errors."""

    def bindings(
        self, releases: Mapping[ReleaseAddress, ReleaseDocument], disabled_groups: Collection[str]
    ) -> Iterator[Binding]:
        """Yield the valid bindings, skipping disabled groups."""
        for key, raw_bindings in self.context.target.release_inputs.items():
            group, _, name = key.partition("/")
            if group in disabled_groups:
                continue
            address = ReleaseAddress(group, name)
            release = releases.get(address)
            if release is None:
                self.problems.add(self._unknown_release(key, releases))
            elif not release.inputs:
                sentence = f"binds inputs of {key}, which declares none at {release.location}."
                fix = "remove the key, or declare the inputs in the Release's `spec.inputs`"
                self.problems.add(self.context.error(Code.INPUT_BINDING, join(ROOT, key), sentence, fix))
            else:
                yield from self.release_bindings(address, release, raw_bindings)

    def release_bindings(
        self, address: ReleaseAddress, release: ReleaseDocument, written: Mapping[str, Any]
    ) -> Iterator[Binding]:
        """Yield one Release's valid bindings. `written` has its unparsed bindings, by input name."""
        for name, raw in written.items():
            if name not in release.inputs:
                sentence = f"binds an input that {address} does not declare at {release.location}."
                fix = did_you_mean(name, release.inputs, f"use a declared input: {', '.join(release.inputs) or 'none'}")
                self.problems.add(self.context.error(Code.INPUT_BINDING, join(ROOT, str(address), name), sentence, fix))
                continue
            try:
                yield read_binding(self.context, address, name, raw)
            except NylError as error:
                self.fail(address, name, [error])

    def fail(self, address: ReleaseAddress, name: str, errors: Iterable[NylError]) -> None:
        """Record a binding's errors."""
        self.failed.add((address, name))
        for error in errors:
            self.problems.add(error)

    def _unknown_release(self, key: str, releases: Mapping[ReleaseAddress, ReleaseDocument]) -> NylError:
        known = [str(address) for address, release in releases.items() if release.inputs]
        sentence = "does not match a Release of this target. Keys have the form <applicationGroup>/<release>."
        fix = did_you_mean(key, known, f"use a Release that declares inputs: {', '.join(sorted(known)) or 'none'}")
        return self.context.error(Code.INPUT_BINDING, join(ROOT, key), sentence, fix)
