"""The archives that the runner downloads: nyl's working tree, and scripts in place of third-party actions."""

import io
import subprocess
import tarfile

from tests.support.actions.runner import ACTION
from tests.support.actions.third_party import SCRIPTS, composite_action

HOSTED_ACTION = "acme/nyl"

_SCRIPTS = SCRIPTS | {
    "actions/checkout": """
        git init -q -b main . && git remote add origin "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        header=http.$GITHUB_SERVER_URL/.extraheader
        git config "$header" "AUTHORIZATION: basic $(printf 'x-access-token:${{ github.token }}' | base64 -w0)"
        git fetch -q --depth=1 origin "$GITHUB_SHA"
        case $GITHUB_REF in
          refs/heads/*) git checkout -q -B "$GITHUB_REF_NAME" FETCH_HEAD ;;
          *) git checkout -q FETCH_HEAD ;;
        esac
        [ '${{ inputs.persist-credentials }}' != false ] || git config --unset "$header"
    """
}


def archive_of(repository: str) -> bytes:
    """Return the tarball of a repository such as `actions/cache`."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=0) as archive:
        for path, data in _files(repository).items():
            entry = tarfile.TarInfo(f"repository/{path}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


def _files(repository: str) -> dict[str, bytes]:
    if repository == HOSTED_ACTION:
        return _working_tree()
    prefix = f"{repository}/"
    files = {f"{name}/action.yml": composite_action(script).encode() for name, script in _SCRIPTS.items()}
    return {path.removeprefix(prefix): data for path, data in files.items() if path.startswith(prefix)}


def _working_tree() -> dict[str, bytes]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    paths = subprocess.check_output(command, cwd=ACTION, text=True).split("\0")
    return {path: (ACTION / path).read_bytes() for path in paths if (ACTION / path).is_file()}
