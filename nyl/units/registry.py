"""Find the built-in drivers and those that packages register in the entry point group `nyl.drivers`.

A package registers a sequence of drivers, or a callable that returns one:

    [project.entry-points."nyl.drivers"]
    "acme.example/v1" = "acme_nyl:drivers"

The entry point's name is the `apiVersion` of the package's kinds. `DriverRegistry.find` describes a kind, including
its schema, and `DriverRegistry.driver` returns its driver.
"""

import hashlib
import json
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any
lazy from importlib.metadata import entry_points

from msgspec import Struct

from nyl import __version__
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.project.resources import UNITS, is_reserved
from nyl.project.units import UnitKind
lazy from nyl.units.driver import Driver
lazy from nyl.units.protocol import GuardedDriver, protocol_problems

_ENTRY_POINT_GROUP = "nyl.drivers"
INSTALL_DRIVER = "install the package that provides the driver"
# (API version, kind) -> (module, class). Packages cannot add kinds to the built-in API version, `UNITS`.
_BUILT_IN: Mapping[tuple[str, str], tuple[str, str]] = frozendict(
    {
        (UNITS, "Command"): ("nyl.units.commands.driver", "CommandDriver"),
        (UNITS, "KubernetesPublication"): ("nyl.units.publication.driver", "KubernetesPublicationDriver"),
        (UNITS, "OciImage"): ("nyl.units.images.driver", "OciImageDriver"),
        (UNITS, "OpenTofu"): ("nyl.units.terraform.driver", "OpenTofuDriver"),
        (UNITS, "Terraform"): ("nyl.units.terraform.driver", "TerraformDriver"),
    }
)


class DriverPackage(Struct, frozen=True):
    """One package that adds drivers to an API version."""

    group: str
    """The `apiVersion` of the package's kinds."""
    package: str
    """Name and version of the distribution."""
    load_object: Callable[[], Any]

    def load(self) -> tuple[Any, ...]:
        """Import the package and return its unvalidated drivers. Raises NylError(DRIVER_INVALID)."""
        try:
            drivers = self.load_object()
            return tuple(drivers() if callable(drivers) else drivers)
        except Exception as error:
            raise NylError(
                Code.DRIVER_INVALID,
                f"The driver package {self.package} cannot be loaded: {type(error).__name__}: {error}.",
                "uninstall the package, or install a version that is compatible with this version of nyl",
            ) from error


class KindInfo(Struct, frozen=True):
    """One installed kind, as `nyl get kinds` lists it."""

    api_version: str
    kind: str
    behavior_version: int
    package: str
    """Name and version of the distribution."""


def installed_packages() -> Mapping[str, tuple[DriverPackage, ...]]:
    """Return the driver packages by API version without importing them. Those reserved for nyl are skipped."""
    if not any(map(_mentions_drivers, sys.path)):
        return {}
    found: dict[str, dict[str, DriverPackage]] = {}
    for entry in entry_points(group=_ENTRY_POINT_GROUP):
        package = f"{entry.dist.name} {entry.dist.version}" if entry.dist else entry.value
        if not is_reserved(entry.name):
            found.setdefault(entry.name, {}).setdefault(entry.value, DriverPackage(entry.name, package, entry.load))
    return {api_version: tuple(packages.values()) for api_version, packages in found.items()}


class DriverRegistry:
    """The installed drivers, each imported on first use."""

    def __init__(
        self, find_installed: Callable[[], Mapping[str, tuple[DriverPackage, ...]]] = installed_packages
    ) -> None:
        self._find_installed = find_installed
        self._installed: Mapping[str, tuple[DriverPackage, ...]] | None = None
        self._drivers_by_kind: dict[tuple[str, str], Driver] = {}
        self._kinds: dict[tuple[str, str], UnitKind] = {}
        self._drivers_by_api_version: dict[str, dict[str, Driver]] = {}

    def groups(self) -> frozenset[str]:
        """Return the API versions that have unit kinds, such as units.gitops.nyl/v1."""
        return frozenset({UNITS, *self._packages_by_api_version()})

    def find(self, api_version: str, kind: str) -> UnitKind | None:
        """Return a kind, or None if it has no driver. Raises NylError(DRIVER_INVALID)."""
        known = self._kinds.get((api_version, kind))
        if known is None:
            driver = self._find_driver(api_version, kind)
            if driver is None:
                return None
            known = self._kinds[api_version, kind] = _describe(driver)
        return known

    def names(self, api_version: str) -> tuple[str, ...]:
        """Return the kinds of an API version, for suggestions. Raises NylError(DRIVER_INVALID)."""
        if api_version == UNITS:
            return tuple(sorted(kind for _, kind in _BUILT_IN))
        return tuple(sorted(self._package_drivers(api_version)))

    def driver(self, api_version: str, kind: str) -> Driver:
        """Return the driver of a kind. Raises NylError(KIND_UNKNOWN, DRIVER_INVALID)."""
        driver = self._find_driver(api_version, kind)
        if driver is None:
            known = self.names(api_version)
            message = f"Unknown kind `{kind}`: {missing_driver_message(kind, api_version)}"
            if not known:
                raise NylError(Code.KIND_UNKNOWN, f"{message}.", INSTALL_DRIVER)
            raise NylError(
                Code.KIND_UNKNOWN,
                f"{message}. Available kinds: {', '.join(known)}.",
                "correct `kind`, or install a package version that provides it; `nyl get kinds` lists the installed "
                "kinds",
            )
        return driver

    def all_kinds(self) -> tuple[KindInfo, ...]:
        """Return every installed kind, sorted. Raises NylError(DRIVER_INVALID)."""
        kinds = [
            KindInfo(api_version, kind, self.driver(api_version, kind).behavior_version, f"nyl {__version__}")
            for api_version, kind in _BUILT_IN
        ]
        for api_version, packages in self._packages_by_api_version().items():
            package = ", ".join(installed.package for installed in packages)
            kinds += [
                KindInfo(api_version, kind, driver.behavior_version, package)
                for kind, driver in self._package_drivers(api_version).items()
            ]
        return tuple(sorted(kinds, key=lambda info: (info.api_version, info.kind)))

    def _packages_by_api_version(self) -> Mapping[str, tuple[DriverPackage, ...]]:
        if self._installed is None:
            self._installed = self._find_installed()
        return self._installed

    def _find_driver(self, api_version: str, kind: str) -> Driver | None:
        known = self._drivers_by_kind.get((api_version, kind))
        if known is not None:
            return known
        driver = _built_in_driver(kind) if api_version == UNITS else self._package_drivers(api_version).get(kind)
        if driver is not None:
            self._drivers_by_kind[api_version, kind] = driver
        return driver

    def _package_drivers(self, api_version: str) -> Mapping[str, Driver]:
        """Return the drivers of an API version by kind, importing their packages on first use."""
        known = self._drivers_by_api_version.get(api_version)
        if known is None:
            packages = self._packages_by_api_version().get(api_version, ())
            known = self._drivers_by_api_version[api_version] = _load_packages(api_version, packages)
        return known


def missing_driver_message(kind: str, api_version: str) -> str:
    """Return the clause that messages use for a kind without a driver."""
    return f"no driver is installed for kind {kind} of {api_version}"


def _built_in_driver(kind: str) -> Driver | None:
    if (UNITS, kind) not in _BUILT_IN:
        return None
    module, class_name = _BUILT_IN[UNITS, kind]
    driver: Driver = getattr(import_module(module), class_name)()
    return driver


def _mentions_drivers(directory: str) -> bool:
    """Check an import directory for driver packages, avoiding the 40 ms that importlib.metadata costs."""
    with suppress(OSError):
        return any(_ENTRY_POINT_GROUP.encode() in data for data in _entry_point_files(Path(directory or ".")))
    return False


def _entry_point_files(directory: Path) -> Iterable[bytes]:
    for suffix in (".dist-info", ".egg-info"):
        for metadata in directory.glob(f"*{suffix}"):
            with suppress(OSError):
                yield (metadata / "entry_points.txt").read_bytes()


def _describe(driver: Driver) -> UnitKind:
    schema = driver.schema()
    fields = (schema, driver.reference_fields, driver.default_timeout.total_seconds())
    return UnitKind(
        api_version=driver.api_version,
        kind=driver.kind,
        schema_digest=hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest(),
        schema=schema,
        reference_fields=tuple(driver.reference_fields),
        default_timeout=driver.default_timeout,
    )


def _load_packages(api_version: str, packages: tuple[DriverPackage, ...]) -> dict[str, Driver]:
    drivers: dict[str, Driver] = {}
    owners: dict[str, str] = {}
    for package in packages:
        for driver in package.load():
            problems = protocol_problems(driver, api_version)
            if problems:
                raise _invalid(package.package, f"{type(driver).__name__} {'; '.join(problems)}")
            if driver.kind in drivers:
                raise _invalid(
                    package.package, f"kind {driver.kind} of {api_version} is already provided by {owners[driver.kind]}"
                )
            drivers[driver.kind] = GuardedDriver(driver, package.package)
            owners[driver.kind] = package.package
    return drivers


def _invalid(package: str, problem: str) -> NylError:
    return NylError(
        Code.DRIVER_INVALID,
        f"The driver package {package} is invalid: {problem}.",
        "uninstall the package, or install a version that is compatible with this version of nyl",
    )
