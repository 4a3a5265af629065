"""Pack the nyl package as a wheel, without a build backend.

The Action runs this module before it has installed nyl's dependencies, so it may import only the standard library.
"""

import base64
import hashlib
import io
import zipfile
from collections.abc import Mapping
from pathlib import Path

_PACKAGE = Path(__file__).parents[2]
_WHEEL = b"Wheel-Version: 1.0\nGenerator: nyl\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def pack_wheel(version: str, metadata: Mapping[str, bytes], *, compress: bool) -> tuple[str, bytes]:
    """Return the wheel's file name and content. The same files always produce the same bytes.

    `metadata` has the `.dist-info` files by relative path, except `WHEEL` and `RECORD`.
    """
    info = f"nyl-{version}.dist-info"
    files = {}
    for path in sorted(_PACKAGE.rglob("*")):
        is_excluded = any(part.startswith((".", "__pycache__")) for part in path.relative_to(_PACKAGE).parts)
        if path.is_file() and not is_excluded:
            files[path.relative_to(_PACKAGE.parent).as_posix()] = path.read_bytes()
    files |= {f"{info}/{name}": content for name, content in metadata.items()}
    files[f"{info}/WHEEL"] = _WHEEL
    record = "".join(f"{name},sha256={_digest(content)},{len(content)}\n" for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    compression = zipfile.ZIP_DEFLATED if compress else zipfile.ZIP_STORED
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content, compression)
    return f"nyl-{version}-py3-none-any.whl", buffer.getvalue()


def _digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
