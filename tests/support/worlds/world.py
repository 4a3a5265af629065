"""The fixture of most scenario tests: a project, its bare remote and a HOME, all in one temporary directory.

    world = World(tmp_path).environment("dev").unit("db").initialise()
    world.reconcile()
    assert world.ran() == ["db"]

Git and nyl are real. To save Python's start, a call normally forks a *warm* process that has already imported nyl.
"""

import json
import os
import re
import shutil
import subprocess
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from tests.support.environment import clean_environment, nyl_executable
from tests.support.process.processes import Invocation, run_git, run_nyl, start_nyl
from tests.support.process.running import Running
from tests.support.process.warm import run_warm, start_warm
from tests.support.worlds import declarations
from tests.support.worlds.initial_state import begin, can_begin
from tests.support.worlds.repositories import new_bare_repository, new_repository

_READ_DURING_IMPORTS = ("GIT_", "LANG", "LC_", "PYTHON")
"""Prefixes of the variables that Python or a library may read during imports. A warm process would miss them."""

_LOG = "${HOME%/*}/ran.log"
"""The path of `World.log` in a unit's script. It is derived from HOME, so it is also correct in a copy of the world."""

type Started = Running | subprocess.Popen[str]
"""A nyl command that runs in the background."""


class World:
    """A project with a remote. Methods that write files return the world, so that calls can be chained.

    `folder` is the directory of nyl.toml in the repository. `url` is the remote's URL, and defaults to its path.
    If `tmp` already contains a world, that world is opened unchanged.
    """

    def __init__(
        self, tmp: Path, *, remote: bool = True, folder: str = "", object_format: str = "sha1", url: str = ""
    ) -> None:
        self.tmp = tmp
        self.environ = clean_environment(tmp / "home")
        self.origin = tmp / "origin.git"
        self.root = tmp / "work"
        self.log = tmp / "ran.log"
        self.project = self.root / folder
        self.forward_only: bool | None = False
        """The default `forwardOnly` of a script that is not idempotent. None omits it, as early releases require."""
        if not self.root.exists():
            self._create(remote, object_format, url or str(self.origin))

    def _create(self, remote: bool, object_format: str, url: str) -> None:
        if remote:
            new_bare_repository(self.origin, object_format=object_format)
        new_repository(self.root, object_format=object_format, origin=url if remote else "")
        self.project.mkdir(parents=True, exist_ok=True)
        self.write("nyl.toml", "").write(".gitignore", ".nyl/\n")

    # Writing declarations

    def write(self, path: str, text: str | bytes, mode: int | None = None) -> World:
        """Write a file in the project. A `.sh` file is executable unless `mode` is given."""
        target = self.project / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(text.encode() if isinstance(text, str) else text)
        if mode is not None or path.endswith(".sh"):
            target.chmod(0o755 if mode is None else mode)
        return self

    def remove(self, path: str) -> World:
        """Delete a file or directory in the project."""
        target = self.project / path
        if target.is_dir() and not target.is_symlink():
            shutil.rmtree(target)
        else:
            target.unlink()
        return self

    def environment(self, name: str = "dev", labels: Mapping[str, str] | None = None, **spec: Any) -> World:
        """Declare an Environment."""
        return self.write(f"environments/{name}.yaml", declarations.environment(name, labels, **spec))

    def unit(
        self,
        name: str,
        *,
        writes: Mapping[str, Any] | None = None,
        script: str = "",
        arguments: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        **spec: Any,
    ) -> World:
        """Declare a Command that runs `scripts/NAME.sh` with `arguments`.

        That script logs the unit's name for `ran`, runs `script`, and then writes `writes` as the unit's outputs.
        A string output may use shell variables. Unless `outputs` is given, each output has the type of its value.
        By default, a rollback runs the script. With `forwardOnly=None`, which omits the field, it waits for a person.
        """
        body = f'echo {name} >> "{_LOG}"\n{textwrap.dedent(script)}\n'
        if writes:
            body += f'cat > "$NYL_OUTPUTS" <<END\n{json.dumps(dict(writes))}\nEND\n'
            spec = {"outputs": declarations.output_types(writes)} | spec
        path = f"scripts/{name}.sh"
        self.write(path, declarations.shell(body))
        spec = {"files": [path]} | spec
        if not spec.get("idempotent"):
            spec.setdefault("forwardOnly", self.forward_only)
        if spec.get("forwardOnly") is None:
            spec.pop("forwardOnly", None)
        return self.write(f"units/{name}.yaml", declarations.command(name, [f"./{path}", *arguments], labels, **spec))

    def one_stage(self) -> World:
        """Write a nyl.toml in which no environment waits for another, so that a reconcile runs them by name."""
        return self.write("nyl.toml", '[github]\nstages = ["*"]\n')

    def pair(self) -> World:
        """Declare `dev` with two units: `database`, and `migrate`, which reads its output `host`."""
        self.environment("dev", values={"size": "small"})
        self.unit("database", writes={"host": "db-$1"}, arguments=["{{ values.size }}"])
        return self.unit("migrate", values={"host": declarations.from_unit("database", "host")})

    # Git

    def git(self, *arguments: str | Path, cwd: Path | None = None, stdin: str | None = None, check: bool = True) -> str:
        """Run Git in the project's repository, or in `cwd`."""
        return run_git(*arguments, cwd=cwd or self.root, environ=self.environ, stdin=stdin, check=check)

    def commit(self, message: str = "Change", *, push: bool = True, branch: str = "main") -> str:
        """Commit all files, push to the remote's `branch`, and return the commit's ID."""
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", message)
        if push and self.origin.exists():
            self.git("push", "-q", "origin", f"HEAD:refs/heads/{branch}", cwd=self.root)
        return self.git("rev-parse", "HEAD", cwd=self.root)

    def clone(self, name: str, *options: str) -> Path:
        """Clone the remote into a directory next to the project, and return its path."""
        target = self.tmp / name
        self.git("clone", "-q", *options, f"file://{self.origin}", target, cwd=self.tmp)
        return target

    def refs(self) -> dict[str, str]:
        """Return the target of each ref in the remote, or in the project if it has no remote."""
        where = self.origin if self.origin.exists() else self.root
        lines = self.git("for-each-ref", "--format=%(refname) %(objectname)", cwd=where).splitlines()
        return dict(line.split(" ") for line in lines)

    def state_refs(self) -> dict[str, str]:
        """Return the refs that nyl created, except for a clone's private ones."""
        private = ("refs/nyl-seen/", "refs/nyl-worktrees/")
        return {name: value for name, value in self.refs().items() if "nyl" in name and not name.startswith(private)}

    def state(self, ref: str = "observed", environment: str = "dev") -> str:
        """Return the commit of an environment's `observed` or `desired` branch."""
        return self.refs()[f"refs/heads/nyl/{environment}/{ref}"]

    def stored(self, path: str, ref: str = "observed", environment: str = "dev") -> Any:
        """Return a parsed document from nyl's state."""
        where = self.origin if self.origin.exists() else self.root
        text = self.git("show", f"refs/heads/nyl/{environment}/{ref}:{path}", cwd=where)
        return yaml.safe_load(text)

    def edit_state(self, path: str, pattern: str, replacement: str) -> None:
        """Replace a regular expression in a state document of `dev`, as another nyl version would."""
        ref = path.partition("/")[0]
        clone = self.clone(self.state(ref), f"--branch=nyl/dev/{ref}")
        (clone / path).write_text(re.sub(pattern, replacement, (clone / path).read_text()))
        self.git("commit", "-qam", "Edit the state", cwd=clone)
        self.git("push", "-q", cwd=clone)

    def message(self, ref: str = "observed", environment: str = "dev") -> str:
        """Return the message of a state branch's newest commit."""
        where = self.origin if self.origin.exists() else self.root
        return self.git("log", "-1", "--format=%B", f"refs/heads/nyl/{environment}/{ref}", cwd=where)

    # nyl

    def nyl(
        self,
        *arguments: str | Path,
        exits: int | Sequence[int] | None = 0,
        cwd: Path | None = None,
        environ: Mapping[str, str] | None = None,
        timeout: float = 60.0,
        hurries: bool = False,
    ) -> Invocation:
        """Run nyl in the project, and assert that its exit code is one of `exits`. None accepts any code.

        `hurries` skips nyl's waits, such as those between retries. It has no effect if the call needs a new process,
        because `NYL_EXE` is set or `environ` has a variable that is read during imports.
        """
        wanted = (exits,) if isinstance(exits, int) else exits
        where, variables = cwd or self.project, self.environ | dict(environ or {})
        if _can_be_warm(environ or {}):
            return run_warm(arguments, cwd=where, environ=variables, exits=wanted, timeout=timeout, hurries=hurries)
        return run_nyl(nyl_executable(), arguments, cwd=where, environ=variables, exits=wanted, timeout=timeout)

    def report(self, *arguments: str | Path, exits: int | Sequence[int] | None = 0, **options: Any) -> Invocation:
        """Run nyl with `-o json`."""
        return self.nyl(*arguments, "-o", "json", exits=exits, **options)

    def reconcile(self, *arguments: str | Path, exits: int | Sequence[int] | None = 0, **options: Any) -> Invocation:
        """Reconcile the environments that the arguments select, or else `dev`.

        It passes --yes, because most tests delete a resource only to set up a case. `job` has the default.
        """
        # Either variable can select an earlier release, which may lack the option.
        may_be_earlier_release = "NYL_EXE" in os.environ or "PYTHONPATH" in (options.get("environ") or {})
        consent = () if may_be_earlier_release else ("--yes",)
        return self.job(*arguments, *consent, exits=exits, **options)

    def job(self, *arguments: str | Path, exits: int | Sequence[int] | None = 0, **options: Any) -> Invocation:
        """Like `reconcile`, but stop before a loss of data, as any run does that cannot ask."""
        return self.report("reconcile", *_selecting(arguments), exits=exits, **options)

    def plan(self, *arguments: str | Path, exits: int | Sequence[int] | None = (0, 2), **options: Any) -> Invocation:
        """Plan the environments that the arguments select, or else `dev`."""
        return self.report("plan", *_selecting(arguments), exits=exits, **options)

    def start(self, *arguments: str | Path, cwd: Path | None = None) -> Started:
        """Start nyl in the background, from the warm process if possible."""
        if not _can_be_warm({}):
            return self.start_installed(*arguments, cwd=cwd)
        return start_warm(arguments, cwd=cwd or self.project, environ=self.environ)

    def start_installed(self, *arguments: str | Path, cwd: Path | None = None) -> subprocess.Popen[str]:
        """Start the installed nyl in the background, in a new process."""
        return start_nyl(nyl_executable(), arguments, cwd=cwd or self.project, environ=self.environ)

    def initialise(self, *environments: str) -> World:
        """Commit all files, and initialize the state of the given environments, or else of `dev`."""
        self.commit("Declare")
        for environment in environments or ("dev",):
            if _can_be_warm({}) and can_begin(self.project, self.origin, environment):
                begin(self.origin, environment)
            else:
                self.nyl("state", "init", "-e", environment)
        return self

    # The log of executions

    def ran(self) -> list[str]:
        """Return the names of the units whose scripts have run since `forget`, in order."""
        return self.log.read_text().split() if self.log.exists() else []

    def forget(self) -> World:
        """Empty the log that `ran` reads."""
        self.log.unlink(missing_ok=True)
        return self


def _can_be_warm(environ: Mapping[str, str]) -> bool:
    return "NYL_EXE" not in os.environ and not any(each.startswith(_READ_DURING_IMPORTS) for each in environ)


def _selecting(arguments: Sequence[str | Path]) -> list[str | Path]:
    selected = any(each in ("-e", "-l", "-g") for each in arguments)
    return list(arguments) if selected else ["-e", "dev", *arguments]
