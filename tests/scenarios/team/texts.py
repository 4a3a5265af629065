"""Read comments and job summaries as a person does."""

import re
from dataclasses import dataclass

_ADVICE = re.compile(r"`(nyl-\w+)`(?:\]\(\S+\))? workflow(?: with ((?:(?:,| and)? ?`[\w-]+: [^`]+`)+))?")
_SHARED_PAUSES = "also ends the same release's rollback"
_DIGESTS = re.compile(r"`(nyl-\w+)`\S* for `([\w-]+)` and set `digests` to:\s+```\w*\n(.+)")


@dataclass(frozen=True)
class Advice:
    """A workflow that a report says to run, with its inputs."""

    workflow: str
    form: dict[str, str]

    @property
    def has_digest(self) -> bool:
        return any("sha256:" in value for value in self.form.values())

    @property
    def is_reapply(self) -> bool:
        return self.form.get("operation") == "reapply"


def visible(markdown: str) -> str:
    return re.sub(r"(?s)<!--.*?-->", "", markdown)


def announced(text: str) -> set[str]:
    """Return the resources that a plan says it destroys."""
    return _destructions(text, "(?:will|must|would) be")


def without_volumes(text: str, kept: set[str]) -> str:
    """Remove the name of every volume that is not in `kept`."""
    return re.sub(r"\bvolume_\w+", lambda name: name[0] if name[0] in kept else "", text)


def reported(text: str) -> set[str]:
    """Return the resources that a deployment says it destroyed."""
    return _destructions(text, "was")


def reports_failed_unit(text: str) -> bool:
    return re.search(r"(?m)^## Reconcile .*\d failed", text) is not None


def mentions_rollback(text: str) -> bool:
    return "rolled back" in text.lower() or "was a rollback" in text or _SHARED_PAUSES in text


def warns_of_broken_release(text: str) -> bool:
    """Return whether a report says that its step can restore a release that was rolled back."""
    warnings = ("commit has a fix", "commit with a fix", "promote this commit anyway", "version that was rolled back")
    return any(words in text for words in warnings)


def warns_of_lost_hotfix(text: str) -> bool:
    return re.search(r"These units go back: [^.]*\bapp\b", text) is not None


def about_shared_pauses(advice: str) -> str:
    """Return the lines whose form also ends the pause of another environment."""
    return "\n".join(line for line in advice.splitlines() if _SHARED_PAUSES in line)


def about_rotation(comment: str) -> str:
    return "\n".join(line for line in comment.splitlines() if "NYL-SECRET-ROTATED" in line)


def advice_in(text: str) -> list[Advice]:
    advice = []
    for workflow, environment, digests in _DIGESTS.findall(text):
        advice.append(Advice(workflow, {"environment": environment, "digests": digests}))
    for workflow, inputs in _ADVICE.findall(text):
        if "<digest>" not in inputs:
            advice.append(Advice(workflow, dict(re.findall(r"`([\w-]+): ([^`]+)`", inputs))))
    return advice


def about_production(summary: str) -> str:
    """Remove the sections about `dev`, which production's reviewer skips."""
    sections = re.split(r"(?m)^(?=## )", summary)
    return "".join(section for section in sections if "`dev`" not in section.partition("\n")[0])


def about(environment: str, text: str) -> str:
    """Return the lines that name an environment, or whose report's heading does."""
    sections = [section.splitlines() for section in re.split(r"(?m)^(?=## )", text)]
    return "\n".join(line for lines in sections for line in lines if f"`{environment}`" in lines[0] + line)


def retries_in(text: str) -> dict[str, Advice]:
    """Return the retry of each pipeline that a run says it left out."""
    notes = re.findall(r"left out `(\w+)`, because (.*? to retry)", text)
    return {pipeline: advice for pipeline, note in notes for advice in advice_in(note)}


def source_commit(summary: str) -> str | None:
    commits = re.findall(r"Source commit: `(\w+)`", summary)
    return commits[-1] if commits else None


def _destructions(text: str, verb: str) -> set[str]:
    return set(re.findall(rf"\w\.(volume_\w+|migration)`? {verb} (?:replaced|destroyed|deleted)", text))
