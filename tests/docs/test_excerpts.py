"""A code block that starts with the path of an example's file must quote that file."""

from tests.docs.handwritten import HANDWRITTEN
from tests.support.manual import ROOT, blocks


def test_excerpts_match_the_examples() -> None:
    excerpts = [block.text for page in HANDWRITTEN for block in blocks(page) if block.text.startswith("# examples/")]
    assert excerpts
    for excerpt in excerpts:
        path, _, text = excerpt.removeprefix("# ").partition("\n")
        assert text in (ROOT / path).read_text("utf-8"), path
