"""The `nyl hooks` commands, which manage a Git pre-push hook that validates projects.

Users run `install`, `uninstall` and `status`. The hidden commands run during `git push`: the installed hook calls
`pre-push`, and the pre-commit framework calls `pre-commit-push`. Both pass the pushed refs to `nyl.cli.pre_push`.
The hidden `validate` is a pre-commit hook that checks the working tree instead.
"""

import os
from collections.abc import Callable, Mapping
from typing import Any

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.options import output_option
from nyl.core.exits import Exit
from nyl.core.system import surroundings
from nyl.git.repository import Repository
lazy from nyl.cli.pre_push import check
lazy from nyl.cli.shared.output import Form, emit
lazy from nyl.core.streams import write_err
lazy from nyl.engine.commands.hook.pre_push import Push, check_push_from
lazy from nyl.engine.model.results import Report, ReportKind
lazy from nyl.git.client_hooks.installation import (
    HookState,
    HookStatus,
    install,
    receives_pushed_refs,
    status,
    uninstall,
)
lazy from nyl.git.refs import PushedRef, parse_push
lazy from nyl.report.terminal import wrapped

command = LazyGroup(
    "hooks",
    {
        "install": Entry(__name__, "Install the pre-push hook.", function="install_command"),
        "uninstall": Entry(__name__, "Remove the hook and restore the previous one.", function="uninstall_command"),
        "status": Entry(__name__, "Show whether the hook is installed.", function="status_command"),
        "pre-push": Entry(__name__, "Run the Git pre-push hook.", hidden=True, function="pre_push_command"),
        "pre-commit-push": Entry(
            __name__, "Run the pre-commit framework's pre-push hook.", hidden=True, function="pre_commit_push_command"
        ),
        "validate": Entry("nyl.cli.pre_push", "Check every project of the working tree.", hidden=True),
    },
    help="Manage the Git hook that validates projects before they are pushed.",
    epilog=examples("nyl hooks install"),
)


@click.command("install", epilog=examples("nyl hooks install"))
@click.option("--force", is_flag=True, help="Install even if other repositories share the hooks directory.")
@output_option
def install_command(force: bool, output: str) -> Exit:
    """Install the pre-push hook. Supports core.hooksPath and linked working trees.

    An existing hook is kept and runs before nyl's check.

    To share the hook, run `git config core.hooksPath .githooks` and this command in each clone, and commit
    `.githooks/pre-push`.
    """
    return _report_hooks("install", output, lambda repository: _state_of(install(repository, shared=force)))


@click.command("uninstall", epilog=examples("nyl hooks uninstall"))
@output_option
def uninstall_command(output: str) -> Exit:
    """Remove the pre-push hook and restore the previous one."""
    return _report_hooks(
        "uninstall",
        output,
        lambda repository: {"removed": list(map(str, uninstall(repository))), **_state_of(status(repository))},
    )


@click.command("status", epilog=examples("nyl hooks status"))
@output_option
def status_command(output: str) -> Exit:
    """Show whether the pre-push hook is installed.

    The state is installed, called (by another hook), other-hook or absent.
    """
    return _report_hooks("status", output, lambda repository: _state_of(status(repository)))


@click.command("pre-push", hidden=True)
@click.argument("remote", default="")
@click.argument("url", default="")
def pre_push_command(remote: str, url: str) -> Exit:
    """Validate a push to REMOTE at URL, reading its refs from stdin. Exits 0 to allow the push."""
    pushed_refs = parse_push(_standard_input())
    return check(remote, url, pushed_refs or _refs_for_empty_input())


@click.command("pre-commit-push", hidden=True)
def pre_commit_push_command() -> Exit:
    """Validate the ref in the PRE_COMMIT_* environment variables, or else HEAD."""
    environ = surroundings().environ
    remote_ref = environ.get("PRE_COMMIT_REMOTE_BRANCH") or "HEAD"
    new_revision = environ.get("PRE_COMMIT_TO_REF") or environ.get("PRE_COMMIT_LOCAL_BRANCH") or "HEAD"
    old_revision = environ.get("PRE_COMMIT_FROM_REF") or None
    remote = environ.get("PRE_COMMIT_REMOTE_NAME", "")
    url = environ.get("PRE_COMMIT_REMOTE_URL", "")
    return check(remote, url, [PushedRef(remote_ref, new_revision, old_revision)])


def _report_hooks(verb: str, output: str, act: Callable[[Repository], Mapping[str, Any]]) -> Exit:
    """Run a hook operation in the current repository and print its result."""
    process = surroundings()
    repository = Repository.discover(process.cwd, process.environ, process.clock)
    report = Report(ReportKind.OPERATION, operation=f"hooks-{verb}", details=act(repository))
    if verb == "install":
        return emit(report, Form(output), as_text=_installed_text, secrets=())
    return emit(report, Form(output), secrets=())


def _installed_text(report: Report) -> str:
    details = report.details
    hook = details["hook"]
    if details["state"] == HookState.INSTALLED:
        sentences = [f"Installed the pre-push hook at {hook}."]
    elif details["state"] == HookState.CALLED:
        sentences = [f"The pre-push hook at {hook} runs nyl."]
    else:
        sentences = [f"Git does not run nyl's pre-push hook. Check that {hook} is executable and calls it."]
    if "before" in details:
        sentences.append(f"Your previous hook, now at {details['before']}, runs first.")
    if "misplaced" in details:
        sentences.append(f"Git does not run the copy at {details['misplaced']}.")
    return "".join(f"{row}\n" for sentence in sentences for row in wrapped(sentence))


def _state_of(status: HookStatus) -> dict[str, str]:
    """Return the report's details. `before` is the user's previous hook, and `misplaced` is a copy that Git ignores."""
    fields = {"state": status.state.value, "hook": status.hook, "before": status.before, "misplaced": status.misplaced}
    return {name: str(value) for name, value in fields.items() if value is not None}


def _standard_input() -> bytes:
    if os.isatty(0):
        return b""
    with open(0, "rb", closefd=False) as stream:
        return stream.read()


def _refs_for_empty_input() -> tuple[PushedRef, ...]:
    """Return the refs to check when stdin lists none.

    nyl's own hook script always forwards Git's list of refs, so with that script there is nothing to push. Otherwise, a
    hook manager or an earlier command may have consumed the list, and HEAD is checked instead.
    """
    process = surroundings()
    # `check_push_from` looks for the repository in the current directory, and then in GIT_DIR. With a push that has no
    # refs, it only does this search and validates nothing.
    empty_push = Push("", "", ())
    repository, _ = check_push_from(process.cwd, process.environ, process.clock, empty_push)
    if receives_pushed_refs(repository):
        return ()
    write_err(
        "nyl: warning: received no refs on standard input, so only HEAD is checked. Unless there is nothing to push, "
        "forward Git's input to nyl (lefthook: `use_stdin: true`).\n"
    )
    head = repository.resolve("HEAD")
    return (PushedRef("HEAD", head, None),) if head else ()
