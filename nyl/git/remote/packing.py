"""Pack the clone's refs, as `git gc` does, once nyl has left many of them in files of their own.

Each environment adds about a dozen such *loose* refs under `refs/nyl-fetched` and `refs/nyl-seen`. Every fetch and push
opens them all, and nyl disables Git's automatic maintenance.

Other processes can fetch or move a lease meanwhile. `git pack-refs` takes two kinds of lock:

    Lock                Held while it            Who else needs the lock      How long nyl's processes wait
    packed-refs.lock    writes `packed-refs`     a deletion of any ref        `core.packedRefsTimeout`
    REF.lock            deletes the loose REF    an update of that ref        `core.filesRefLockTimeout`

It deletes a loose ref only if that still has the packed value, so no update is lost.
"""

import os

from nyl.git.repository import Repository

_MAX_LOOSE_REFS = 200
"""A project with a few environments stays below this number, so nyl does not pack the user's own refs there."""
_WITHOUT_WAITING = ("-c", "core.packedRefsTimeout=0", "-c", "core.filesRefLockTimeout=0")


def pack_refs_if_many(repository: Repository) -> None:
    """Pack all refs if nyl has many loose ones. A busy lock or other error is ignored: the next fetch tries again."""
    namespaces = (repository.common_dir / "refs").glob("nyl-*")
    loose_refs = sum(len(files) for namespace in namespaces for _, _, files in os.walk(namespace))
    if loose_refs > _MAX_LOOSE_REFS:
        repository.git(*_WITHOUT_WAITING, "pack-refs", "--all")
