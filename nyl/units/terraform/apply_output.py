"""Read the messages that `terraform apply -json` prints, one per line:

    {"type": "apply_complete", "hook": {"action": "create", "resource": {"addr": "aws_vpc.main"}}, "@message": "..."}

Pass each line to `ApplyMessages.text` while the tool runs. Afterwards, the other members tell what the apply did.
"""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from nyl.core.canonical import finite, no_constant
from nyl.units.outcomes import ResourceAction, ResourceChange
from nyl.units.terraform.actions import ActionProgress
from nyl.units.terraform.changes import is_supported_format
from nyl.units.terraform.held_output import HeldOutput
from nyl.units.terraform.helm_releases import without_quoted_objects
from nyl.units.terraform.saved_plans import PriorState

_SAVE_FAILED = "Failed to save state"
"""The summary of the diagnostic whose detail is the backend's error."""
_REDUNDANT_MESSAGES = ("version", "planned_change")
"""Message types that repeat the plan's output."""
_CHANGE_VERBS = ("create", "update", "replace", "delete")
_DEPOSED = re.compile(r"^  # (.+) \(deposed object \w+\) will be destroyed$", re.MULTILINE)
_REPLACED_AND_KEPT = re.compile(
    r"^  # (.+?) (?:is tainted, so it must|must|will) be replaced.* - older instance will not be destroyed",
    re.MULTILINE,
)


class ApplyMessages:
    """Formats the messages of `apply -json`, and records the changes, errors and outputs that they report.

    Collecting the outputs here saves running `output -json`. `held` withholds their text from the log until nyl knows
    which values to mask.
    """

    def __init__(self, held: HeldOutput | None = None) -> None:
        self._held = held
        self._outputs: Mapping[str, Any] = {}
        self._lacks_output_values = False
        self._is_supported_format = True
        self._message_types: set[str] = set()
        self._errors: list[str] = []
        self._completed: list[tuple[str, str]] = []
        """Each completed change, such as `("create", "aws_vpc.main")`."""
        self._written_ids: set[str] = set()
        """The `id` attribute of each resource that was created or updated."""
        self.new_ids: dict[str, str | None] = {}
        """The ID of each new object by address: '' if it has none, and None if its creation did not finish."""
        self.backend_error = ""
        """The reason that the state was not saved. It is not masked."""
        self.actions = ActionProgress()
        self.moved: list[ResourceChange] = []
        self.warnings: list[str] = []
        """The text of each warning. It is not masked."""

    def text(self, line: bytes) -> str | None:
        """Record a message, and return its text for the log, or None to omit it. Raises if the line is malformed."""
        message = json.loads(line, parse_float=finite, parse_constant=no_constant)  # rejects NaN and infinity
        kind = message.get("type")
        self._message_types.add(kind)
        if kind == "version" and not is_supported_format(message.get("ui", "1")):
            # The apply is already running, and stopping it would do harm. `output -json` provides the outputs instead.
            self._is_supported_format = False
            return f"Unsupported JSON UI version {message['ui']}: showing message summaries only. Upgrade nyl."
        if kind == "outputs" and self._is_supported_format:
            return self._note_outputs(message["outputs"])
        if kind == "diagnostic" and self._is_supported_format:
            return self._note_diagnostic(message["diagnostic"])
        self._note_progress(kind, message)
        if "state" in message:  # The tool could not write the state anywhere, so this dump is the only copy.
            return f"{message['@message']}\n{_json(message['state'])}"
        return None if kind in _REDUNDANT_MESSAGES else without_quoted_objects(str(message["@message"]))

    def failure_report(self) -> str:
        """Return the errors, followed by the changes that completed, or '' without errors. It is not masked."""
        if not self._errors:
            return ""
        paragraphs = list(self._errors)
        # Never report "no changes": a failed resource, such as a Helm release, may be partly changed.
        if changes := [" ".join(change) for change in self._completed]:
            paragraphs.append("\n  ".join(["Applied before the failure:", *changes]))
        return "\n\n".join(paragraphs)

    def destroyed(self, printed_plan: bytes) -> list[ResourceChange]:
        """Return the completed deletions and replacements. A resource that was not created again counts as deleted."""
        if not self._is_supported_format:
            return []
        created = {address for action, address in self._completed if action in ("create", "replace")}
        deleted = {address for action, address in self._completed if action in ("delete", "replace")}
        # A deposed object is the leftover of a failed replacement. The messages give it the address of the resource
        # that still exists, so only the plan's text distinguishes them. Two deletions mean that both are gone.
        plan_text = printed_plan.decode(errors="replace")
        deposed = set(_DEPOSED.findall(plan_text))
        # With `destroy = false`, the messages report a replacement only as a creation.
        forgotten = created.intersection(_REPLACED_AND_KEPT.findall(plan_text))
        changes = []
        for address in sorted(deleted | forgotten):
            if address in created:
                changes.append(ResourceChange(address, ResourceAction.REPLACE))
            elif address in deposed and self._completed.count(("delete", address)) == 1:
                changes.append(ResourceChange(f"{address} (deposed object)", ResourceAction.DELETE, leftover=True))
            else:
                changes.append(ResourceChange(address, ResourceAction.DELETE))
        return changes

    def created(self) -> list[ResourceChange]:
        """Return the completed creations that are not part of a replacement."""
        created = {address for action, address in self._completed if action == "create"}
        deleted = {address for action, address in self._completed if action == "delete"}
        return [ResourceChange(address, ResourceAction.CREATE) for address in sorted(created - deleted)]

    def created_or_updated(self) -> set[str]:
        """Return the addresses of all completed changes except deletions."""
        return {address for action, address in self._completed if action != "delete"}

    def proves_change_of(self, prior: PriorState) -> bool:
        """Return whether the new state must differ from `prior`, so that the apply has raised its serial.

        A completed change is no proof: repairing drift can restore the stored values, and then nothing is written.
        """
        if not self._is_supported_format:
            return False
        deleted = {address for action, address in self._completed if action == "delete"}
        has_deleted_resource = bool(deleted - self.created_or_updated())
        has_new_id = bool(self._written_ids - prior.ids)
        if has_deleted_resource or has_new_id:
            return True
        return any(value is not None and value != prior.outputs.get(name) for name, value in self._outputs.items())

    @property
    def is_complete(self) -> bool:
        """Whether the messages describe the whole apply."""
        return self._is_supported_format and "change_summary" in self._message_types

    @property
    def may_have_started(self) -> bool:
        """False if the tool reported only errors, as it does when the state is locked or the plan is stale."""
        has_only_errors = self._message_types - {"planned_change", "log"} == {"version", "diagnostic"}
        return not (self._is_supported_format and has_only_errors)

    @property
    def outputs(self) -> Mapping[str, Any]:
        """The module's non-sensitive outputs after the apply."""
        return self._outputs

    @property
    def all_outputs(self) -> Mapping[str, Any] | None:
        """The same as `outputs`, or None if that lacks an output, such as a sensitive one."""
        return self._outputs if self._is_supported_format and not self._lacks_output_values else None

    def _note_progress(self, kind: str, message: Mapping[str, Any]) -> None:
        hook = message.get("hook", {})  # has the details of a progress message
        if kind in ("apply_start", "apply_complete"):
            self._note_creation(hook, is_complete=kind == "apply_complete")
        if kind == "apply_complete" and hook.get("action") in _CHANGE_VERBS:
            self._completed.append((hook["action"], hook["resource"]["addr"]))
            if hook["action"] != "delete" and hook.get("id_key") == "id" and hook.get("id_value"):
                self._written_ids.add(hook["id_value"])
        if kind == "planned_change" and "previous_resource" in message.get("change", ()):
            self.moved.append(ResourceChange(message["change"]["resource"]["addr"], ResourceAction.MOVE))
        self.actions.note(kind, hook)

    def _note_outputs(self, outputs: Mapping[str, Any]) -> str | None:
        self._outputs = {name: output["value"] for name, output in outputs.items() if _has_public_value(output)}
        self._lacks_output_values = self._outputs.keys() != outputs.keys()
        text = "\n".join(["", "Outputs:", "", *_output_lines(outputs)])
        return self._held.hold(text.encode(errors="replace")) if self._held else text

    def _note_diagnostic(self, diagnostic: Mapping[str, Any]) -> str:
        text = "\n".join(_diagnostic_lines(diagnostic))
        if diagnostic["severity"] == "error":
            self._errors.append(text.strip())
        else:
            self.warnings.append(text.strip())
        if diagnostic["summary"] == _SAVE_FAILED:
            self.backend_error = diagnostic.get("detail", "").partition("\n")[0]
        return text

    def _note_creation(self, hook: Mapping[str, Any], *, is_complete: bool) -> None:
        if hook.get("action") in ("create", "replace"):
            self.new_ids[hook["resource"]["addr"]] = hook.get("id_value", "") if is_complete else None


def _has_public_value(output: Mapping[str, Any]) -> bool:
    return "value" in output and not output.get("sensitive")


def _output_lines(outputs: Mapping[str, Any]) -> Iterator[str]:
    for name, output in sorted(outputs.items()):
        yield f"{name} = {_json(output['value']) if _has_public_value(output) else '<sensitive>'}"


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _diagnostic_lines(diagnostic: Mapping[str, Any]) -> Iterator[str]:
    summary = without_quoted_objects(diagnostic["summary"])  # version 2 of the Helm provider has the whole error here
    yield from ("", f"{diagnostic['severity'].capitalize()}: {summary}", "")
    if "address" in diagnostic:
        yield f"  with {diagnostic['address']},"
    if "range" in diagnostic:
        location = f"  on {diagnostic['range']['filename']} line {diagnostic['range']['start']['line']}"
        snippet = diagnostic.get("snippet") or {}
        yield f"{location}, in {snippet['context']}:" if snippet.get("context") else f"{location}:"
        code = snippet.get("code", "").splitlines()
        yield from (f"{number:>4}: {line}" for number, line in enumerate(code, snippet.get("start_line", 1)))
        yield from (f"    {value['traversal']} {value['statement']}" for value in snippet.get("values") or ())
        yield ""
    yield from without_quoted_objects(diagnostic.get("detail", "")).splitlines()
