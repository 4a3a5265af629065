"""A `git` program whose fetches and listings fail on request, as during an outage of the Git host."""

import shutil

from tests.support.worlds.world import World

BRIEF = 3
"""The failures that exhaust one read and its retries."""
LASTING = 1000

_PROGRAM = """\
#!/bin/sh
case " $* " in *" fetch "* | *" ls-remote "*)
  read -r failures text < '{orders}'
  case " $* " in *"$text"*)
    if [ "$failures" -gt 0 ]; then
      echo $((failures - 1)) "$text" > '{orders}'
      echo 'fatal: unable to access the repository: The requested URL returned error: 502' >&2
      exit 128
    fi
  esac
esac
exec '{git}' "$@"
"""


class FlakyGit:
    """Pass `environ` to the commands that should use it. It works like Git until a failure is requested."""

    def __init__(self, world: World) -> None:
        program = world.tmp / "flaky/git"
        program.parent.mkdir()
        self._orders = world.tmp / "flaky/orders"
        program.write_text(_PROGRAM.format(orders=self._orders, git=shutil.which("git")))
        program.chmod(0o755)
        self.environ = {"PATH": f"{program.parent}:{world.environ['PATH']}"}
        self.fail(0)

    def fail(self, count: int, text: str = "") -> None:
        """Fail the next `count` reads whose arguments contain `text`."""
        self._orders.write_text(f"{count} {text}\n")

    def failing_script(self, count: int) -> str:
        """Return a shell command that fails the next `count` reads."""
        return f"echo {count} > '{self._orders}'"

    @property
    def has_recovered(self) -> bool:
        """Whether all requested failures have happened."""
        return self._orders.read_text().split()[0] == "0"
