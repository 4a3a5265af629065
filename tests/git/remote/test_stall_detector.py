"""Which traces and messages of a Git process count as progress."""

from collections.abc import Mapping
from pathlib import Path

from nyl.git.remote.stalls import StallDetector, without_progress
from tests.engine.rules.tables import table

GREETING = {"packets": b"packet:        fetch< version 2\n"}
KEEPALIVE = {"packets": b"packet:     sideband< \\1\n"}
HTTP = {"packets": b"packet:          git< version 2\n"}
COMPLETE = {"packets": b"packet:     sideband< PACK ...\npacket:     sideband< 0000\n"}
PACK = {"pack": b"PACK"}


class Transfer:
    """A Git process with a timeout of 60 seconds."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._seconds = 0
        self._detector = StallDetector(directory, 60, lambda: self._seconds)
        (directory / "stderr").touch()

    def is_stalled(self, seconds: int, output: Mapping[str, bytes]) -> bool:
        """Append to the traces or to `stderr`, and poll the detector at this time."""
        self._seconds = seconds
        for name, data in output.items():
            with (self._directory / name).open("ab") as file:
                file.write(data)
        return self._detector.is_stalled((self._directory / "stderr").read_bytes())


@table(
    "first, seconds, then, is_stalled",
    {
        "no response": ({}, 61, {}, True),
        "a pause within the timeout": (GREETING, 60, {}, False),
        "silence after a packet": (GREETING, 61, {}, True),
        "another packet": (GREETING, 61, GREETING, False),
        "only a keepalive": (GREETING, 61, KEEPALIVE, True),
        "silence within the pack": (PACK, 61, {}, True),
        "more of the pack": (PACK, 61, PACK, False),
        "the progress of a push": (GREETING, 61, {"stderr": b"Writing objects: 50%"}, False),
        "a slow packet over HTTP": (HTTP, 600, {}, False),
        "a long silence over HTTP": (HTTP, 601, {}, True),
        "curl gives up": (HTTP, 1, {"stderr": b"curl 28 Operation too slow"}, True),
        "indexing a complete pack": (COMPLETE, 600, {}, False),
        "a long silence after the pack": (COMPLETE, 601, {}, True),
    },
)
def test_a_transfer_stalls_if_no_data_arrives(tmp_path, first, seconds, then, is_stalled):
    transfer = Transfer(tmp_path)
    assert not transfer.is_stalled(0, first)
    assert transfer.is_stalled(seconds, then) is is_stalled


def test_progress_is_removed_from_errors():
    progress = "Writing objects:  50% (1/2)\rWriting objects: 100% (2/2), done.\nTotal 2 (delta 0), reused 0\n"
    error = "remote: Counting objects is not allowed\nerror: failed to push some refs"
    assert without_progress(f"{progress}remote: Resolving deltas: 100% (1/1)        \r{error}") == error
