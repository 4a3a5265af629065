"""Parse the Kubernetes objects that Helm or Kustomize printed, or that a downloaded file contains.

`requester` is the document that asked for the objects, such as a HelmChart, and `title` is its name in messages, such
as `HelmChart web`. The objects inherit its location, so that errors point to a file that the user can edit.
"""

import re

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.structs import replace
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.sops import SopsEncrypted
from nyl.kubernetes.model.yaml_reading import read_manifests

_SOURCE = re.compile(r"^---\n# Source: (.*)$", re.MULTILINE)
"""The lines that Helm prints before each object: `---`, and a comment such as `# Source: web/templates/pod.yaml`."""
_REPEATED_MARKER = re.compile(r"^(---\n# Source: .*\n)---(?=\s)", re.MULTILINE)
"""A `---` that separates this comment from its object. Helm prints it if a chart has two `---` lines in a row."""


def helm_manifests(
    output: bytes, requester: Manifest, title: str, warnings: list[Diagnostic] | None = None
) -> list[Manifest]:
    """Parse the output of Helm or Kustomize. Raises NYL-YAML-INVALID."""
    text = _REPEATED_MARKER.sub(r"\1", output.decode("utf-8", errors="replace"))
    try:
        return _parse(text, requester, title, warnings)
    except SopsEncrypted:  # This NylError already names its source.
        raise
    except NylError as error:
        raise _output_error(error, text, requester, title) from None


def remote_manifests(data: bytes, requester: Manifest, title: str, warnings: list[Diagnostic]) -> list[Manifest]:
    """Parse a RemoteManifest's file. Raises NYL-YAML-INVALID with the line in that file."""
    location = requester.location
    try:
        return _parse(data.decode("utf-8"), requester, title, warnings)
    except SopsEncrypted:  # This NylError already names its source.
        raise
    except NylError as error:
        diagnostic = error.diagnostic
        message = f"{location}: the file of {title} is not valid Kubernetes YAML: {diagnostic.message}"
        raise NylError(diagnostic.code, message, "correct the remote file or `spec.url`", location=location) from None
    except UnicodeDecodeError:
        message = f"{location}: the file of {title} is not UTF-8."
        raise NylError(Code.YAML_INVALID, message, "save the file as UTF-8", location=location) from None


def _parse(text: str, requester: Manifest, title: str, warnings: list[Diagnostic] | None) -> list[Manifest]:
    def warn_duplicate(key: str, line: int) -> None:
        if warnings is not None:
            source = _source_at(text, line) or f"line {line}"
            problem = f"{title} has the duplicate key {key!r} in {source}; the last value is used"
            warnings.append(requester.warning(problem, "check that the rendered value is the intended one"))

    def warn_tag(tag: str, line: int) -> None:
        if warnings is not None:
            source = _source_at(text, line) or f"line {line}"
            problem = f"{title} has an unquoted {tag} in {source}; like kubectl, nyl reads it as a tag and drops it"
            fix = "if it is part of the value, put the value in quotes"
            warnings.append(replace(requester.warning(problem, fix), quotes_value=True))

    try:
        parsed = read_manifests(text, title, on_duplicate=warn_duplicate, reject_sops=True, on_unknown_tag=warn_tag)
    except SopsEncrypted as error:
        line = error.diagnostic.location.line if error.diagnostic.location else 0
        raise SopsEncrypted(f"{_source_at(text, line) or 'a document'} from {title}", requester.location) from None
    return [replace(requester, value=item.value, helm_source=item.helm_source) for item in parsed]


def _source_at(text: str, line: int) -> str | None:
    """Return the chart template that produced an output line."""
    above = _SOURCE.findall("\n".join(text.split("\n")[:line]))
    return above[-1].strip() if above else None


def _output_error(error: NylError, text: str, requester: Manifest, title: str) -> NylError:
    diagnostic = error.diagnostic
    line = diagnostic.location.line if diagnostic.location else 0
    source = _source_at(text, line)
    location = requester.location
    problem = f"{title} produced invalid Kubernetes YAML" + (f" in {source}" if source else "")
    return NylError(
        diagnostic.code,
        f"{location}: {problem}: {diagnostic.message}",
        "correct the chart or its values; `helm template --debug` with the same values prints the invalid YAML",
        location=location,
    )
