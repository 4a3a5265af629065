"""Notice that a runner's variable has a new value, without storing the value.

After a deployment with `TF_VAR_disk_gb=10`, the receipt has `variableHashes: {TF_VAR_disk_gb: SALT:HASH}`. A runner
with another value makes the unit ready, although its execution key is unchanged. The driver chooses the variables, and
only those whose values its plan shows unmasked: see `units/terraform/input_variables.py`.
"""

import hashlib
import os
from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from nyl.core.canonical import digest
from nyl.core.text import enumerated
from nyl.state.model.documents import Receipt

_SCRYPT_COST = 2**10
"""Every reconcile hashes each variable, so this is a small cost. No hash is of a value that the plan masks."""


def hash_variables(names: Iterable[str], environ: Mapping[str, str], scope: str) -> dict[str, str]:
    """Return a receipt's `variable_hashes`, with "" for an unset variable.

    The units of one `scope` share a salt, so that a reconcile hashes each value once for all of them.
    """
    salt = digest(scope)[-12:]
    return {name: _hash(salt, name, environ[name]) if environ.get(name) else "" for name in names}


def changed_variables(environ: Mapping[str, str], receipt: Receipt | None) -> tuple[str, ...]:
    """Return the variables with another value. An unset one does not count, so that a laptop reverts nothing."""
    hashes = receipt.variable_hashes if receipt else {}
    return tuple(name for name in hashes if environ.get(name) and not _matches(hashes[name], name, environ[name]))


def variables_reason(names: Sequence[str]) -> str:
    """Explain why a unit runs for changed variables."""
    return f"{'variable' if len(names) == 1 else 'variables'} {enumerated(names)} changed"


def _matches(recorded: str, name: str, value: str) -> bool:
    salt, _, _ = recorded.partition(":")
    return bool(recorded) and recorded == _hash(salt, name, value)


@cache
def _hash(salt: str, name: str, value: str) -> str:
    hashed = hashlib.scrypt(os.fsencode(value), salt=f"{salt}:{name}".encode(), n=_SCRYPT_COST, r=8, p=1, dklen=4)
    return f"{salt}:{hashed.hex()}"
