"""Check that nyl trusts an authority in the system's store, with a request on the loopback interface.

    .venv/bin/python -m scripts.system_trust COMMAND...

COMMAND receives the file of a new authority, and must add it to the store. The authority stays there, so run this only
on a disposable machine.
"""

import subprocess
import sys

import trustme

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.github.client import Access, Asked, GitHub
from tests.support.servers.certificates import https_server, server_context


def is_trusted(host: str) -> bool:
    try:
        GitHub(Access(f"https://{host}", "token"), SystemClock()).get(Asked("read the user", ""), "/user")
    except NylError as error:
        print(error)
        return False
    return True


def main(command: list[str]) -> None:
    if not command:
        sys.exit(__doc__)
    authority = trustme.CA()
    with https_server(server_context(authority)) as server, authority.cert_pem.tempfile() as file:
        if is_trusted(server.host):
            sys.exit("error: nyl accepted an unknown authority")
        subprocess.run([*command, file], check=True)
        if not is_trusted(server.host):
            sys.exit("error: nyl rejected an authority in the system's store")
    print("nyl trusts the authority now that it is in the system's store.")


if __name__ == "__main__":
    main(sys.argv[1:])
