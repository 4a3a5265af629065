"""Run generated workflows with act on this machine. Third-party actions are replaced by local scripts.

act does not enforce gates or `permissions`. Instead, plan jobs get a read-only Git token, and `at_gate` runs at the
start of the gated job.
"""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.actions.events import Event
from tests.support.actions.third_party import SCRIPTS, composite_action
from tests.support.environment import QUIET_GIT, UNCOMPRESSED, clean_environment, nyl_executable
from tests.support.servers.gitea import Gitea
from tests.support.servers.github_server import TOKEN, GitHubServer
from tests.support.tools import tofu, tool
from tests.support.worlds.world import World

_UNKNOWN_KEYS = re.compile(r"^ *(cache-mode|queue): .*\n", re.MULTILINE)
"""act rejects these keys. It has no cache here, and ignores concurrency groups."""
_SCRIPTS = SCRIPTS | {
    "actions/checkout": """
        case $GITHUB_JOB in
          apply | operate | promote) token=$WRITE_TOKEN && (eval "$AT_GATE") ;;
          verify | preview) token=$WRITE_TOKEN ;;
          *) token=$READ_TOKEN ;;
        esac
        git init -q . && git remote add origin "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        git config -f "$RUNNER_TEMP/auth" "http.$GITHUB_SERVER_URL/.extraheader" "Authorization: token $token"
        git config "includeIf.gitdir:$PWD/.git.path" "$RUNNER_TEMP/auth"
        ref='${{ inputs.ref }}'
        git fetch -q --depth=1 origin "${ref:-$GITHUB_SHA}" && git checkout -q FETCH_HEAD
        [ '${{ inputs.persist-credentials }}' = true ] || rm "$RUNNER_TEMP/auth"
    """,
}
_BASH = """\
#!/bin/bash
# Only the step itself runs in this wrapper, not the scripts that it starts.
PATH=${{PATH/"${{0%/*}}:"}}
bash "$@" && exit
status=$?
marker="The process $$ exited with code $status."
printf '\\n%s\\n' "$marker"
SECONDS=0
until grep -qF "$marker" {log} || [ $SECONDS -ge {timeout} ]; do sleep 0.05; done
exit $status
"""
"""A `bash` that delays the exit of a failed step until act has logged the step's output.

act reads a step's terminal to the end only if the step succeeds. Otherwise it closes the terminal immediately, and
loses the lines and workflow commands that it has not read yet (`HostEnvironment.exec` in act 0.2.87).
"""
_TIMEOUT = 600


def run_act(tmp: Path, workflow: Path, event: Event, *options: str, cwd: Path, exits: int) -> str:
    """Run a workflow file without Docker, check act's exit code and return the complete log."""
    log = tmp / f"{workflow.stem}.log"
    (tmp / "event.json").write_text(json.dumps(event.payload))
    command = [
        *(tool("act"), event.name, "-W", workflow, "-e", tmp / "event.json"),
        *("-a", "octocat", "-P", "ubuntu-latest=-self-hosted", "--action-offline-mode", "--no-skip-checkout"),
        *("--no-cache-server", "--cache-server-addr=127.0.0.1", "--artifact-server-addr=127.0.0.1"),
        *("--container-daemon-socket=-", "--action-cache-path", tmp / "act"),
        *options,
    ]
    environ = clean_environment(tmp / "runner-home", QUIET_GIT.read_text() + UNCOMPRESSED) | {
        "PATH": f"{_install_bash(tmp / 'act-shell', log)}:/usr/bin:/bin",
        "GOGC": "800",
        "ACT_DISABLE_VERSION_CHECK": "1",
        "DOCKER_HOST": f"unix://{tmp}/none.sock",
    }
    with log.open("w") as output:
        result = subprocess.run(command, cwd=cwd, env=environ, stdout=output, stderr=output, timeout=_TIMEOUT)
    assert result.returncode == exits, log.read_text()
    return log.read_text()


def _install_bash(directory: Path, log: Path) -> Path:
    directory.mkdir(exist_ok=True)
    program = directory / "bash"
    program.write_text(_BASH.format(log=shlex.quote(str(log)), timeout=_TIMEOUT))
    program.chmod(0o755)
    return directory


@dataclass
class Act:
    """Runs the workflows in `world`, which is a clone of the Gitea repository."""

    world: World
    gitea: Gitea
    api: GitHubServer
    secrets: Mapping[str, str] = field(default_factory=dict)

    def move_origin(self) -> None:
        """Copy the world's remote to an empty Gitea repository, and use that as `origin`."""
        self.gitea.reset()
        git, url = self.world.git, self.gitea.url
        git("remote", "set-url", "origin", f"{url}/acme/shop")
        git("config", "--global", f"http.{url}/.extraheader", f"Authorization: token {self.gitea.write_token}")
        git("push", f"{url}/acme/shop", "--all", cwd=self.world.origin)

    def run(self, workflow: str, event: Event, *, exits: int = 0, at_gate: str = "", only: str = "") -> str:
        """Run a workflow and return its log. `only` limits a matrix to one environment."""
        tmp = self.world.tmp
        file = self.world.root / f".github/workflows/nyl-{workflow}.yml"
        if _UNKNOWN_KEYS.search(text := file.read_text()):
            file = tmp / file.name
            file.write_text(_UNKNOWN_KEYS.sub("", text))
        variables = {
            "GITHUB_SERVER_URL": self.gitea.url,
            "GITHUB_API_URL": self.api.address,
            "GITHUB_GRAPHQL_URL": f"{self.api.address}/graphql",
            "GITHUB_REPOSITORY": event.repository,
            "GITHUB_REF": event.ref,
            "GITHUB_ACTOR_ID": "42",
            "SHA_REF": event.sha,
            "READ_TOKEN": self.gitea.read_token,
            "WRITE_TOKEN": self.gitea.write_token,
            "INSTALLED_NYL": nyl_executable(),
            "PYTHON": sys.executable,
            "TOFU": tofu(),
            "ARTIFACTS": tmp / "artifacts",
            "AT_GATE": at_gate,
        }
        options = [
            *("--github-instance", self.gitea.url.removeprefix("http://"), "-s", f"GITHUB_TOKEN={TOKEN}"),
            *(f"--secret={name}={value}" for name, value in self.secrets.items()),
            *self._local_actions(),
            *([f"--matrix=environment:{only}"] if only else []),
            *(f"--env={name}={value}" for name, value in variables.items()),
        ]
        return run_act(tmp, file, event, *options, cwd=self.world.root, exits=exits)

    def _local_actions(self) -> Iterator[str]:
        text = "".join(file.read_text() for file in (self.world.root / ".github").rglob("*.yml"))
        for name, commit in set(re.findall(r"^[ -]*uses: (\S+)@(\w+)", text, re.MULTILINE)):
            directory = self.world.tmp / "actions" / name
            directory.mkdir(parents=True, exist_ok=True)
            (directory / "action.yml").write_text(composite_action(_SCRIPTS[name]))
            repository = "/".join(name.split("/")[:2])
            yield f"--local-repository={repository}@{commit}={self.world.tmp / 'actions' / repository}"
