"""Choose the versions of Terraform, OpenTofu and Terragrunt that jobs install."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import PurePosixPath

from msgspec import Struct

from nyl.project.files.version_constraints import VersionRange
from nyl.project.files.version_files import (
    ListFiles,
    ReadFile,
    accepted_versions,
    module_directory,
    nearest_version_file,
    required_version,
)
from nyl.project.files.version_managers import selected_versions

TESTED_VERSIONS = {"OpenTofu": "1.11.5", "Terraform": "1.15.5", "Terragrunt": "1.0.6"}
"""The releases that nyl is tested with. A workstation's release may be too old for the modules."""
EXACT_VERSION = re.compile(r"\d+\.\d+\.\d+[\w.+-]*")
_Spec = Mapping[str, object]


class ToolVersions(Struct, frozen=True):
    """The versions of Terraform or OpenTofu that the setup action installs."""

    installed: Sequence[str]
    """The last one comes first on PATH, so units that require no exact version run it."""
    rejecting_units: Sequence[str]
    """The units that would run the last version, although their modules do not accept it."""


def choose_versions(
    kind: str,
    specs: Sequence[tuple[str, _Spec]],
    folder: str,
    read: ReadFile,
    files_in: ListFiles,
    preferred: Iterable[str] = (),
) -> ToolVersions:
    """Return the versions for one kind's units, given as names and specs, of the project in `folder`.

    The `preferred` versions take precedence over the repository's version files.
    """
    has_enabled_unit = any(spec.get("enabled", True) for _, spec in specs)
    pins = [*preferred, *_pins(kind, [spec for _, spec in specs], folder, read)]
    pin = pins[0] if pins else ""
    exact = set()
    ranges = []
    for name, spec in specs:
        read_module = module_reader(kind, spec, folder, read, pin)
        version = required_version(kind, spec, folder, read_module, files_in)
        if EXACT_VERSION.fullmatch(version):
            exact.add(version)
        elif has_enabled_unit and not spec.get("enabled", True):
            # An abandoned module accepts any version, so that it cannot downgrade the others.
            ranges.append((name, VersionRange()))
        else:
            ranges.append((name, accepted_versions(kind, spec, folder, read_module, files_in)))
    versions = sorted(exact, key=_release_order)
    if versions and not ranges:
        return ToolVersions(versions, ())
    common = _common_range([accepted for _, accepted in ranges], pin)
    # Only the newest exact version can be the default, because an older one may be unable to read a unit's state.
    default = _default_version(kind, [*pins, *versions[-1:]], common)
    rejecting = {name for name, accepted in ranges if accepted and not accepted & common}
    return ToolVersions([*(version for version in versions if version != default), default], sorted(rejecting))


def selected_version(kind: str, specs: Sequence[_Spec], folder: str, read: ReadFile) -> str:
    """Return the release or series that the version files select for all these units, or ''."""
    return next(iter(_pins(kind, specs, folder, read)), "")


def module_reader(kind: str, spec: _Spec, folder: str, read: ReadFile, selected: str) -> ReadFile:
    """Return a reader that hides the constraints that a unit's tool ignores. `selected` is the version for all units.

    From 1.12 on, OpenTofu obeys `required_version` only in `.tofu` files. A `.tf` file is still read, because it may
    call a module that has one.
    """
    if kind != "OpenTofu":
        return read
    own_file = nearest_version_file(kind, module_directory(spec, folder) or "", read)
    version = own_file.version if own_file else selected
    if not version or _releases(version) & VersionRange.parse("< 1.12"):
        return read

    def read_module(path: str) -> bytes | None:
        content = read(path)
        if content and path.endswith((".tf", ".tf.json")):
            return content.replace(b"required_version", b"ignored")
        return content

    return read_module


def terragrunt_version(specs: Sequence[_Spec], folder: str, read: ReadFile, preferred: Iterable[str] = ()) -> str:
    """Return the release for these Terragrunt units. Its step downloads one file, so it cannot take a range."""
    tested = TESTED_VERSIONS["Terragrunt"]
    supported = VersionRange.parse(">= 1.0")
    pins = [*preferred, *_pins("Terragrunt", specs, folder, read)]
    pin = next((each for each in pins if _releases(each) & supported), tested)
    if EXACT_VERSION.fullmatch(pin):
        return pin
    first_release = pin + ".0" * (2 - pin.count("."))
    return tested if tested in _releases(pin) else first_release


def version_scalar(version: str) -> str:
    """Quote a range, because YAML would read its `>` as the start of a block."""
    return f'"{version}"' if re.search("[<>|]", version) else version


def _pins(tool: str, specs: Sequence[_Spec], folder: str, read: ReadFile) -> list[str]:
    """Return the versions that are selected for every module or for the project, the nearest first."""
    active = [spec for spec in specs if spec.get("enabled", True)] or specs
    modules = sorted({directory for spec in active if (directory := module_directory(spec, folder)) is not None})
    first, *others = (_module_pins(tool, PurePosixPath(module), folder, read) for module in modules or [folder])
    return [version for version in first if all(version in pins for pins in others)]


def _module_pins(tool: str, module: PurePosixPath, folder: str, read: ReadFile) -> list[str]:
    directories = [str(each) for each in (module, *module.parents) if each.name]
    return list(selected_versions(tool, dict.fromkeys([*directories, folder, ""]), read))


def _default_version(kind: str, candidates: Iterable[str], accepted: VersionRange) -> str:
    for version in candidates:
        if usable := _releases(version) & accepted:
            return version if EXACT_VERSION.fullmatch(version) else usable.setup_input()
    # nyl never updates the setup action, so only a range gets security patches.
    tested_series = VersionRange.parse(f"~> {TESTED_VERSIONS[kind]}")
    return ((tested_series & accepted) or accepted).setup_input()


def _releases(version: str) -> VersionRange:
    """Return one release, or all those of a series such as `1.9`."""
    return VersionRange.parse(version if EXACT_VERSION.fullmatch(version) else f"~> {version}.0")


def _common_range(ranges: Collection[VersionRange], pinned: str) -> VersionRange:
    """Return the releases in all ranges. If there are none, the pinned version or else the newer ranges prevail."""
    common = VersionRange()  # It starts with all releases. A range without any is false.
    for accepted in sorted(filter(None, ranges), key=lambda each: each.end, reverse=True):
        if common & accepted:
            common &= accepted
        elif pinned:
            return _releases(pinned)
    return common


def _release_order(version: str) -> tuple[list[int], bool, str]:
    numbers, _, prerelease = version.partition("-")
    return [int(number) for number in re.findall(r"\d+", numbers)], not prerelease, prerelease
