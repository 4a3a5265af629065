"""The real system: a Git remote, nyl in depth-1 checkouts, the resources that it manages, and the faults."""

import fcntl
import json
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.scenarios.convergence import project
from tests.scenarios.convergence.history import Address, Commit, Declarations
from tests.scenarios.convergence.model import Effect, Resource, Resources, ViolationError
from tests.support.environment import clean_environment
from tests.support.predictions import disagreements
from tests.support.process.forks import KILLED, NO_FAULTS, Faults, Forks
from tests.support.process.processes import Invocation, run_git
from tests.support.worlds.repositories import new_bare_repository, new_repository

ENVIRONMENTS = ("dev", "prod")


class System:
    """Everything in one directory. `transcript` lists the calls of nyl, to explain a failure."""

    def __init__(self, folder: Path, forks: Forks) -> None:
        self.folder = folder
        self._forks = forks
        self.origin = folder / "origin.git"
        self.environ = clean_environment(folder / "home")
        self.transcript: list[str] = []
        self._help: dict[str, str] = {}
        new_bare_repository(self.origin)
        for name in ENVIRONMENTS:
            (folder / "cloud" / name).mkdir(parents=True)
        (folder / "scratch").mkdir()
        (folder / "effects").touch()
        (folder / "fault").write_text("\n")

    # Git

    def commit(self, declarations: Declarations, *parents: Commit, branch: str = "main") -> Commit:
        """Commit these declarations to a branch of the remote."""
        work = self._scratch()
        for path, text in project.files(declarations, self.folder / "cloud").items():
            (work / "tree" / path).parent.mkdir(parents=True, exist_ok=True)
            (work / "tree" / path).write_text(text)
        variables = {"GIT_DIR": str(self.origin), "GIT_WORK_TREE": ".", "GIT_INDEX_FILE": str(work / "index")}

        def git(*arguments: str) -> str:
            return run_git(*arguments, cwd=work / "tree", environ=self.environ | variables)

        git(*_FILTERS, "add", "-A")
        # The message differs each time, so that equal changes within a second are different commits.
        options = [word for parent in parents for word in ("-p", parent.id)]
        commit = git("commit-tree", git("write-tree"), *options, "-m", f"Change {work.name}")
        git("update-ref", f"refs/heads/{branch}", commit)
        return Commit(commit, declarations, parents)

    def checkout(self, commit: Commit, branch: str = "main") -> Path:
        """Fetch one commit into a new repository, as actions/checkout does."""
        clone, tracking = new_repository(self._scratch(), origin=f"file://{self.origin}"), f"origin/{branch}"
        fetch = ("fetch", "-q", "--no-tags", "--depth=1", "origin", f"+{commit.id}:refs/remotes/{tracking}")
        run_git(*fetch, cwd=clone, environ=self.environ)
        run_git("checkout", "-q", "-B", branch, tracking, cwd=clone, environ=self.environ)
        return clone

    # nyl

    def nyl(self, clone: Path, *arguments: str | Path, environment: str = "dev", fault: str = "") -> Invocation:
        """Run a command with JSON output. A fault applies to the resources of `environment`."""
        kind, _, unit = fault.partition(" ")
        killed = kind.startswith("kill-")
        faults = Faults(die_at=f"{kind.removeprefix('kill-')} work on {unit} #1") if killed else NO_FAULTS
        forks = self._forks
        with self._injected(fault, self._tfstate(environment)):
            words = (*arguments, "-o", "json")
            result = forks.wait(forks.start(words, cwd=clone, environ=self.environ, faults=faults, hurries=True))
            if result.code == KILLED:
                forks.settle()
        self.transcript.append(summary(result))
        assert "NYL-INTERNAL" not in result.stdout, result.stdout
        return result

    def accepts(self, command: str, option: str) -> bool:
        """Whether nyl has an option. Jobs omit those that it lacks, so that earlier releases can be tested too."""
        if command not in self._help:
            call = self._forks.start([command, "--help"], cwd=self.folder, environ=self.environ)
            self._help[command] = self._forks.wait(call).stdout
        return option in self._help[command]

    def save(self, document: object) -> Path:
        """Write a JSON file for `--plan` or `--shown`."""
        path = self._scratch() / "plan.json"
        path.write_text(json.dumps(document))
        return path

    @contextmanager
    def _injected(self, fault: str, tfstate: Path) -> Iterator[None]:
        offline = self.folder / "offline.git"
        with ExitStack() as undo:
            (self.folder / "fault").write_text(f"{fault}\n")
            if fault == "outage":
                self.origin.rename(offline)
            elif fault == "lock db" and tfstate.exists():
                fcntl.lockf(undo.enter_context(tfstate.open("a")), fcntl.LOCK_EX)
            elif fault == "corrupt db" and tfstate.exists():
                undo.callback(tfstate.write_bytes, tfstate.read_bytes())
                tfstate.write_text("<html>Service unavailable</html>")
            yield
        if offline.exists():
            offline.rename(self.origin)

    # Resources

    def resources(self, environment: str) -> Resources:
        """What exists now, read from the scripts' files and the OpenTofu state."""
        tfstate = self._tfstate(environment)
        found = {
            Address(file.name): Resource(file.name, file.read_text().strip())
            for file in sorted(tfstate.parent.iterdir())
            if "." not in file.name
        }
        text = tfstate.read_text() if tfstate.exists() else ""
        for resource in json.loads(text)["resources"] if text else ():
            for instance in resource["instances"]:
                attributes = instance["attributes"]
                value = (attributes["input"] or attributes["triggers_replace"])["value"]
                found[Address("db", resource["name"])] = Resource(attributes["id"], value)
        return found

    def take_effects(self) -> tuple[Effect, ...]:
        """The scripts that started since the last call."""
        log = self.folder / "effects"
        effects = tuple(Effect(*line.split()) for line in log.read_text().splitlines())
        log.write_text("")
        return effects

    def _tfstate(self, environment: str) -> Path:
        return self.folder / "cloud" / environment / "db.tfstate"

    def _scratch(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.folder / "scratch"))

    # Copies

    def copy_to(self, backup: Path) -> None:
        shutil.copytree(self.folder, backup, symlinks=True, ignore=lambda path, names: _unneeded(Path(path), names))

    def restore(self, backup: Path) -> None:
        """Return to a copy. The directory stays the same, because backends have absolute paths."""
        shutil.rmtree(self.folder)
        shutil.copytree(backup, self.folder, symlinks=True)
        self.transcript = []


_FILTERS = [word for name, clean in project.FILTERS.items() for word in ("-c", f"filter.{name}.clean={clean}")]


def _unneeded(directory: Path, names: list[str]) -> list[str]:
    return names if directory.name == "scratch" else []


def report(result: Invocation) -> dict:
    """A command's report, or an empty one if it was killed."""
    return json.loads(result.stdout) if result.stdout else {}


def rows(document: dict, environment: str) -> dict[str, dict]:
    """The units of a report, by name."""
    return document.get("environments", {}).get(environment, {}).get("units", {})


def check_prediction(plan: dict, run: dict) -> None:
    """Raise ViolationError unless a run did what its plan said. Both must start from the same commit and state."""
    for each in disagreements(plan, run):
        if not each.is_known_limit:
            raise ViolationError(each.kind, f"{each.unit}\n    plan: {each.planned}\n    run: {each.result}")


def summary(result: Invocation) -> str:
    """A command with its exit code, the units that had work, and its diagnostics."""
    document = report(result)
    words = [word for word in result.argv[:-2] if not word.startswith("/")]
    lines = [f"{' '.join(words)}: exit {result.code}"]
    for environment in document.get("environments", ()):
        for name, row in rows(document, environment).items():
            verdict = row.get("result") or row.get("action") or row.get("state")
            if verdict not in ("none", "current"):
                lines.append(f"    {name}: {verdict} {row.get('detail', '')[:200]}".rstrip())
    lines += [f"    {each['code']}: {each['message'][:300]}" for each in document.get("diagnostics", ())]
    return "\n  ".join(lines)
