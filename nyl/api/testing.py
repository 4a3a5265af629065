"""The stable API for testing a driver: conformance checks, and calls that run it as the engine does."""

from nyl.core.faults import point
from nyl.project.units import OutputDeclaration
from nyl.units.conformance import (
    aftercare_problems,
    driver_problems,
    execution_problems,
    interruption_problems,
    secret_problems,
)
from nyl.units.conformance.trials import ToolFault
from nyl.units.context import UnitContext, private_folder
from nyl.units.execution import execute, plan, tear_down, verify

__all__ = [
    "OutputDeclaration",
    "ToolFault",
    "UnitContext",
    "aftercare_problems",
    "driver_problems",
    "execute",
    "execution_problems",
    "interruption_problems",
    "plan",
    "point",
    "private_folder",
    "secret_problems",
    "tear_down",
    "verify",
]
