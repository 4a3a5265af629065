"""Source trees in memory."""

import hashlib

from nyl.core.cache import Cache
from nyl.git.trees import TreeListing
from nyl.units.source_tree import SourceTree


def tree_of(files: dict[str, str | None], cache: Cache | None = None) -> SourceTree:
    """Content that starts with `->` makes a symlink, and `submodule` a submodule. None omits the file."""
    blobs, listing = {}, ""
    for path, text in sorted(files.items()):
        if text is None:
            continue
        oid = hashlib.sha1(text.encode()).hexdigest()
        blobs[oid] = text.removeprefix("->").encode()
        mode = 120000 if text.startswith("->") else 160000 if text == "submodule" else 100644
        listing += f"{mode} {oid}\t{path}\0"
    entries = TreeListing(listing.encode())
    return SourceTree(entries, lambda oids: {each: blobs[each] for each in oids}, cache or Cache(None))
