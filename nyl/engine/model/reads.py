"""Describe a change to a file that a unit read, but that its `spec.files` does not list."""

from msgspec import Struct


class ChangedRead(Struct, frozen=True):
    """A file whose blob ID differs from that in a receipt. `old` is "" for a new file, and `new` for a deleted one."""

    path: str
    """Relative to the repository root."""
    name: str
    """The path as `spec.files` would have it."""
    old: str
    new: str

    @property
    def sign(self) -> str:
        """`+` for a new file, `-` for a deleted one, and otherwise `~`."""
        if not self.old:
            return "+"
        return "~" if self.new else "-"
