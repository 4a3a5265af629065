"""A commit graph that a test module writes once. Each test gets its own refs, which costs only one Git process."""

from collections.abc import Mapping
from pathlib import Path

from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.repository import Repository
from tests.git.building import ME, PatientClock
from tests.support.environment import clean_environment
from tests.support.process.processes import run_git
from tests.support.worlds.repositories import new_bare_repository, new_repository

Files = Mapping[str, str | None]
"""Contents by path. None deletes a file."""


class NamedCommits(dict[str, str]):
    """Commit IDs by name. The commit `lost` exists nowhere."""

    def __init__(self, directory: Path) -> None:
        super().__init__(lost="1" * 40)
        self.environ = clean_environment(directory / "home")
        self._store = new_bare_repository(directory / "store.git")
        self._writer = CommitWriter(self.open(self._store))

    def add(self, commits: Mapping[str, Files], message: str = "") -> NamedCommits:
        """Write commits, oldest first. The key `merge: left right` gives a commit's name and its parents."""
        names = []
        specs = []
        for key, files in commits.items():
            name, _, parents = key.partition(":")
            ids = tuple(self.get(parent) or Earlier(names.index(parent)) for parent in parents.split())
            changes = {path: None if text is None else text.encode() for path, text in files.items()}
            specs.append(CommitSpec(f"{name}\n\n{message}\n".encode(), ME, len(self) + len(names), ids, changes))
            names.append(name)
        self.update(zip(names, self._writer.write(specs), strict=True))
        return self

    def add_snapshot(self, base: str) -> NamedCommits:
        """Write `BASE-snapshot`, an empty commit that looks like one of --worktree."""
        return self.add({f"{base}-snapshot": {}}, f"Nyl-Worktree-Base: {self[base]}")

    def repository(self, directory: Path, refs: Mapping[str, str]) -> Path:
        """Create a repository that has every commit, and no remote. A short name in `refs` is a branch."""
        new_repository(directory)
        (directory / ".git/objects/info/alternates").write_text(str(self._store / "objects"))
        full_names = {ref if ref.startswith("refs/") else f"refs/heads/{ref}": name for ref, name in refs.items()}
        updates = "".join(f"create {ref} {self[name]}\n" for ref, name in full_names.items())
        run_git("update-ref", "--stdin", cwd=directory, environ=self.environ, stdin=updates)
        return directory

    def clone(self, origin: Path, *options: str) -> Path:
        """Clone a repository into the directory `clone` next to it."""
        self.git(origin.parent, "clone", "-q", "--template=", *options, f"file://{origin}", "clone")
        return origin.with_name("clone")

    def switch(self, directory: Path, name: str, branch: str | None = None) -> None:
        """Check out a commit, and reset `branch` to it. Without a branch, HEAD is detached."""
        position = ("-C", branch) if branch else ("--detach",)
        self.git(directory, "switch", "-qf", *position, self[name])

    def git(self, directory: Path, *arguments: str) -> str:
        return run_git(*arguments, cwd=directory, environ=self.environ)

    def open(self, directory: Path) -> Repository:
        return Repository.discover(directory, self.environ, PatientClock())

    def name_of(self, commit: str | None) -> str | None:
        return next((name for name, each in self.items() if each == commit), commit)
