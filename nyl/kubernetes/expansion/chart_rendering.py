"""Run `helm template`, cache its output and reject charts that render differently each time.

A caller gets a chart's output from `ChartRenderer.rendered`. If that also returns *variants*, outputs that differ from
the first, the caller parses and patches them all, and `stable_objects` checks whether a difference remains.

Most charts call a nondeterministic function, such as `randAlphaNum`, only in a branch that the values disable. To find
out with few runs of Helm, nyl rewrites temporary copies of the templates:

1. *Guard*: `{{ randAlphaNum 16 }}` becomes `{{ fail 16 }}`. If the guarded chart renders, no replaced call ran. Its
   output then equals the original chart's, and one render is enough.
2. *Backdate*: otherwise, nyl renders the original chart and compares it with repeat renders. In those, `now` becomes a
   past date, because two renders within a second would have the same timestamp. Every second repeat also
   reverses the result of `keys` and `values`, to reveal a dependence on the order of a map.

A last rewrite serves a warning. To *probe* a chart, nyl makes `.Capabilities.APIVersions.Has` fail with the API's name
whenever it would return false. That reveals the APIs that the chart checks for, but that the Cluster does not declare.

Only `ChartRenderer` runs Helm. The sections after it compare renders, find nondeterministic calls and rewrite
templates.
"""

import hashlib
import json
import re
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.cache import Cache, CacheTable
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.structs import replace
from nyl.kubernetes.expansion.capabilities import declare_fix, is_recorded, probe_action, reported_api
from nyl.kubernetes.expansion.helm import Helm
from nyl.kubernetes.expansion.local_charts import ChartContent, packed_subchart, unpacked
from nyl.kubernetes.expansion.ordering import in_stable_order
from nyl.kubernetes.model.manifests import KEEP_LIVE_SECRET, Manifest
from nyl.kubernetes.model.yaml_reading import read_values, strings_in

_DOCUMENT_START = re.compile(r"^---\n(?=# Source: )", re.MULTILINE)
_SOURCE_COMMENT = re.compile(r"# Source: (.*)")
_MAX_PROBES = 10
"""Limits the renders that look for undeclared APIs."""
_SKIP_SCHEMA = "--skip-schema-validation"
_SHORT_VERSION = re.compile(r"v?\d+\.\d+")
_MISREAD_BY_HELM = re.compile("[\\x7f-\\x9f\\u2028\\u2029\\ufeff\\ufffe\\uffff]")


class ValueFile(Struct, frozen=True):
    """A values file, with its name for error messages."""

    name: str
    data: bytes


class ChartCall(Struct, frozen=True):
    """The inputs of one `helm template` call."""

    content: ChartContent
    reference: str
    """The chart's name in error messages."""
    release: str
    namespace: str
    values: Mapping[str, Any]
    kube_version: str | None
    api_versions: tuple[str, ...]
    title: str
    """The document that uses the chart, such as `HelmChart web`, for error messages."""
    location: Location
    value_files: tuple[ValueFile, ...] = ()
    """Passed to Helm unchanged, before `values`."""
    options: tuple[str, ...] = ("--include-crds",)
    cluster: str | None = None
    """The name of the Cluster that declares `kube_version` and `api_versions`, if any."""


class _Output(Struct, frozen=True):
    """A cache entry: Helm's output, and the facts that `_warnings` reports about it."""

    compressed: bytes
    undeclared_apis: list[str]
    skips_schema: bool = False


class _RemoteSchema(Exception):
    """A values schema refers to a URL, which is the only reason for `helm template` to use the network."""


class ChartRenderer:
    """Renders charts in the private directory `scratch`. Thread-safe."""

    def __init__(self, helm: Helm, cache: Cache, scratch: Path) -> None:
        self._helm = helm
        self._outputs = CacheTable[_Output](cache, "helm-output", 2, _Output)
        self._scratch = scratch
        self._lock = threading.Lock()
        self._written: dict[str, Path] = {}

    def rendered(
        self, call: ChartCall, variants: list[bytes] | None = None, warnings: list[Diagnostic] | None = None
    ) -> bytes:
        """Return the output of `helm template`. Raises NYL-HELM-UNAVAILABLE and NYL-CHART-FAILED.

        Repeat renders that differ from the output are appended to `variants`. If `variants` is None, a difference
        raises NYL-CHART-UNSTABLE instead. Warnings are appended to `warnings`.
        """
        key = self._cache_key(call)
        output = self._outputs.get(key)
        if output is None:
            try:
                output = self._render(call, variants)
            except _RemoteSchema:
                # A schema only validates the values, so the output is the same without it.
                output = self._render(replace(call, options=(*call.options, _SKIP_SCHEMA)), variants)
            is_stable = not variants  # The cache holds only one output, so a cache hit would hide the variants.
            if is_stable:
                self._outputs.put(key, output)
        if warnings is not None:
            warnings.extend(_warnings(call, output))
        return zlib.decompress(output.compressed)

    def _render(self, call: ChartCall, variants: list[bytes] | None) -> _Output:
        """Try one guarded render, and fall back to repeat renders. Only the latter add to `variants`."""
        undeclared: list[str] = []  # Both methods pass this list to `_render_probing`, which fills it.
        output = self._render_guarded(call, undeclared)
        if output is None:
            output = self._render_repeatedly(call, variants, undeclared)
        return _Output(zlib.compress(output, 1), undeclared, skips_schema=_SKIP_SCHEMA in call.options)

    def _render_guarded(self, call: ChartCall, undeclared: list[str]) -> bytes | None:
        """Render the guarded chart. Return None if the chart may be nondeterministic, and needs repeat renders."""
        # A chart can render values as templates with `tpl`, and the guard does not cover those.
        if any(_data_may_vary("values.yaml", file.data) for file in call.value_files):
            return None
        if any(map(_may_vary, strings_in(call.values))):
            return None
        guarded = _guard_chart(call.content)
        if guarded is None:
            return None
        try:
            return self._render_probing(replace(call, content=guarded), undeclared)
        except NylError as error:
            # `_guard_chart` returns the chart itself if it has no call to replace.
            has_replaced_calls = guarded is not call.content
            if has_replaced_calls and error.diagnostic.code is Code.CHART_FAILED:
                return None  # A guard may have failed. If not, rendering the original chart reports the error.
            raise

    def _render_repeatedly(self, call: ChartCall, variants: list[bytes] | None, undeclared: list[str]) -> bytes:
        """Return the original chart's output, after comparing it with backdated renders."""
        output = self._render_probing(call, undeclared)
        files = tuple(map(_backdate_file, call.value_files))
        backdated = replace(
            call, content=backdate_chart(call.content), values=backdate_values(call.values), value_files=files
        )
        repeats_for_files = (_repeats_needed(file.data.decode(errors="replace")) for file in files)
        repeats = max(renderings_to_compare(call.content, call.values), *repeats_for_files, 1)
        for repeat in range(repeats):
            repeated_call = backdated
            if repeat % 2:  # Go usually lists a small map in the same order, so force a different one.
                repeated_call = replace(backdated, content=_reverse_maps(backdated.content))
            repeated = self._run_helm(repeated_call)
            if repeated != output and (changed := differing_templates(output, repeated)):
                if variants is None:
                    raise _unstable_error(call, changed)
                variants.append(repeated)
        return output

    def _render_probing(self, call: ChartCall, undeclared: list[str]) -> bytes:
        """Render the chart, and append the APIs that it checks for but the Cluster does not declare to `undeclared`.

        Each failed probe reveals one API, which the next probe exempts. A probe that succeeds has the normal output.
        """
        # A list that was recorded from a live cluster is complete, so every other API really is absent.
        while not is_recorded(call.api_versions) and len(undeclared) < _MAX_PROBES:
            probed = _probe_chart(call.content, exempt=undeclared)
            if probed is call.content:  # Nothing was rewritten, so the chart has no API checks.
                break
            try:
                return self._run_helm(replace(call, content=probed))
            except NylError as error:
                api = reported_api(error.diagnostic.message)
                if api is None or api in undeclared:  # The error reveals no new API, so render without probes.
                    break
                undeclared.append(api)
        return self._run_helm(call, undeclared)

    def _run_helm(self, call: ChartCall, undeclared: Sequence[str] = ()) -> bytes:
        """Run `helm template` once. If it fails, the error's fix names the `undeclared` APIs as a possible cause."""
        folder = self._write_chart(call.content, call)
        files = (*call.value_files, ValueFile("spec.values", values_text(call.values).encode()))
        paths = [self._write_values(file.data) for file in files]
        result = self._helm.offline(_arguments(call, folder, paths))
        if not result.failure:
            return result.stdout
        if result.needs_network and _SKIP_SCHEMA not in call.options:
            raise _RemoteSchema
        # Replace the temporary paths in Helm's message with the names that the user knows.
        reason = result.failure.replace(str(folder), call.reference)
        for path, file in zip(paths, files, strict=True):
            reason = reason.replace(str(path), file.name)
        raise _render_error(call, reason, undeclared)

    def _write_chart(self, content: ChartContent, call: ChartCall) -> Path:
        with self._lock:
            if content.digest not in self._written:
                folder = self._scratch / "charts" / content.digest
                try:
                    content.write(folder)
                except (OSError, ValueError) as error:
                    message = (
                        f"{call.location}: cannot write the chart {call.reference} to a temporary directory: {error}."
                    )
                    fix = "free up space in TMPDIR, or correct the chart's file names"
                    raise NylError(Code.CHART_FAILED, message, fix, location=call.location) from None
                self._written[content.digest] = folder
            return self._written[content.digest]

    def _write_values(self, data: bytes) -> Path:
        path = self._scratch / f"values-{hashlib.sha256(data).hexdigest()}"
        with self._lock:
            if not path.exists():
                path.write_bytes(data)
        return path

    def _cache_key(self, call: ChartCall) -> str:
        facts = [
            self._helm.identity,
            call.content.digest,
            call.release,
            call.namespace,
            call.kube_version,
            sorted(call.api_versions),
            values_text(call.values),
            [hashlib.sha256(file.data).hexdigest() for file in call.value_files],
            call.options,
        ]
        return hashlib.sha256(json.dumps(facts).encode()).hexdigest()


def values_text(values: Mapping[str, Any]) -> str:
    """Encode values as JSON, escaping characters that Helm's YAML parser would misread, such as line breaks."""
    text = json.dumps(values, ensure_ascii=False, sort_keys=True)
    return _MISREAD_BY_HELM.sub(lambda match: f"\\u{ord(match.group()):04x}", text)


def _arguments(call: ChartCall, folder: Path, values: Iterable[Path]) -> list[str]:
    arguments = ["template", call.release, str(folder), "--namespace", call.namespace, *call.options]
    for path in values:
        arguments += ["--values", str(path)]
    if call.kube_version is not None:
        # Helm 3 and 4 expose 1.31 to charts differently, but agree on 1.31.0.
        is_short = _SHORT_VERSION.fullmatch(call.kube_version)
        arguments += ["--kube-version", f"{call.kube_version}.0" if is_short else call.kube_version]
    for version in call.api_versions:
        arguments += ["--api-versions", version]
    return arguments


def _render_error(call: ChartCall, reason: str, undeclared: Sequence[str]) -> NylError:
    fix = "correct the values or the chart; run `helm template` with the same values to reproduce the error"
    if undeclared:
        fix = f"if the cluster has {', '.join(undeclared)}, {declare_fix(call.cluster, 'apiVersions')}; otherwise {fix}"
    message = f"{call.location}: {call.title}: helm cannot render the chart {call.reference}: {reason}"
    return NylError(Code.CHART_FAILED, message, fix, location=call.location)


def _warnings(call: ChartCall, output: _Output) -> Iterator[Diagnostic]:
    def warning(problem: str, fix: str) -> Diagnostic:
        message = f"{call.location}: {call.title}: the chart {call.reference} {problem}."
        return Diagnostic(Code.MANIFEST_WARNING, message, fix, Severity.WARNING, location=call.location)

    if output.skips_schema:
        problem = "is rendered without validating its values, because a values.schema.json in it refers to a URL"
        yield warning(problem, "to validate them, run `helm template` with the same values")
    if output.undeclared_apis:
        problem = f"is rendered as if the cluster had no {', '.join(output.undeclared_apis)}"
        yield warning(problem, declare_fix(call.cluster, "apiVersions"))
    if call.cluster and not call.kube_version and any(".KubeVersion" in text for text in _template_texts(call.content)):
        problem = "reads the Kubernetes version, and gets Helm's default instead of the cluster's"
        yield warning(problem, declare_fix(call.cluster, "kubeVersion"))


# Comparing renders


def stable_objects(
    call: ChartCall, renders: Sequence[Sequence[Manifest]], warnings: list[Diagnostic]
) -> Sequence[Manifest]:
    """Compare the renders of one chart, and return the objects on which they agree.

    If only Helm test hooks vary, omit all test hooks with a warning. Raises NYL-CHART-UNSTABLE if other objects vary.
    """
    if len(renders) == 1:
        return renders[0]
    varying = _varying_objects(renders)
    templates = {manifest.helm_source or manifest.value["kind"] for manifest in varying if not _is_test_hook(manifest)}
    if templates:
        raise _unstable_error(call, sorted(templates))
    if not varying:
        return in_stable_order(renders)
    problem = f"{call.title}: the chart's test hooks are omitted, because they render differently each time"
    warnings.append(varying[0].warning(problem, "to silence this warning, delete them with `spec.patches`"))
    return in_stable_order([[manifest for manifest in render if not _is_test_hook(manifest)] for render in renders])


def _varying_objects(renders: Sequence[Sequence[Manifest]]) -> list[Manifest]:
    """Return the objects that do not appear identically in every render."""
    renders_by_json = [{json.dumps(manifest.value): manifest for manifest in render} for render in renders]
    varying = []
    for render in renders_by_json:
        for text, manifest in render.items():
            if any(text not in other for other in renders_by_json):
                varying.append(manifest)
    return varying


def _is_test_hook(manifest: Manifest) -> bool:
    events = {event.strip().lower() for event in manifest.annotation("helm.sh/hook").split(",")}
    return events <= {"test", "test-success", "test-failure"} and not manifest.annotation("argocd.argoproj.io/hook")


def differing_templates(first: bytes, second: bytes) -> list[str]:
    """Return the names of the templates whose output differs. Output without a source comment is named `?`."""
    one = _by_template(first)
    other = _by_template(second)
    return sorted(name for name in one.keys() | other.keys() if one.get(name) != other.get(name))


def _by_template(output: bytes) -> dict[str, list[str]]:
    documents: dict[str, list[str]] = {}
    for part in _DOCUMENT_START.split(output.decode(errors="replace")):
        source = _SOURCE_COMMENT.match(part)
        documents.setdefault(source.group(1) if source else "?", []).append(part)
    return documents


def _unstable_error(call: ChartCall, templates: Iterable[str]) -> NylError:
    return NylError(
        Code.CHART_UNSTABLE,
        f"{call.location}: {call.title}: the chart {call.reference} renders differently each time in "
        f"{', '.join(templates)}, because it uses random values, generated certificates or the current time.",
        "leave out a generated Secret entirely, with a value such as `existingSecret` or with `$patch: delete` in "
        "`spec.patches`; in other objects, patch the varying field, such as a checksum annotation, to a fixed value; "
        f"{KEEP_LIVE_SECRET}",
        location=call.location,
    )


# Finding nondeterministic calls

_HIGH_ENTROPY = (
    "now|ago|date|dateInZone|date_in_zone|htmlDate|htmlDateInZone|unixEpoch|"
    "randAlpha|randAlphaNum|randAscii|randNumeric|randBytes|uuidv4|"
    "genPrivateKey|genCA|genCAWithKey|genSelfSignedCert|genSelfSignedCertWithKey|genSignedCert|genSignedCertWithKey|"
    "htpasswd|bcrypt|encryptAES|getHostByName"
)
"""Nondeterministic template functions for which one repeat render is enough to show a difference."""
_LOW_ENTROPY = "keys|values|shuffle|randInt"
"""Functions with few possible results, so that two renders can match by chance. `keys` and `values` vary in order."""
_ACTION = re.compile(r"\{\{(?!-?\s*/\*).*?\}\}", re.DOTALL)
"""A Go template *action*, the text from `{{` to the first `}}`, unless it is a comment."""
_REPEATS_BY_FUNCTION = {
    re.compile(rf"(?<![\w.$\"])(?:{functions})\b"): count
    for functions, count in ((_LOW_ENTROPY, 4), (_HIGH_ENTROPY, 1))
}
"""The number of repeat renders for a template that calls one of the functions. The first match applies."""
_TEMPLATE_OR_SUBCHART = re.compile(r"(?:charts/[^/]+/)*(?:templates/.*|charts/[^/]+\.tgz)")
"""The paths that may be rewritten. A chart can read its other files through `.Files`, so they must stay unchanged."""
_DOCUMENTATION = (".md", ".md.gotmpl")


def renderings_to_compare(content: ChartContent, values: Mapping[str, Any]) -> int:
    """Return the number of repeat renders needed: 0 unless a template or value uses a nondeterministic function."""
    return max((_repeats_needed(text) for text in (*_template_texts(content), *strings_in(values))), default=0)


def _repeats_needed(text: str) -> int:
    if "{{" not in text:
        return 0
    actions = "\n".join(_ACTION.findall(text))
    return next((count for calls, count in _REPEATS_BY_FUNCTION.items() if calls.search(actions)), 0)


def _may_vary(text: str) -> bool:
    """Check whether the text, rendered as a template, contains a call of a nondeterministic function."""
    return _repeats_needed(text) > 0


def _data_may_vary(path: str, data: bytes) -> bool:
    """Check whether a data file, which a chart may pass to `tpl`, has a nondeterministic call. Markdown is ignored."""
    if path.endswith(_DOCUMENTATION) or b"{{" not in data or not _may_vary(data.decode(errors="replace")):
        return False
    if path.endswith("values.yaml"):
        with suppress(NylError):  # Parse the file, so that a call in a YAML comment does not count.
            return any(map(_may_vary, strings_in(read_values(data, path))))
    return True


def _template_texts(content: ChartContent) -> Iterator[str]:
    for path, data in content.files.items():
        subchart = _unpack_subchart(path, data)
        if subchart is not None:
            yield from _template_texts(subchart)
        elif _is_template(path) or path.endswith("values.yaml"):
            yield data.decode(errors="replace")


def _is_template(path: str) -> bool:
    return path.startswith("templates/") or "/templates/" in path


def _unpack_subchart(path: str, data: bytes) -> ChartContent | None:
    """Unpack an archived subchart. Return None for other files and invalid archives."""
    if not (path.endswith(".tgz") and (path.startswith("charts/") or "/charts/" in path)):
        return None
    try:
        return unpacked(data)
    except ValueError:
        return None


# Guarding, reversing and probing
#
# These patterns build up to `_TOKEN`, which sorts the text of an action into four cases:
#
#   Text                           Groups of the match   What `guard_template` does
#   "now"                          literal               keeps the string
#   range keys .Values.env         listing, map          makes the call fail if the map has two or more entries
#   keys .Values.env | sortAlpha   none                  keeps the call, because its order cannot affect the output
#   randAlphaNum 16                call                  replaces the function with `fail`

_GO_STRING = r""""(?:[^"\\]++|\\.)*"|`[^`]*+`|'(?:[^'\\]|\\.)*'"""
"""A literal in double quotes, backquotes or single quotes."""
_ACTION_CODE = re.compile(rf"""\{{\{{(?:(?:-\s)?/\*.*?\*/|(?P<code>(?:[^"`'}}]++|{_GO_STRING})*))""", re.DOTALL)
"""Like `_ACTION`, but skips a `}}` in a string, and omits the closing braces. A comment matches without `code`."""
_ARGUMENTS = rf"""(?>(?:[^|()"`']|{_GO_STRING}|\((?:[^()"`']|{_GO_STRING})*\))*)"""
"""A call's arguments, up to the next `|` or unmatched `)`. They may contain strings and one level of parentheses."""
_PIPE_IGNORING_ORDER = r"\|\s*(?:uniq\s*\|\s*)?(?:sortAlpha|len|has|empty)\b"
"""The next step of a pipeline, if it gives the same result for any order, such as `| uniq | sortAlpha`."""
_ORDER_IGNORED = (
    rf"(?:keys|values)(?={_ARGUMENTS}{_PIPE_IGNORING_ORDER})"
    rf"""|(?:sortAlpha|len|empty|has\s+(?:[\w.$]+|"[\w./-]*"))\s+\(\s*(?:keys|values)(?={_ARGUMENTS}\))"""
)
"""Calls whose order cannot affect the output, such as `keys .Values.env | sortAlpha` and `len (keys .Values.env)`."""
_MAP_LISTING = (
    r"(?P<listing>(?:\{\{-?|[(=]|\b(?:range|if|with)\s)\s*(?:keys|values))\s+(?P<map>[.$][\w.]*)(?=\s*(?:[|)]|-?\Z))"
)
"""A call such as `range keys .Values.env`, which is deterministic if the map has at most one entry."""
_TOKEN = re.compile(
    rf"(?P<literal>{_GO_STRING})|{_MAP_LISTING}(?!\s*{_PIPE_IGNORING_ORDER})"
    rf"|(?<![\w.$])(?:{_ORDER_IGNORED}|(?P<call>{_HIGH_ENTROPY}|{_LOW_ENTROPY}))\b",
    re.DOTALL,
)
_FUNCTION_NAMES = frozenset(f"{_HIGH_ENTROPY}|{_LOW_ENTROPY}".encode().split(b"|"))
_WORDS_ONLY = re.sub(rb"\W", b" ", bytes(range(256)))
"""A `bytes.translate` table that turns punctuation into spaces. It finds words much faster than a regex."""


def _guard_chart(content: ChartContent) -> ChartContent | None:
    """Guard the templates of a chart and its subcharts. Return the same object if they need no guard.

    Return None if a data file or string literal contains a nondeterministic call. The chart may pass that text to
    `tpl`, but may also print it unchanged, so it cannot be rewritten.
    """
    files = dict(content.files)
    for path, data in content.files.items():
        if not _TEMPLATE_OR_SUBCHART.fullmatch(path):
            if _data_may_vary(path, data):
                return None
        elif (subchart := _unpack_subchart(path, data)) is not None:
            guarded = _guard_chart(subchart)
            if guarded is None:
                return None
            files[path] = data if guarded is subchart else packed_subchart(guarded)
        elif _is_template(path):
            text, literals = guard_template(data.decode(errors="surrogateescape"))
            if any(map(_may_vary, literals)):
                return None
            files[path] = text.encode(errors="surrogateescape")
    return content if files == content.files else ChartContent(files)


def guard_template(text: str) -> tuple[str, list[str]]:
    """Replace nondeterministic calls with `fail`. Also return string literals that may pass such calls to `tpl`."""
    literals: list[str] = []

    def guard_token(token: re.Match[str]) -> str:
        if token["literal"]:
            literals.append(token["literal"])
        if token["map"]:
            # The new argument evaluates to the map if it has fewer than two entries, and fails otherwise.
            return token.expand(r"\g<listing> (and (or (lt (len \g<map>) 2) (fail)) \g<map>)")
        return "fail" if token["call"] else token[0]

    return _replace_tokens(text, guard_token), literals


def _replace_tokens(text: str, replacement: Callable[[re.Match[str]], str]) -> str:
    """Replace each `_TOKEN` in a template's actions. `_mentions_function` quickly skips text without such calls."""

    def in_action(action: re.Match[str]) -> str:
        if action["code"] and _mentions_function(action[0]):
            return _TOKEN.sub(replacement, action[0])
        return action[0]

    return _ACTION_CODE.sub(in_action, text) if _mentions_function(text) else text


def _mentions_function(text: str) -> bool:
    return not _FUNCTION_NAMES.isdisjoint(text.encode(errors="replace").translate(_WORDS_ONLY).split())


def _reverse_maps(content: ChartContent) -> ChartContent:
    templates = {
        path: reverse_map_order(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")
        for path, data in content.files.items()
        if _is_template(path) and _TEMPLATE_OR_SUBCHART.fullmatch(path)
    }
    return ChartContent({**content.files, **templates})


def reverse_map_order(text: str) -> str:
    """Rewrite calls such as `keys .Values.env` to `keys .Values.env | reverse`."""
    return _replace_tokens(text, lambda token: f"{token[0]} | reverse" if token["map"] else token[0])


def _probe_chart(content: ChartContent, exempt: Sequence[str]) -> ChartContent:
    """Rewrite the API checks of a chart and its subcharts. Return the same object if there are none."""
    files = dict(content.files)
    for path, data in content.files.items():
        if not _TEMPLATE_OR_SUBCHART.fullmatch(path):
            continue
        if (subchart := _unpack_subchart(path, data)) is not None:
            probed = _probe_chart(subchart, exempt)
            files[path] = data if probed is subchart else packed_subchart(probed)
        elif b"APIVersions" in data and not path.endswith("NOTES.txt"):
            text = data.decode(errors="surrogateescape")
            text = _ACTION_CODE.sub(lambda match: probe_action(match[0], exempt) if match["code"] else match[0], text)
            files[path] = text.encode(errors="surrogateescape")
    return content if files == content.files else ChartContent(files)


# Backdating

_NOW = re.compile(r"\"(?:\\.|[^\"\\])*\"|`[^`]*`|(?<![\w.$])now\b(?!\s*:=)")
"""Matches a call of `now`. It also matches whole strings, so that the word is not found inside one."""
_PAST_DATE = '(toDate "2006-01-02 15:04:05" "2001-02-03 04:05:06")'


def backdate_chart(content: ChartContent) -> ChartContent:
    """Replace `now` with a past date in the templates of a chart and its archived subcharts."""
    files: dict[str, bytes] = {}
    for path, data in content.files.items():
        subchart = _unpack_subchart(path, data)
        if subchart is not None:
            folder = path.removesuffix(".tgz")
            files.update({f"{folder}/{name}": body for name, body in backdate_chart(subchart).files.items()})
        elif _is_template(path):
            files[path] = _replace_now(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")
        else:
            files[path] = data
    return ChartContent(files)


def backdate_values(value: Any) -> Any:
    """Replace `now` with a past date in string values, which a chart may render as templates."""
    if isinstance(value, str):
        return _replace_now(value)
    if isinstance(value, Mapping):
        return {key: backdate_values(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [backdate_values(item) for item in value]
    return value


def _backdate_file(file: ValueFile) -> ValueFile:
    # Write the date with backquotes, because a double quote could end the YAML string that contains the action.
    text = _replace_now(file.data.decode(errors="surrogateescape"), _PAST_DATE.replace('"', "`"))
    return replace(file, data=text.encode(errors="surrogateescape"))


def _replace_now(text: str, date: str = _PAST_DATE) -> str:
    def in_action(action: re.Match[str]) -> str:
        return _NOW.sub(lambda match: date if match.group() == "now" else match.group(), action.group())

    return _ACTION.sub(in_action, text) if "now" in text else text
