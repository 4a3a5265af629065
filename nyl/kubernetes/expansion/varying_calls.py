"""Find the calls of nondeterministic functions, such as `randAlphaNum`, in a Helm chart.

A chart with such a call needs *repeat renders*, whose outputs are compared. Values are searched too, because a chart
can render them as templates with Helm's `tpl` function. `template_rewriting.py` makes a render reveal the calls.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.kubernetes.expansion.chart_archives import ChartContent, unpacked
from nyl.kubernetes.model.yaml_reading import read_values, strings_in

HIGH_ENTROPY = (
    "now|ago|date|dateInZone|date_in_zone|htmlDate|htmlDateInZone|unixEpoch|"
    "randAlpha|randAlphaNum|randAscii|randNumeric|randBytes|uuidv4|"
    "genPrivateKey|genCA|genCAWithKey|genSelfSignedCert|genSelfSignedCertWithKey|genSignedCert|genSignedCertWithKey|"
    "htpasswd|bcrypt|encryptAES|getHostByName"
)
"""Nondeterministic template functions for which one repeat render is enough to show a difference."""
LOW_ENTROPY = "keys|values|shuffle|randInt"
"""Functions with few possible results, so that two renders can match by chance. `keys` and `values` vary in order."""
ACTION = re.compile(r"\{\{(?!-?\s*/\*).*?\}\}", re.DOTALL)
"""A Go template *action*, from `{{` to the first `}}`, unless it is a comment."""
_REPEATS_BY_FUNCTION = {
    re.compile(rf"(?<![\w.$\"])(?:{functions})\b"): count for functions, count in ((LOW_ENTROPY, 4), (HIGH_ENTROPY, 1))
}
"""The number of repeat renders for each list of functions. More renders make a match by chance less likely."""
_DOCUMENTATION = (".md", ".md.gotmpl")


def repeats_for_chart(content: ChartContent, values: Mapping[str, Any]) -> int:
    """Return the number of repeat renders needed: 0 unless a template or value uses a nondeterministic function."""
    return max((repeats_needed(text) for text in (*template_texts(content), *strings_in(values))), default=0)


def repeats_needed(text: str) -> int:
    """Return the number of repeat renders that one template needs."""
    if "{{" not in text:
        return 0
    actions = "\n".join(ACTION.findall(text))
    return next((count for calls, count in _REPEATS_BY_FUNCTION.items() if calls.search(actions)), 0)


def values_may_vary(values: Mapping[str, Any], files: Iterable[bytes]) -> bool:
    """Check whether a chart's values or values files contain a call of a nondeterministic function."""
    return any(file_may_vary("values.yaml", data) for data in files) or any(map(text_may_vary, strings_in(values)))


def text_may_vary(text: str) -> bool:
    """Check whether the text, rendered as a template, contains a call of a nondeterministic function."""
    return repeats_needed(text) > 0


def file_may_vary(path: str, data: bytes) -> bool:
    """Check whether a data file, which a chart may pass to `tpl`, has a nondeterministic call. Markdown is ignored."""
    if path.endswith(_DOCUMENTATION) or b"{{" not in data or not text_may_vary(data.decode(errors="replace")):
        return False
    if path.endswith("values.yaml"):
        with suppress(NylError):  # Parse the file, so that a call in a YAML comment does not count.
            return any(map(text_may_vary, strings_in(read_values(data, path))))
    return True


def template_texts(content: ChartContent) -> Iterator[str]:
    """Yield the templates and default values of a chart and its subcharts."""
    for path, data in content.files.items():
        subchart = unpack_subchart(path, data)
        if subchart is not None:
            yield from template_texts(subchart)
        elif is_under_templates(path) or path.endswith("values.yaml"):
            yield data.decode(errors="replace")


def is_under_templates(path: str) -> bool:
    """Return whether a file is a template of a chart or of one of its subcharts."""
    return path.startswith("templates/") or "/templates/" in path


def unpack_subchart(path: str, data: bytes) -> ChartContent | None:
    """Unpack an archived subchart. Return None for other files and invalid archives."""
    if not (path.endswith(".tgz") and (path.startswith("charts/") or "/charts/" in path)):
        return None
    try:
        return unpacked(data)
    except ValueError:
        return None
