"""Build the *local action*, a copy of nyl's Action for `.github/actions/nyl`, from the running installation.

It stores nyl as a wheel, because discovery would treat the example project in an unpacked nyl as part of the user's.
"""

import re
from collections.abc import Mapping
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.project.scaffold.generated_files import with_header
from nyl.project.scaffold.wheels import pack_wheel
from nyl.project.scaffold.workflow_check import LOCAL_ACTION

_ACTION_SOURCES = Path(__file__).parent / "action"
_ACTION_PATH = re.escape(LOCAL_ACTION.removeprefix(".").encode()) + rb"/?(?![\w./-])"
"""Matches the local action's path without its leading dot, unless the path continues."""
_USES_LOCAL = re.compile(rb"[.$]" + _ACTION_PATH)
"""Matches the local action's path after `./` or `$/`, which both refer to the workflow's own repository."""


def local_action_files() -> dict[str, bytes]:
    """Return the action's files by relative path. Raises NYL-USAGE if nyl is not an installed package."""
    version, metadata = _package_metadata()
    name, wheel = pack_wheel(version, metadata, compress=True)
    texts = {
        ".gitattributes": b"# Jobs check out without Git LFS.\n* -filter\n*.whl binary\n",
        ".gitignore": b"# The workflows need every file in this directory.\n!*\n",
        "action.yml": (_ACTION_SOURCES / "action.yml").read_bytes(),
        "requirements.lock": (_ACTION_SOURCES / "requirements.lock").read_bytes(),
        "uv-requirements.lock": (_ACTION_SOURCES / "uv-requirements.lock").read_bytes(),
        "scripts/action_digest.py": (_ACTION_SOURCES / "action_digest.py").read_bytes(),
    }
    return {path: with_header(text) for path, text in texts.items()} | {name: wheel}


def uses_local_action(files: Mapping[str, bytes]) -> bool:
    """Return whether any of these workflows and actions uses the local action."""
    return any(map(_USES_LOCAL.search, files.values()))


def may_use_local_action(files: Mapping[str, bytes]) -> bool:
    """Like `uses_local_action`, but also accept a prefix, such as `OWNER/REPO` or the directory of a checkout."""
    return any(re.search(_ACTION_PATH, content) for content in files.values())


def _package_metadata() -> tuple[str, dict[str, bytes]]:
    """Return the version and `.dist-info` files, except the installer's, which may contain local paths."""
    try:
        installed = distribution("nyl")
    except PackageNotFoundError:
        message = "Cannot build a local action: nyl's package metadata was not found."
        raise NylError(Code.USAGE, message, "pass --action OWNER/REPO@REF, or install your checkout with pip") from None
    texts = {name: installed.read_text(name) for name in ("entry_points.txt", "licenses/LICENSE")}
    texts["METADATA"] = installed.read_text("METADATA") or installed.read_text("PKG-INFO")
    return installed.version, {name: text.encode() for name, text in texts.items() if text}
