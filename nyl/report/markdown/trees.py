"""Build the Markdown report of a command such as `nyl diff-tree`, which is about manifest files instead of units.

A *tree* is the directory of manifests that nyl renders for one DeploymentTarget. `tree_blocks` yields a headline:

    ## Tree of `staging`: 1 added, 2 changed

    40 files, 37 of them unchanged.

An alert about the files that were edited outside nyl follows, and then collapsed lists of the files and their diffs.
The facts come from `report.details`, a mapping with the fields of the command's JSON report.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from nyl.core.diagnostics import Severity
from nyl.core.text import counted
from nyl.engine.model.results import Report
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.details import COLLAPSED_OVERHEAD, SHORTENED, manifest_plans_text
from nyl.report.markdown.escape import code, fence
from nyl.report.markdown.listings import folded
from nyl.report.markdown.plan_sections import SectionedPlan
from nyl.report.markdown.variants import largest_fitting, shortened
from nyl.units.outcomes import SectionKind

_FILE_CHANGES = ("removed", "changed", "added")


def is_tree(report: Report) -> bool:
    """Return whether a report describes a tree of rendered Kubernetes manifests, and not units."""
    return "target" in report.details and "unchanged" in report.details


def tree_blocks(report: Report) -> Iterator[Block | None]:
    """Yield the headline, files edited outside nyl, changed files and diffs."""
    files = {kind: list(_paths(report, kind)) for kind in _FILE_CHANGES}
    yield Block.brief(Rank.HEADLINE, _tree_headline(report, files), Part.FILES)
    yield _edited_block(report.details.get("edited", ()))
    for kind in _FILE_CHANGES:
        yield _files_block(kind, files[kind])
    yield _diffs_block(report)


def _paths(report: Report, kind: str) -> Iterator[str]:
    # `diff-tree` reports differences, and the other tree commands report lists of paths.
    yield from report.details.get(kind, ())
    for difference in report.details.get("differences", ()):
        if difference["change"] == kind:
            yield difference["path"]


def _tree_headline(report: Report, files: Mapping[str, Sequence[str]]) -> str:
    details = report.details
    facts = [counted(details["files"], "file"), f"{details['unchanged']} of them unchanged"]
    if base := details.get("base"):
        facts.append(f"compared with {code(base)}")
    return f"## Tree of {code(details['target'])}: {_tree_outcome(report, files)}\n\n{', '.join(facts)}."


def _tree_outcome(report: Report, files: Mapping[str, Sequence[str]]) -> str:
    counts = []
    if errors := sum(diagnostic.severity is Severity.ERROR for diagnostic in report.all_diagnostics):
        counts.append(counted(errors, "error"))
    counts += [f"{len(files[kind])} {kind}" for kind in reversed(_FILE_CHANGES) if files[kind]]
    if counts:
        return ", ".join(counts)
    if report.details.get("indexChanged"):  # `_nyl/index.json`, nyl's record of the rendered files
        return "only the index changed"
    return "no changes"


def _edited_block(edited: Sequence[str]) -> Block | None:
    if not edited:
        return None
    opening = f"> [!CAUTION]\n> **{counted(len(edited), 'file')} edited outside nyl**\n>"
    first, *others = (f"\n> - {code(path)}" for path in edited)
    # If the alert is too long, as many items as fit are shown.
    # The opening belongs to the first item, so that it never appears without a path.
    items = (opening + first, *others)
    text = "".join(items)
    return Block.of_text(Rank.ALARMS, text, if_omitted=(0, Part.FILES), short_items=items, item_kind=Part.FILES)


def _files_block(kind: str, paths: Sequence[str]) -> Block | None:
    if not paths:
        return None

    title = f"{counted(len(paths), 'file')} {kind}"
    items = "\n".join(f"- {code(path)}" for path in paths)

    def render_shortened(max_chars: int) -> str:
        return folded(title + SHORTENED, fence(shortened("\n".join(paths), max_chars)))

    return Block(
        Rank.DETAILS,
        render=partial(folded, title, items),
        content_kind=Part.FILES,
        times=len(paths),
        at_least=len(items),  # a lower bound on the size, so that a list that cannot fit is not rendered
        excerpt=partial(largest_fitting, render_shortened),
        if_excerpted=Part.SHORTENED_FILES,
    )


def _diffs_block(report: Report) -> Block | None:
    if not report.redacted_diffs:
        return None
    parts = [(kind, f"{diff}\n", file) for kind, diff, file in report.redacted_diffs]
    if minor := sum(kind is SectionKind.MINOR for kind, _, _ in parts):
        summary = f"In {counted(minor, 'file')}, only the chart's version labels, comments or formatting change.\n\n"
        parts.append((SectionKind.SUMMARY, summary, None))
    plan = SectionedPlan.of(parts)

    def render(max_chars: int | None = None) -> str:
        title = "Diffs" if max_chars is None else f"Diffs{SHORTENED}"
        return folded(title, manifest_plans_text({report.details["target"]: plan}, _diff_command(report), max_chars))

    return Block(
        Rank.DETAILS,
        render,
        content_kind=Part.DIFFS,
        times=len(report.redacted_diffs),
        at_least=COLLAPSED_OVERHEAD + len(plan.text()),
        excerpt=partial(largest_fitting, render),
        # An excerpt keeps the lines that change container images. `key_content_size` reserves space for them.
        key_content_size=plan.images_length,
        if_excerpted=Part.SHORTENED_DIFFS,
    )


def _diff_command(report: Report) -> str:
    words = ["nyl", "diff-tree", "--target", report.details["target"]]
    if report.details["against"] == "source":
        words += ["--against", "source", "--source-ref", report.details["base"]]
    return shlex.join(words)
