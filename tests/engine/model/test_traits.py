"""The engine asks for a kind's traits, which depend on its API version as well as its name."""

import re
from pathlib import Path

import pytest

import nyl.engine
from nyl.core.structs import replace
from nyl.engine.model.traits import DriverTraits, traits_of
from nyl.engine.rules.resources.attempts import is_unproven
from nyl.engine.rules.resources.claim_continuity import continuity_error
from nyl.engine.rules.resources.claims import Claimant
from nyl.project.resources import UNITS
from nyl.units.claims import ABSENT
from nyl.units.registry import DriverRegistry
from tests.engine.builders import desired, identity

OTHER_PACKAGE = "example.org/v1"
BUILT_IN_KINDS = DriverRegistry().names(UNITS)
KIND_CONSTANTS = ("SCRIPT_KIND", "IMAGE_KIND", "PUBLICATION_KIND", "TERRAFORM_KINDS")


@pytest.mark.parametrize("kind", BUILT_IN_KINDS)
def test_a_kind_of_another_package_has_the_default_traits_whatever_its_name(kind):
    built_in = replace(identity("db"), kind=kind)
    assert traits_of(built_in) != DriverTraits()
    assert traits_of(replace(built_in, api_version=OTHER_PACKAGE)) == DriverTraits()


@pytest.mark.parametrize(("api_version", "needs_success"), [(UNITS, True), (OTHER_PACKAGE, False)])
def test_only_the_built_in_command_needs_a_success_before_its_teardown(api_version, needs_success):
    document = desired(unit=replace(identity("db"), api_version=api_version))
    assert is_unproven(document, None) is needs_success


@pytest.mark.parametrize(("api_version", "stops"), [(UNITS, False), (OTHER_PACKAGE, True)])
def test_a_command_of_another_package_stops_if_its_resource_is_missing(api_version, stops):
    unit = Claimant("dev", "db", api_version, "Command", {"db/shop": "one"}, applied=True)
    assert (continuity_error(unit, {"db/shop": ABSENT}) is not None) is stops


@pytest.mark.parametrize("package", ["rules", "removal", "execution"])
def test_the_code_that_decides_and_runs_names_no_built_in_kind(package):
    literals = (f'"{kind}"' for kind in BUILT_IN_KINDS)
    names_kind = re.compile("|".join((*KIND_CONSTANTS, *literals, r"\bis_terraform\b")))
    modules = list((Path(nyl.engine.__file__).parent / package).rglob("*.py"))
    assert modules
    offenders = [module.name for module in modules if names_kind.search(module.read_text())]
    assert offenders == [], "use a trait from nyl.engine.model.traits instead"
