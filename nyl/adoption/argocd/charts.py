"""Convert an Argo CD Application's Helm source to a HelmChart document in a `Draft`, the Release being built.

Argo CD passes Helm the values files, then `valuesObject` or else `values`, and then the parameters. A HelmChart has
only `valueFiles` and `values`, so `add_chart` merges the parameters into `values`. For example, the parameter
`image.tag=v2` becomes `values: {image: {tag: v2}}`.

A `Checkout` contains a Git source's files. The location of a values file determines its entry in `valueFiles`:

    in a packaged chart               no `Checkout`            $chart/prod.yaml
    in the project's working tree     its `url` is None        /apps/api/prod.yaml
    in another repository or commit   its `url` is set         a copy of the file, which is added to the draft

A `ReviewNote` warns the user. With `disables=True`, the Release is not published until the user has reviewed it.
"""

import copy
import posixpath
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.applications import DeclaredApplicationSource, HelmOptions, NotConvertible, read_mapping
from nyl.adoption.argocd.drafts import Checkout, Draft, ReviewNote, SourceAccess, repository_path
from nyl.core.yaml.writer import write
from nyl.kubernetes.expansion.chart_references import is_exact_version
from nyl.project.loading.group_defaults import deep_merge
from nyl.project.parsing.template_tags import has_template_tags

_SEGMENT = re.compile(r"((?:[^.\[\]=,\\]|\\.)+)((?:\[\d{1,4}\])*)(?:\.(?=.)|\Z)")
"""One key of a parameter's name and its list indexes, such as `hosts[0].` in `hosts[0].name`."""
_INTEGER = re.compile(r"0|[+-]\d+|[1-9]\d*", re.ASCII)
_WORDS = {"true": True, "false": False, "null": None}
_EXPONENT_FROM = 1_000_000
"""Helm reads numbers in values files as floats, so a template prints 1000000 as `1e+06`."""
_MAX_INLINE_LINES = 20


class _ValuesFile(Struct, frozen=True):
    """An entry of `valueFiles`. `content` is for looking up lists, and is None if the file was not read."""

    path: str
    content: bytes | None


def add_chart(draft: Draft, source: DeclaredApplicationSource, checkout: Checkout | None, access: SourceAccess) -> None:
    """Add a source's HelmChart. `checkout` is None for a chart repository or registry. Raises NylError."""
    options = source.helm or HelmOptions()
    metadata = {"name": options.release_name or draft.name}
    if options.namespace not in ("", draft.application.namespace):
        metadata["namespace"] = options.namespace
        problem = "`helm.namespace` differs from the destination, and nyl also uses it for objects without a namespace."
        draft.reviews.append(ReviewNote(problem, "check the namespaces with `nyl render`", disables=True))
    draft.review_capabilities(options.kube_version, options.api_versions)
    files = [file for path in options.value_files for file in _values_files(draft, source, path, checkout, access)]
    text = options.values if options.values_object is None else write(options.values_object)
    values = read_mapping(text.encode(), "`helm.values`")
    # If the Application's values do not fit inline, they become the last values file, which overrides the others.
    if values and not _fits_inline(values):
        files.append(_ValuesFile(draft.add_file("values.yaml", text.encode()), text.encode()))
        values = {}
    for name, value in _parameters(draft, source, checkout, access):
        _set_parameter(draft, values, name, value, files, is_chart_in_git=checkout is not None)
    if not _fits_inline(values):  # Check again, because the parameters have added to the values.
        files.append(_ValuesFile(draft.add_file("parameters.yaml", write(values).encode()), None))
        values = {}
    spec = {
        "chart": _chart_field(draft, source, checkout),
        "valueFiles": [file.path for file in files],
        "ignoreMissingValueFiles": options.ignore_missing_value_files and bool(options.value_files),
        "skipCrds": options.skip_crds,
        "values": values,
    }
    draft.add_document("HelmChart", metadata, spec)


def parameter_value(text: str, *, is_string: bool) -> Any:
    """Parse a value like `helm --set`: `{a,b}` is a list. Other commas are literal, because Argo CD escapes them."""
    if text.startswith("{") and text.endswith("}") and "}" not in text[:-1]:
        return [_scalar(item, is_string) for item in re.split(r"(?<!\\),", text[1:-1])]
    if text.startswith("{"):
        raise NotConvertible("A Helm parameter starts with `{` but is not a list.", "move it to `helm.valuesObject`")
    return _scalar(text, is_string)


def _scalar(escaped: str, is_string: bool) -> Any:
    text = re.sub(r"\\(.?)", r"\1", escaped, flags=re.DOTALL)
    if is_string:
        return text
    if text.lower() in _WORDS:
        return _WORDS[text.lower()]
    # A 64-bit integer has at most 20 characters, including its sign.
    is_int64 = len(text) < 21 and _INTEGER.fullmatch(text) and abs(int(text)) < 2**63
    return int(text) if is_int64 else text


def _fits_inline(values: dict[str, Any]) -> bool:
    """Check that the values are short, and have no template tag and no `|`, which starts a multi-line string."""
    text = write(values)
    return text.count("\n") <= _MAX_INLINE_LINES and not has_template_tags(text) and "|" not in text


def _chart_field(draft: Draft, source: DeclaredApplicationSource, checkout: Checkout | None) -> dict[str, str]:
    if checkout is not None:
        path = repository_path("", source.path)
        if checkout.url is None:
            return {"name": f"/{path}"}
        return {"repository": f"git+{checkout.url}", "name": path or ".", "version": source.target_revision}
    url = source.url.rstrip("/")
    version = _version(draft, source)
    if url.startswith("oci://") and source.chart in ("", posixpath.basename(url)):
        url, _, name = url.rpartition("/")
        return {"repository": url, "name": name, "version": version}
    return {"repository": url if "://" in url else f"oci://{url}", "name": source.chart, "version": version}


def _version(draft: Draft, source: DeclaredApplicationSource) -> str:
    """Return the chart's version. A range becomes the version that Argo CD resolved, if the input has a status."""
    application = draft.application
    version = source.target_revision
    sync = application.status.sync
    revisions = sync.revisions if application.spec.sources else (sync.revision,)  # One per source, in the same order.
    resolved = dict(zip((item.url + item.chart for item in application.sources), revisions, strict=False))
    current = resolved.get(source.url + source.chart, "")
    if is_exact_version(version) or not is_exact_version(current):
        return version
    problem = f"The chart version {version!r} is now pinned to {current}, which Argo CD had selected."
    draft.reviews.append(ReviewNote(problem, "update `spec.chart.version` to upgrade"))
    return current


def _locate(
    draft: Draft, source: DeclaredApplicationSource, entry: str, checkout: Checkout | None, access: SourceAccess
) -> tuple[Checkout | None, str]:
    """Return the repository and path of a values file. The repository is None for a file in a packaged chart.

    An entry such as `$values/prod.yaml` is in the repository of the Application's source that has `ref: values`.
    """
    first, _, rest = entry.partition("/")
    referenced = next((item for item in draft.application.sources if item.ref and f"${item.ref}" == first), None)
    if referenced is not None:
        return access.checkout(referenced), repository_path("", draft.substitute(rest, source))
    path = draft.substitute(entry, source)
    if "://" in path:
        fix = "commit the file to the repository and refer to it by its path"
        if path.startswith(("secrets://", "secrets+")):  # helm-secrets also has schemes such as `secrets+age-import`.
            fix = "leave this Application in Argo CD, because nyl would commit the decrypted values to Git"
        raise NotConvertible(f"It reads a values file from a {path.partition(':')[0]}:// URL.", fix)
    chart_directory = repository_path("", source.path) if checkout else ""
    return checkout, repository_path(chart_directory, path)


def _values_files(
    draft: Draft, source: DeclaredApplicationSource, entry: str, checkout: Checkout | None, access: SourceAccess
) -> Iterator[_ValuesFile]:
    """Yield the HelmChart's entry for one values file. Yield nothing if a file to copy is optional and missing."""
    repository, path = _locate(draft, source, entry, checkout, access)
    if any(character in path for character in "*?["):
        raise NotConvertible(f"The values file {entry} is a glob.", "list the files in `helm.valueFiles`")
    if repository is None:
        yield _ValuesFile(f"$chart/{path}", None)
    elif repository.url is None:
        yield _ValuesFile(f"/{path}", repository.read(path))
    elif (content := repository.read(path)) is not None:
        problem = f"{path} was copied from {repository.url}."
        draft.reviews.append(ReviewNote(problem, "update the copy when that file changes"))
        yield _ValuesFile(draft.add_file(posixpath.basename(path), content), content)
    elif not repository.exists(path) and source.helm and source.helm.ignore_missing_value_files:
        return
    else:
        raise NotConvertible(f"The values file {path} is not a regular file in {repository.url}.")


def _parameters(
    draft: Draft, source: DeclaredApplicationSource, checkout: Checkout | None, access: SourceAccess
) -> Iterator[tuple[str, Any]]:
    """Yield names and values in Helm's order: `--set`, `--set-string`, `--set-file`."""
    options = source.helm or HelmOptions()
    for parameter in sorted(options.parameters, key=lambda parameter: parameter.force_string):
        value = parameter_value(draft.substitute(parameter.value, source), is_string=parameter.force_string)
        items = value if isinstance(value, list) else [value]
        if any(isinstance(item, int) and abs(item) >= _EXPONENT_FROM for item in items):
            problem = f"The parameter {parameter.name} is a large integer, which the chart may print with an exponent."
            fix = "check it with `nyl render`, and quote the value if necessary"
            draft.reviews.append(ReviewNote(problem, fix, disables=True))
        yield parameter.name, value
    for file in options.file_parameters:
        repository, path = _locate(draft, source, file.path, checkout, access)
        content = repository.read(path) if repository else None
        if content is None or not _is_utf8(content):
            raise NotConvertible(f"The file parameter {file.name} is not a text file in a Git repository.")
        problem = f"{path} was copied into the value {file.name}."
        draft.reviews.append(ReviewNote(problem, "edit the Release's value from now on"))
        yield file.name, content.decode()


def _is_utf8(content: bytes) -> bool:
    return content.decode(errors="replace").encode() == content


def _set_parameter(
    draft: Draft, values: dict[str, Any], name: str, value: Any, files: list[_ValuesFile], *, is_chart_in_git: bool
) -> None:
    """Write a parameter into `values`, creating the mappings and lists that lead to it.

    `hosts[1]=b` changes one item of a list that may come from a values file. A list in `values` replaces the file's
    whole list, so the other items are copied from the file. That is impossible for a packaged chart's files, which
    nyl has not read.
    """
    keys = _keys(name)
    file_values: Any = {}
    changes_list_item = any(isinstance(key, int) for key in keys)
    if changes_list_item:
        has_unread_file = not is_chart_in_git and any(file.path.startswith("$chart/") for file in files)
        if has_unread_file:
            fix = "set the whole list in `helm.valuesObject`"
            raise NotConvertible(f"The parameter {name} may change a list in one of the chart's values files.", fix)
        for file in files:
            file_values = deep_merge(file_values, read_mapping(file.content or b"", file.path))
    # Follow the keys through `values`. `file_values` is what the files have under the same keys, and supplies the items
    # of a list that `values` does not have yet.
    parent: Any = values
    for key, next_key in pairwise(keys):
        file_values = file_values.get(key) if isinstance(file_values, dict) else None
        _pad_list(parent, key)
        child = parent[key] if isinstance(key, int) else parent.get(key)
        needed_type = list if isinstance(next_key, int) else dict
        if not isinstance(child, needed_type):
            parent[key] = needed_type()
            if needed_type is list and isinstance(file_values, list):
                parent[key] = copy.deepcopy(file_values)
                problem = (
                    f"The parameter {name} changes a list in a values file, so the Release has a copy of the list."
                )
                draft.reviews.append(ReviewNote(problem, "edit the list in the Release from now on"))
        parent = parent[key]
    _pad_list(parent, keys[-1])
    parent[keys[-1]] = value


def _pad_list(parent: Any, key: str | int) -> None:
    """If `key` is a list index, append nulls until the list has that index."""
    if isinstance(key, int):
        parent.extend([None] * (key + 1 - len(parent)))


def _keys(name: str) -> list[str | int]:
    """Split a parameter's name: `hosts[0].name` becomes `["hosts", 0, "name"]`. A backslash escapes a character."""
    keys: list[str | int] = []
    position = 0
    while position < len(name) or not keys:
        match = _SEGMENT.match(name, position)
        if match is None:
            raise NotConvertible(f"The Helm parameter {name!r} is not a plain path.", "move it to `helm.valuesObject`")
        escaped_key, indexes = match.groups()
        keys.append(re.sub(r"\\(.)", r"\1", escaped_key))
        keys += map(int, re.findall(r"\d+", indexes))
        position = match.end()
    return keys
