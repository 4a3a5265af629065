"""Install, uninstall and inspect the pre-push hook in a repository's hooks directory."""

import os
import re
import shlex
import sys
from enum import StrEnum
from itertools import product
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import write_atomically
from nyl.git.process import command_failed
from nyl.git.repository import Repository

_HOOK = "pre-push"
_LINE = f'nyl hooks {_HOOK} "$@"'
"""The command that calls nyl from a third-party hook."""

_LEFTHOOK_SCRIPTS = f".lefthook/{_HOOK}"
"""lefthook always runs scripts, but skips commands if the current branch has no changed files."""

_HOOKS_ON = "unset core.hooksPath, or set it to .git/hooks for this repository: git config core.hooksPath .git/hooks"

_TEMPLATE = Path(__file__).with_name(_HOOK)
_PATHS_FILE = "nyl-hook-paths"
"""The file in the Git directory from which a hook in the working tree reads the paths to Python and nyl."""

_NO_PATHS = b"\npython=''\n"
_MARK = b"# nyl pre-push hook"
_CALL = _LINE.removesuffix(' "$@"').encode()
_COMMENT = re.compile(rb"^[ \t]*#.*", re.MULTILINE)
_OWN_DIRECTORY = re.compile(rb"""dirname[ (]+(-- )?"?(\$\{?(0|BASH_SOURCE)|__file__)|\$\{0%/\*\}""")
_OWN_NAME = re.compile(
    rb"""
    \$\{?0 | BASH_SOURCE | ZSH_ARGZERO | PROGRAM_NAME | FindBin | (?i:__file) | argv\[0\] | process\.argv | import\.meta
    | (^|[;&|{(]|\bthen|\bdo|\belse) [ \t]* (\.|source) [ \t]+ (?![ \t=]|.*/activate\b)  # A sourced file can read $0.
    | \x00  # A compiled program cannot be inspected.
    """,
    re.MULTILINE | re.VERBOSE,
)


class HookPlace(Struct, frozen=True):
    """A hooks directory. `own_lines` is the user-editable script if a hook manager generates the directory."""

    folder: Path
    is_shared: bool
    """Whether the directory is outside the repository, so other repositories may use it."""
    own_lines: Path | None = None
    lefthook_files: tuple[Path, ...] = ()
    """The configuration files of lefthook, which replaces hooks that it did not write."""

    @property
    def hook(self) -> Path:
        """The pre-push hook that Git runs."""
        return self.folder / _HOOK

    @property
    def legacy(self) -> Path:
        """The path to which pre-commit moves an existing hook, which it runs first."""
        return self.folder / f"{_HOOK}.legacy"

    @property
    def before(self) -> Path:
        """The path to which nyl moves an existing hook."""
        return self.folder / f"{_HOOK}.before-nyl"


class HookState(StrEnum):
    """Which pre-push hook Git runs."""

    INSTALLED = "installed"
    CALLED = "called"
    """Git runs another hook, which calls nyl or nyl's hook."""
    FOREIGN = "other-hook"
    """Git runs another hook."""
    ABSENT = "absent"


class HookStatus(Struct, frozen=True):
    """The installed hooks. `before` runs ahead of nyl's hook; `misplaced` is a copy that Git does not run."""

    hook: Path
    state: HookState
    before: Path | None = None
    misplaced: Path | None = None


def install(repository: Repository, *, shared: bool) -> HookStatus:
    """Install the hook, chaining any existing hook before it. Idempotent, even if pre-commit has wrapped it.

    Raises NYL-HOOK-REFUSED if the hook would be overwritten, if other repositories use the directory and `shared` is
    false, or if the existing hook cannot be moved safely. None of these is an error if that hook already calls nyl.
    """
    place = _hook_place(repository)
    current = status(repository)
    is_tracked = _is_tracked(repository, place.hook)
    is_committed = is_tracked and (current.before is None or _is_tracked(repository, current.before))
    if is_committed and current.state is HookState.INSTALLED:
        _record_paths(repository)
        if _NO_PATHS not in _content(place.hook):  # Earlier releases wrote local paths here too.
            _write_hook(place.hook, _TEMPLATE.read_bytes())
        return current
    try:
        _check_place(place, shared=shared)
        _check_movable(place, is_tracked)
    except NylError:
        if current.state is HookState.CALLED:
            return current
        raise
    if _is_nyl_hook(place.legacy):
        return current
    place.folder.mkdir(parents=True, exist_ok=True)
    if _exists(place.hook) and not _is_nyl_hook(place.hook):
        if _exists(place.before):
            raise NylError(
                Code.HOOK_REFUSED,
                f"Cannot install the pre-push hook: {place.hook} must move to {place.before}, which already exists.",
                f"merge both hooks into {place.hook}, remove {place.before}, and run `nyl hooks install` again",
            )
        place.hook.rename(place.before)
    if _is_in_worktree(repository, place.folder):
        _record_paths(repository)
        _write_hook(place.hook, _TEMPLATE.read_bytes())
    else:
        _write_hook(place.hook, _hook_script())
    return status(repository)


def status(repository: Repository) -> HookStatus:
    """Report which pre-push hook Git runs."""
    active, *others = _places(repository)
    misplaced = next((place.hook for place in others if _is_nyl_hook(place.hook)), None)
    if _is_nyl_hook(active.hook) and os.access(active.hook, os.X_OK):
        before = active.before if _exists(active.before) else None
        return HookStatus(active.hook, HookState.INSTALLED, before, misplaced)
    if os.access(active.hook, os.X_OK):
        for file in (active.own_lines or active.hook, *_run_by_lefthook(repository, active)):
            if _CALL in _code(file) or _is_nyl_hook(active.legacy):
                return HookStatus(file, HookState.CALLED, None, misplaced)
    state = HookState.FOREIGN if _exists(active.hook) else HookState.ABSENT
    return HookStatus(active.hook, state, None, misplaced)


def uninstall(repository: Repository) -> tuple[Path, ...]:
    """Remove nyl's hooks, restore the previous ones, and return the affected paths."""
    places = _places(repository)
    installed = {hook: place.before for place in places for hook in (place.hook, place.legacy) if _is_nyl_hook(hook)}
    for hook, before in installed.items():
        if _exists(before):
            before.rename(hook)
        else:
            hook.unlink()
    (repository.common_dir / _PATHS_FILE).unlink(missing_ok=True)
    return tuple(installed)


def receives_pushed_refs(repository: Repository) -> bool:
    """Return whether nyl's own hook is active. It always forwards Git's list of pushed refs."""
    place = _hook_place(repository)
    return _is_nyl_hook(place.hook) or _is_nyl_hook(place.legacy)


def _hook_place(repository: Repository) -> HookPlace:
    """Query Git for the active hooks directory. Raises NYL-HOOK-REFUSED if core.hooksPath is empty."""
    arguments = ("rev-parse", "--path-format=absolute", "--git-path", "hooks")
    cwd = repository.root or repository.git_dir
    git = repository.gateway.with_users_hooks()
    result = git.run(repository.command(*arguments), cwd)
    if result.code != 0:
        setting = git.run(repository.command("config", "--get", "core.hooksPath"), cwd)
        if setting.code == 0 and not setting.stdout.strip():
            raise _refused("hooks are disabled because core.hooksPath is empty", _HOOKS_ON)
        raise command_failed(arguments, result)
    return _place_at(repository, Path(os.fsdecode(result.stdout).rstrip("\n")))


def _refused(reason: str, fix: str) -> NylError:
    return NylError(Code.HOOK_REFUSED, f"Cannot install the pre-push hook: {reason}.", fix)


def _place_at(repository: Repository, folder: Path) -> HookPlace:
    """Describe a hooks directory in relation to a repository."""
    roots = [root for root in (repository.root, repository.common_dir, repository.git_dir) if root is not None]
    is_shared = not any(folder.resolve().is_relative_to(root.resolve()) for root in roots)
    return HookPlace(folder, is_shared, _husky_lines(folder), _lefthook_files(repository.root))


def _husky_lines(folder: Path) -> Path | None:
    """Return the user-editable pre-push script if Husky manages the directory."""
    if folder.name == "_" and (folder.parent.name == ".husky" or (folder / "husky.sh").exists()):
        return folder.parent / _HOOK
    return folder / _HOOK if (folder / "_" / "husky.sh").exists() else None


def _lefthook_files(root: Path | None) -> tuple[Path, ...]:
    names = product(("", ".", ".config/"), ("lefthook.", "lefthook-local."), ("yml", "yaml", "toml", "json", "jsonc"))
    return tuple(file for parts in names if root and (file := root / "".join(parts)).is_file())


def _is_tracked(repository: Repository, file: Path) -> bool:
    return bool(repository.git("--literal-pathspecs", "ls-files", "--", str(file.parent.resolve() / file.name)).stdout)


def _is_in_worktree(repository: Repository, folder: Path) -> bool:
    """Return whether `git add` can reach the files of a directory."""
    root = repository.root
    resolved = folder.resolve()
    is_private = resolved.is_relative_to(repository.common_dir.resolve())
    return root is not None and resolved.is_relative_to(root.resolve()) and not is_private


def _check_place(place: HookPlace, *, shared: bool) -> None:
    """Raise NYL-HOOK-REFUSED if the directory is generated, disabled, or shared while `shared` is false."""
    if place.own_lines is not None:
        raise _refused(
            f"Husky regenerates the hooks in {place.folder}",
            f"add this line to {place.own_lines}: {_LINE}",
        )
    if place.lefthook_files:
        raise _refused(
            f"lefthook replaces the hooks in {place.folder}",
            f"write `{_LINE}` to {_LEFTHOOK_SCRIPTS}/nyl.sh, add `nyl.sh: {{runner: sh, use_stdin: true}}` to "
            f"`pre-push.scripts` in {place.lefthook_files[0]}, and run `lefthook install`",
        )
    if place.folder.exists() and not place.folder.is_dir():
        raise _refused(
            f"hooks are disabled because core.hooksPath ({place.folder}) is not a directory",
            _HOOKS_ON,
        )
    if place.is_shared and not shared:
        raise _refused(
            f"the hooks directory {place.folder.resolve()} is shared with other repositories",
            f"add this line to {place.hook}: {_LINE} || exit; or install there anyway: nyl hooks install --force",
        )


def _check_movable(place: HookPlace, is_tracked: bool) -> None:
    """Raise NYL-HOOK-REFUSED if renaming the existing hook would modify the working tree or could disable the hook."""
    is_installed = _is_nyl_hook(place.hook)
    existing = place.before if is_installed else place.hook
    if is_tracked:
        reason = f"{place.hook} is tracked by Git"
    elif os.access(existing, os.X_OK) and _OWN_NAME.search(_OWN_DIRECTORY.sub(b"", _code(existing))):
        reason = f"{existing} may depend on its file name, so running it as {place.before.name} could disable it"
    else:
        return
    restore = "run `nyl hooks uninstall`, then " if is_installed else ""
    raise NylError(
        Code.HOOK_REFUSED,
        f"Cannot install the pre-push hook: {reason}.",
        f"{restore}call nyl from {place.hook}, after any command that reads standard input: {_LINE} || exit",
    )


def _is_nyl_hook(hook: Path) -> bool:
    return not hook.is_symlink() and _MARK in _content(hook).partition(b"python=")[0]


def _content(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError:
        return b""


def _code(file: Path) -> bytes:
    return _COMMENT.sub(b"", _content(file))


def _exists(file: Path) -> bool:
    return file.is_symlink() or file.exists()


def _hook_script() -> bytes:
    """Return the script with absolute paths to Python and nyl, so that it does not depend on PATH."""
    text = _TEMPLATE.read_text(encoding="utf-8")
    for name, value in _local_paths().items():
        text = text.replace(f"{name}=''", f"{name}={shlex.quote(value)}", 1)
    return text.encode(errors="surrogateescape")


def _local_paths() -> dict[str, str]:
    return {"python": sys.executable, "package": str(Path(__file__).parents[2])}


def _record_paths(repository: Repository) -> None:
    lines = "".join(f"{path}\n" for path in _local_paths().values())
    write_atomically(repository.common_dir / _PATHS_FILE, os.fsencode(lines))


def _write_hook(hook: Path, text: bytes) -> None:
    if _content(hook) != text:
        write_atomically(hook, text)
    hook.chmod(0o755)


def _places(repository: Repository) -> list[HookPlace]:
    """Return the active hooks directory and the default one, which core.hooksPath may override."""
    active = _hook_place(repository)
    own = _place_at(repository, repository.common_dir / "hooks")
    return [active] if active.folder == own.folder else [active, own]


def _run_by_lefthook(repository: Repository, place: HookPlace) -> list[Path]:
    """Return lefthook's configuration and the scripts that it lists, if lefthook is installed."""
    if repository.root is None or b"lefthook" not in _content(place.hook):
        return []
    config = b"".join(map(_code, place.lefthook_files))
    scripts = sorted((repository.root / _LEFTHOOK_SCRIPTS).glob("*"))
    return [*place.lefthook_files, *(script for script in scripts if os.fsencode(script.name) in config)]
