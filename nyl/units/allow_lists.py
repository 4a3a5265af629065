"""Check the variables and secrets that a unit requests against its Environment's `spec.admission`.

A driver can also read secrets itself, without a variable. Those are its `driver_keys`.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.project.resources import Admission
from nyl.project.units import RenderedUnit
from nyl.units.admission import is_pattern, matches_any


def check_admission(
    unit: RenderedUnit, environment: str, admission: Admission, driver_keys: Collection[str] = ()
) -> NylError | None:
    """Return an error if the Environment does not allow a unit's variables or secrets, or its `driver_keys`."""
    env = {**unit.spec.get("env", {}), "passthrough": unit.passthrough, "secrets": unit.secrets}
    denied = denied_requests({"env": env}, admission, driver_keys)
    if not denied:
        return None
    return NylError(
        Code.ADMISSION_DENIED,
        f"Unit {unit.name} requests {', '.join(denied)}, which environment {environment} does not allow.",
        f"remove it from the unit, or add it to `spec.admission` in environment {environment}",
        environment=environment,
        unit=unit.name,
        location=unit.location,
    )


def denied_requests(spec: Mapping[str, Any], admission: Admission, driver_keys: Collection[str] = ()) -> list[str]:
    """List the variables and secrets in a spec's `env`, and the `driver_keys`, that `admission` does not allow."""
    env = spec.get("env", {})
    entries = (*env.get("passthrough", ()), *env.get("optional", ()))
    secrets = env.get("secrets", {}).values()
    denied = [f"variable {entry}" for entry in entries if not covers(admission.passthrough, entry)]
    return denied + [f"secret {key}" for key in (*secrets, *driver_keys) if not matches_any(admission.secrets, key)]


def covers(globs: Sequence[str], entry: str) -> bool:
    """Return whether the globs allow every variable that an entry can match: `AWS_*` covers `AWS_SSO_*`."""
    if is_pattern(entry):
        # `?` and `[...]` would match the entry's `*` as a single character.
        globs = [glob for glob in globs if "?" not in glob and "[" not in glob]
    return matches_any(globs, entry)
