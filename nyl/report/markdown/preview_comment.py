"""Render the heading and links that precede the ordinary result in the pull request comment about a preview."""

from collections.abc import Callable, Iterator, Mapping
from urllib.parse import quote

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.core.exits import Exit
from nyl.core.masking import MASK, mask_urls
from nyl.engine.model.results import AttestationStatus
from nyl.report.documents import Document
from nyl.report.markdown.budget import joined
from nyl.report.markdown.comment import PREVIEW_HEAD_LIMIT
from nyl.report.markdown.escape import clipped, code

_LONGEST_URL = 1_500
_LONGEST_LABEL = 300
_LINKS_LIMIT = PREVIEW_HEAD_LIMIT - 1_000
"""In bytes. The rest is for the heading and the sentences."""


def deployment_comment(
    name: str, report: Document, result: str, mask: Callable[[str], str], *, head: str, lacks_template: bool
) -> str:
    """Describe `nyl preview up` at `head`, above its Markdown `result`. `mask` hides secret values in links."""
    blocks = [f"### Preview {code(name)} {_outcome(report)}"]
    if lacks_template:
        blocks.append("This branch has no EnvironmentTemplate. If its base branch has one, update this branch.")
    preview = report.get("preview", {})
    if preview.get("commit"):
        blocks.append("\n".join(_links(preview["links"], mask)))
        blocks.append(_commit_and_expiry(preview, head))
    return joined([*blocks, result])


def removal_comment(name: str, report: Document, result: str, *, has_expired: bool) -> str:
    """Describe the result of `nyl preview down`, or one preview's part of `nyl preview prune`, above `result`."""
    if report["exit"] != 0:
        blocks = [f"### Preview {code(name)} could not be removed", _next_step(report, has_expired=has_expired)]
    elif not report["preview"]["removed"]:
        blocks = [f"### Preview {code(name)} does not exist"]
    elif has_expired:
        blocks = [f"### Preview {code(name)} expired and was removed", "A push to an open pull request recreates it."]
    else:
        blocks = [f"### Preview {code(name)} was removed"]
    return joined([*blocks, result])


def _commit_and_expiry(preview: Document, head: str) -> str:
    commit = code(preview["commit"][:12])
    expiry = code(Instant.parse(preview["expiresAt"]).iso_seconds())
    if preview["commit"] == head:
        return f"Commit {commit}. Expires at {expiry} unless you push or rerun the job."
    return (
        f"Commit {code(head[:12])} was not deployed. "
        f"The preview and its links are from the earlier commit {commit}, and expire at {expiry}."
    )


def _next_step(report: Document, *, has_expired: bool) -> str:
    errors = {each["code"] for each in report["diagnostics"] if each["severity"] == Severity.ERROR}
    if Code.TEARDOWN_INCOMPLETE.value in errors:
        return "The preview was kept, because it may still have resources. The scheduled job fails until you remove it."
    # A removal marks the preview as expired before its first teardown, so it has expired if a teardown has failed.
    if has_expired or report["exit"] in (Exit.FAILED, Exit.UNCERTAIN):
        return "The scheduled job retries the removal."
    return "The scheduled job retries the removal once the preview has expired."


def _outcome(report: Document) -> str:
    subjects = list(_environments_and_units(report))
    # A failed test need not change the exit code, but it must not be announced as "ready".
    if report["exit"] != Exit.ERROR and any(map(_has_failed_test, subjects)):
        return "failed a test"
    if report["exit"] == Exit.WAITING:
        return "is waiting"
    if report["exit"] != Exit.OK:
        return "could not be updated"
    if any("failedChecks" in subject for subject in subjects):
        return "failed a check"
    return "is ready"


def _environments_and_units(report: Document) -> Iterator[Document]:
    for section in report["environments"].values():
        yield section
        yield from section["units"].values()


def _has_failed_test(subject: Document) -> bool:
    attestations = subject.get("attestations", {}).values()
    return any(attestation["result"] == AttestationStatus.FAIL for attestation in attestations)


def _links(urls: Mapping[str, str], mask: Callable[[str], str]) -> Iterator[str]:
    size = 0
    for shown, (unit, url) in enumerate(urls.items()):
        item = f"- {code(unit)}: {_link(mask_urls(mask(url)))}"
        size += len(item.encode()) + 1
        if size > _LINKS_LIMIT:
            yield f"- and {len(urls) - shown} more"
            return
        yield item


def _link(url: str) -> str:
    """Link to a URL, unless a part of it is hidden. The label is code, and the target has no Markdown syntax."""
    target = quote(url, safe="%/:?#@!$&'*+,;=[]", errors="replace").replace("&", "&amp;")
    label = code(clipped(url, _LONGEST_LABEL))
    if MASK in url or not url.startswith("https://") or len(target) > _LONGEST_URL:
        return label
    return f"[{label}]({target})"
