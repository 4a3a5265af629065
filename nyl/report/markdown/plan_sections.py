"""Show the manifest diffs of `nyl plan` and `nyl diff-tree` in limited space.

Such a plan has a summary, and a diff for each Kubernetes object. `SectionedPlan.split` sorts these parts, and
`SectionedPlan.text` joins them within a limit. The space goes to the parts in this order:

1. The summary, and the lines that change container images.
2. The names of the changed files.
3. The diffs of *workloads*, which are objects that run Pods, and then those of other objects.
4. The diffs of *definitions*, which are CustomResourceDefinitions and usually long and generated.

Diffs are shortened one by one, so that a large one displaces no others. A workload's diff can shrink to this:

    --- a/web/deployment.apps/web.yaml
    +++ b/web/deployment.apps/web.yaml
    … 12 lines omitted …
    -        image: acme/web:v1
    +        image: acme/web:v2

*Minor* diffs, which change only version labels, comments or formatting, are never shown.

All sizes are in characters. `room` is the space that is left for several parts, and a *length* is that of one part.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.report.markdown.variants import shortened
from nyl.units.outcomes import ChangedFile, PlanSection, ResourceAction, SectionKind

_USUAL_DIFF = 4_000
"""Each object's diff gets this much before the diffs of definitions get any."""
_SHORTEST_DIFF = 1_500
"""A shorter excerpt would show little more than the object's name and labels."""
_LONG_WORKLOAD = 12_000
"""Beyond this, a workload's diff gets no more than the other diffs."""
_LONG_LINE = re.compile(r"^(.{200}).{200,}", re.MULTILINE)
"""A line of 400 characters or more, such as a dashboard's JSON. A shortened plan shows only the first 200."""
_HEADER = re.compile(r"--- (?:a/(?P<old>.*)|/dev/null)\n\+\+\+ (?:b/(?P<new>.*)|/dev/null)\n")
_SIGNS = {ResourceAction.CREATE: "+", ResourceAction.DELETE: "-"}
_WORKLOAD_FOLDER = re.compile(r"(?:^|/)(?:\w+\.apps|\w+\.batch|pod|rollout\.argoproj\.io)/")
_IMAGE_FIELD = re.compile(r"^[-+][- ]*(?:image|imageName|\w+Image): ", re.MULTILINE)
_IMAGE_REFERENCE = re.compile(r"[-+].*\w/[\w.-]+[:@]\w")
"""An image in any other changed line, such as `+ - --reloader=org/reloader:v2` in a Kubernetes operator's arguments."""


class SectionedPlan(Struct, frozen=True):
    """The parts of a plan that Markdown shows. Each one ends with a newline."""

    summary: str
    workloads: tuple[str, ...]
    objects: tuple[str, ...]
    """The diffs of the objects that are neither workloads nor definitions."""
    definitions: tuple[str, ...]
    has_minor_diffs: bool
    """Whether the plan has minor diffs. The summary gives their number."""
    other_files: str = ""
    """Lists the files that the summary only counts."""

    @classmethod
    def of(cls, parts: Sequence[tuple[SectionKind, str, ChangedFile | None]]) -> SectionedPlan:
        """Sort the texts of a plan's sections by importance."""
        texts: dict[SectionKind, list[str]] = {kind: [] for kind in SectionKind}
        workloads = []
        for kind, text, file in parts:
            if kind is SectionKind.OBJECT and _is_workload(text, file):
                workloads.append(text)
            else:
                texts[kind].append(text)
        # Workloads whose image changes come first.
        workloads.sort(key=lambda diff: not _IMAGE_FIELD.search(diff))
        return cls(
            summary="".join(texts[SectionKind.SUMMARY]),
            workloads=tuple(workloads),
            objects=tuple(texts[SectionKind.OBJECT]),
            definitions=tuple(texts[SectionKind.DEFINITION]),
            has_minor_diffs=bool(texts[SectionKind.MINOR]),
        )

    @classmethod
    def split(cls, text: str, sections: Sequence[PlanSection]) -> SectionedPlan | None:
        """Split a plan's text. Return None if it has no sections, or they do not match it."""
        # A section is a number of lines. Masking a multi-line secret removes lines, which would shift the boundaries.
        if not sections or text.count("\n") != sum(section.lines for section in sections):
            return None
        lines = text.split("\n")
        parts = []
        start = 0
        for section in sections:
            end = start + section.lines
            part = "\n".join(lines[start:end]) + "\n"
            parts.append((section.kind, part, section.file or _file_in_saved_diff(part)))
            start = end
        plan = cls.of(parts)
        file_lines = [_file_line(part, file) for kind, part, file in parts if kind is not SectionKind.SUMMARY]
        return replace(plan, other_files=_other_files(plan.summary, file_lines))

    @property
    def images_length(self) -> int:
        """The number of characters that it takes to show each workload's changed images."""
        return _length([_workload_excerpt(diff, other_characters=0) for diff in _with_clipped_lines(self.workloads)])

    def text(self, most: int | None = None) -> str:
        """Return the plan without its minor diffs. With `most`, shorten it to about that many characters."""
        parts = [self.summary, *self.workloads, *self.objects, *self.definitions, self.other_files]
        if most is None or _length(parts) <= most:
            return "".join(parts)
        room_after_images = most - self.images_length
        # The summary leaves room for the images and one diff, but may always use half of the space.
        summary_limit = max(most // 2, room_after_images - _USUAL_DIFF)
        summary = _shortened_part(self.summary, summary_limit)
        room_after_summary = room_after_images - len(summary)
        # The list of files leaves room for the images and one short diff, but may always use a tenth.
        files_limit = max(most // 10, room_after_summary - _SHORTEST_DIFF)
        other_files = _shortened_part(self.other_files, files_limit)
        diffs = self._shortened_diffs(most - len(summary) - len(other_files))
        return "".join([summary, *diffs, other_files])

    def _shortened_diffs(self, room: int) -> list[str]:
        workloads = _with_clipped_lines(self.workloads)
        # A clipped line rarely shows its change, so the diffs that can be read come first.
        objects = _with_clipped_lines(sorted(self.objects, key=lambda diff: bool(_LONG_LINE.search(diff))))
        definitions = _with_clipped_lines(self.definitions)
        diffs = [*workloads, *objects, *definitions]
        # A workload may exceed `_LONG_WORKLOAD` only if all diffs fit when they are cut to the same length.
        max_workload_length = max(_LONG_WORKLOAD, _equal_share([len(diff) for diff in diffs], room))
        shown = _fit_workloads(workloads, room, max_workload_length)
        shown += _fit_objects_and_definitions(objects, definitions, room - _length(shown))
        if omitted := len(diffs) - len(shown):
            shown.append(f"… {counted(omitted, 'diff')} omitted …\n")
        return shown


def _file_in_saved_diff(diff: str) -> ChangedFile | None:
    """Return the file in a diff's `---` and `+++` lines. The sections in a saved plan file do not record their path."""
    header = _HEADER.match(diff)
    if header is None:
        return None
    if header["old"] is None:
        return ChangedFile(header["new"] or "", ResourceAction.CREATE)
    if header["new"] is None:
        return ChangedFile(header["old"], ResourceAction.DELETE)
    return ChangedFile(header["new"], ResourceAction.UPDATE)


def _is_workload(diff: str, file: ChangedFile | None) -> bool:
    """Return whether the object runs Pods. A custom resource, such as a Prometheus, counts if its image changes."""
    if file is None:
        return False
    return bool(_WORKLOAD_FOLDER.search(file.path) or _IMAGE_FIELD.search(diff))


def _other_files(summary: str, file_lines: Sequence[str]) -> str:
    listed = set(summary.split("\n"))
    lines = [line for line in file_lines if line not in listed]
    if not lines:
        return ""
    return "\n".join(["", "Other changed files:", *lines, ""])


def _file_line(diff: str, file: ChangedFile | None) -> str:
    """Return a line in the summary's format, such as `  + web/service.yaml`."""
    if file is None:  # a notice of one line, which names the file
        return "  ~ " + diff.partition("\n")[0]
    return f"  {_SIGNS.get(file.action, '~')} {file.path}"


def _with_clipped_lines(diffs: Sequence[str]) -> list[str]:
    return [_LONG_LINE.sub(r"\1 …", diff) for diff in diffs]


def _fit_workloads(diffs: Sequence[str], room: int, max_length: int) -> list[str]:
    """Show the images of as many workloads as fit, and divide the remaining space among them."""
    included = []  # each diff, with the length of an excerpt that has only its images
    for diff in diffs:
        images_length = len(_workload_excerpt(diff, other_characters=0))
        if images_length <= room:
            included.append((diff, images_length))
            room -= images_length
    share = _equal_share([max(len(diff) - images_length, 0) for diff, images_length in included], room)
    fitted = []
    for diff, images_length in included:
        allowed_length = min(images_length + share, max_length)
        if len(diff) <= allowed_length:
            fitted.append(diff)
        else:
            fitted.append(_workload_excerpt(diff, other_characters=allowed_length - images_length))
    return fitted


def _workload_excerpt(diff: str, other_characters: int) -> str:
    """Keep a diff's header, its changed images, and as many other lines as fit in `other_characters`."""
    old_name, new_name, *lines = diff.rstrip("\n").split("\n")
    kept = {index for index, line in enumerate(lines) if _IMAGE_FIELD.match(line) or _IMAGE_REFERENCE.match(line)}
    for index, line in enumerate(lines):
        if index in kept:
            continue
        other_characters -= len(line) + 1
        if other_characters < 0:
            break
        kept.add(index)
    excerpt = "\n".join([old_name, new_name, *_with_gaps(lines, kept)]) + "\n\n"
    return min(diff, excerpt, key=len)


def _with_gaps(lines: Sequence[str], kept: set[int]) -> Iterator[str]:
    for is_kept, indexes in groupby(range(len(lines)), key=lambda index: index in kept):
        run = [lines[index] for index in indexes]
        if is_kept:
            yield from run
        else:
            yield f"… {counted(len(run), 'line')} omitted …"


def _fit_objects_and_definitions(objects: Sequence[str], definitions: Sequence[str], room: int) -> list[str]:
    """Share the space equally if every diff can get `_USUAL_DIFF`. Otherwise, definitions get what objects leave."""
    diffs = [*objects, *definitions]
    if sum(min(len(diff), _USUAL_DIFF) for diff in diffs) <= room:
        return _fit_equally(diffs, room)
    fitted = _fit_equally(objects, room, max_length=_USUAL_DIFF)
    return fitted + _fit_equally(definitions, room - _length(fitted))


def _fit_equally(diffs: Sequence[str], room: int, max_length: int | None = None) -> list[str]:
    """Shorten the longest diffs to the same length. If there are too many for that, return the first ones."""
    allowed_length = max(_equal_share([len(diff) for diff in diffs], room), _SHORTEST_DIFF)
    if max_length is not None:
        allowed_length = min(allowed_length, max_length)
    fitted = []
    for diff in diffs:
        room -= min(len(diff), allowed_length)
        if room < 0:
            break
        fitted.append(_shortened_part(diff, allowed_length))
    return fitted


def _equal_share(lengths: Sequence[int], room: int) -> int:
    """Return the greatest length to which texts can be cut to fit in `room`: 45 for `[10, 60, 80]` and 100."""
    remaining = len(lengths)
    for length in sorted(lengths):
        share = room // remaining
        if length > share:
            return share
        room -= length
        remaining -= 1
    return max(lengths, default=0)


def _shortened_part(text: str, max_length: int) -> str:
    if len(text) <= max_length:
        return text
    return shortened(text, max_length).rstrip("\n") + "\n\n"


def _length(texts: Sequence[str]) -> int:
    return sum(map(len, texts))
