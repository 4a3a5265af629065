"""Find the APIs that a chart asks for and that its Cluster does not declare.

Helm does not report these checks, so nyl rewrites them to fail with the API's name if the answer is false. Each failure
reveals one API, which the next render exempts. A render that succeeds has the original chart's output.
"""

import json
import re
from collections.abc import Collection, Sequence

from nyl.kubernetes.expansion.chart_archives import ChartContent, packed_subchart
from nyl.kubernetes.expansion.template_rewriting import ACTION_CODE, REWRITABLE_PATH
from nyl.kubernetes.expansion.varying_calls import unpack_subchart

_MARKER = "nyl-undeclared-api"
_REPORTED = re.compile(rf"{_MARKER}\[([\w./-]+)\]")
_STRING = r"""(?:"(?>(?:[^"\\]|\\.)*)"|`[^`]*+`)"""
_API = rf"""(?:{_STRING}|[.$][\w.]*+|\(\s*printf?\s(?>(?:{_STRING}|[^()"`])*)\))"""
"""An argument without side effects, which can be evaluated more than once."""
_APIS = r"(?=[.$])[\w.$]*\.APIVersions"
_CHECK = re.compile(
    rf"{_STRING}|'(?:[^'\\]|\\.)*'|(?P<start>(?:\{{\{{-?|[(=]|\b(?:if|with)\s)\s*)"
    rf"(?P<check>{_APIS}\.Has\s+(?P<api>{_API})|has\s+(?P<listed>{_API})\s+{_APIS})(?=\s*(?:[|)]|-?\Z))"
)
_RECORDED = "v1/Pod"
"""Every cluster serves this API, and only a list that was recorded from one includes it."""


def is_recorded(api_versions: Collection[str]) -> bool:
    """Return whether the list is complete, so that the cluster lacks every other API."""
    return _RECORDED in api_versions


def probe_chart(content: ChartContent, exempt: Sequence[str]) -> ChartContent:
    """Make a chart and its subcharts fail on an undeclared API that is not `exempt`. Return `content` if unchanged."""
    files = dict(content.files)
    for path, data in content.files.items():
        if not REWRITABLE_PATH.fullmatch(path):
            continue
        if (subchart := unpack_subchart(path, data)) is not None:
            probed = probe_chart(subchart, exempt)
            files[path] = data if probed is subchart else packed_subchart(probed)
        elif b"APIVersions" in data and not path.endswith("NOTES.txt"):
            text = data.decode(errors="surrogateescape")
            text = ACTION_CODE.sub(lambda match: probe_action(match[0], exempt) if match["code"] else match[0], text)
            files[path] = text.encode(errors="surrogateescape")
    return content if files == content.files else ChartContent(files)


def probe_action(action: str, exempt: Sequence[str]) -> str:
    """Rewrite the API checks in a template action, which is given without its closing braces."""
    known = " ".join(("list", *map(json.dumps, exempt)))

    def probe(match: re.Match[str]) -> str:
        if not match["check"]:
            return match[0]
        api = match["api"] or match["listed"]
        report = f'and (not (has {api} ({known}))) (fail (print "{_MARKER}[" {api} "]"))'
        return f"{match['start']}or ({match['check']}) ({report})"

    return _CHECK.sub(probe, action)


def reported_api(message: str) -> str | None:
    """Return the API that a rewritten check reported in Helm's error message."""
    match = _REPORTED.search(message)
    return match[1] if match else None


def declare_fix(cluster: str | None, field: str) -> str:
    """Explain how to declare a capability. `cluster` is None if there is no target."""
    if cluster is None:
        return f"pass --target, and set `spec.kubernetes.{field}` in its Cluster with `nyl update cluster NAME`"
    return f"run `nyl update cluster {cluster}`, or set `spec.kubernetes.{field}` in that Cluster"
