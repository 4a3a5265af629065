"""Read a HelmChart's `spec.valueFiles`. Only Helm interprets their contents."""

import posixpath
from collections.abc import Iterator
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.expansion.chart_rendering import ValueFile
from nyl.kubernetes.expansion.local_charts import FoundChart
from nyl.kubernetes.expansion.references import ChartUse
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.kubernetes.model.manifests import KEEP_LIVE_SECRET
from nyl.kubernetes.model.sops import is_sops_document
from nyl.kubernetes.model.yaml_reading import read_values
from nyl.project.files.paths import local_path

_IN_CHART = "$chart/"


def read_value_files(
    use: ChartUse, chart: FoundChart, reader: TreeReader, project_folder: str, location: Location
) -> Iterator[ValueFile]:
    """Yield the files in order. Raises NYL-FILE-INACCESSIBLE for a missing file, unless `use` ignores those."""
    for written in use.value_files:
        if "://" in written:
            message = f"{use.title}: `spec.valueFiles` contains a URL, whose content could change."
            raise NylError(Code.URL_REFUSED, message, "commit the file to the repository")
        if written.startswith(_IN_CHART):
            inner = posixpath.normpath(written.removeprefix(_IN_CHART))
            if inner.startswith("../"):
                message = f"{use.title}: the values file {written} is outside the chart."
                raise NylError(Code.PATH_REFUSED, message, "write its path from the repository root, starting with `/`")
            name = written
            data = chart.content.files.get(inner)
        else:
            name = local_path(written, project_folder)
            data = reader.file(name, use.title)
        if data is not None:
            _reject_encrypted(data, name, use)
            yield ValueFile(name, data)
        elif not use.ignores_missing_value_files:
            message = f"{use.title}: the values file {name} does not exist or is ignored by Git."
            raise NylError(Code.FILE_INACCESSIBLE, message, _missing_fix(written, chart, reader, location))


def _reject_encrypted(data: bytes, name: str, use: ChartUse) -> None:
    is_encrypted = False
    if b"ENC[" in data:
        with suppress(NylError):
            is_encrypted = any(map(is_sops_document, read_values(data, name)))
    if is_encrypted:
        message = f"{use.title}: the values file {name} is encrypted with SOPS, which nyl does not decrypt."
        fix = "configure the chart to use an existing Secret, and create that with a SealedSecret or an ExternalSecret"
        raise NylError(Code.MANIFEST_INVALID, message, f"{fix}; {KEEP_LIVE_SECRET}")


def _missing_fix(written: str, chart: FoundChart, reader: TreeReader, location: Location) -> str:
    """Suggest the path if the file is relative to the chart, as in Argo CD, or to the Release."""
    if posixpath.normpath(written) in chart.content.files:
        return f"write `{_IN_CHART}{posixpath.normpath(written)}` for the file in the chart"
    for directory in (posixpath.dirname(location.file), chart.directory):
        with suppress(NylError):
            if reader.tree.entry(path := local_path(written, directory)):
                return f"write `/{path}`; other paths are relative to the directory of nyl.toml"
    return "correct the path, which is relative to the directory of nyl.toml, or set `ignoreMissingValueFiles: true`"
