"""Declare a module's backend before `init`, and check it afterwards.

`write_backend_block` adds a block for `spec.backendType`. After `init`, `read_backend` returns the configuration that
it recorded, and `check_backend` rejects one that would lose the state, such as a local backend with a relative path.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from nyl.units.terraform.error import TerraformError

DEFAULT_WORKSPACE = "default"
BACKEND_RECORD = "terraform.tfstate"
"""The file in the data directory in which `init` records the backend configuration."""


@dataclass(frozen=True)
class Backend:
    """A backend as `init` configured it."""

    type: str
    settings: Mapping[str, Any] = field(repr=False)
    """The module's block merged with the unit's settings, without unset arguments. May contain credentials."""

    @property
    def is_hosted(self) -> bool:
        """Whether plans and applies may run on a server, such as HCP Terraform."""
        return self.type in ("cloud", "remote")


def write_backend_block(file: Path, backend_type: str) -> None:
    """Create a configuration file with an empty backend block. Raises OSError if the file exists."""
    with file.open("x", encoding="utf-8") as stream:
        stream.write(f'terraform {{\n  backend "{backend_type}" {{}}\n}}\n')


def read_backend(record: Path) -> Backend:
    """Read the backend that `init` recorded. Raises TerraformError if the module has none."""
    try:
        backend = json.loads(record.read_bytes())["backend"]
        settings = backend.get("config") or {}
        return Backend(backend["type"], {name: value for name, value in settings.items() if value is not None})
    except FileNotFoundError:
        fix = "set spec.backendType and spec.backend, or add a backend block to the module"
        raise _not_persistent("the module declares no backend", fix) from None
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise TerraformError(f"cannot read the backend configuration that init recorded: {error!r}") from error


def check_backend(backend: Backend, workspace: str, wanted_type: str | None) -> None:
    """Raise TerraformError if the backend is not the unit's, or would store the state in the temporary checkout."""
    if wanted_type not in (None, backend.type):
        raise TerraformError(
            f"spec.backendType is {wanted_type}, but the module declares {backend.type}; remove one of them"
        )
    # The local backend stores the default workspace's state at `path`, and the others under `workspace_dir`.
    setting = "path" if workspace == DEFAULT_WORKSPACE else "workspace_dir"
    if backend.type == "local" and not Path(backend.settings.get(setting, "")).is_absolute():
        fix = f"set spec.backend.{setting} to an absolute path, or use a remote backend"
        raise _not_persistent(f"the local backend's {setting} is not an absolute path", fix)


def _not_persistent(problem: str, fix: str) -> TerraformError:
    return TerraformError(f"{problem}, so the state would be lost with the checkout; {fix}")
