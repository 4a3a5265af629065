"""The error for a file that is not valid YAML."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.tracing import trace_error, untraced_errors


class YamlError(NylError):
    """NYL-YAML-INVALID, with a message such as "web.yaml:3 is not valid YAML: `reason`".

    With `unsupported`, the message says "uses unsupported YAML", because the YAML is valid but nyl rejects it.
    """

    def __init__(
        self, location: Location, reason: str, fix: str, *, unsupported: bool = False, is_stray_text: bool = False
    ) -> None:
        problem = "uses unsupported YAML" if unsupported else "is not valid YAML"
        # The reason quotes the document, which can contain a password that nyl does not know to mask. So the
        # trace of --verbose gets the message without the reason, instead of the entry that NylError would add.
        with untraced_errors():
            super().__init__(Code.YAML_INVALID, f"{location} {problem}: {reason}.", fix, location=location)
        trace_error(f"{location} {problem}.", Code.YAML_INVALID.value)
        self.reason = reason
        self.is_stray_text = is_stray_text  # caused by a Git conflict marker or a no-break space
