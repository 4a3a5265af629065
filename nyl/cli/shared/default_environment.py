"""The default for `-e` in a project with a single environment."""

import click

lazy from nyl.action.github_run import require_trusted_checkout
lazy from nyl.core.codes import Code
lazy from nyl.core.diagnostics import NylError
lazy from nyl.core.streams import kept_stdout
lazy from nyl.core.system import surroundings
lazy from nyl.core.text import enumerated
lazy from nyl.engine.prepare.repository.workspace import Workspace


def only_environment(options: str = "-e ENV", *, check_checkout: bool = False) -> str:
    """Return the project's only environment, or raise a usage error that suggests `options`.

    With `check_checkout`, reject an untrusted GitHub Actions checkout before loading the project.
    """
    usage = f"Select an environment with {options}."
    process = surroundings()
    try:
        workspace = Workspace.open(process.cwd, process.environ, process.clock, lambda _event: None)
    except NylError as error:
        if error.diagnostic.code is not Code.PROJECT_MISSING:
            raise
        raise NylError(Code.USAGE, error.diagnostic.message, error.diagnostic.fix) from error
    if check_checkout:
        require_trusted_checkout(workspace)
    with kept_stdout():
        names = sorted(workspace.worktree.environments)
    if not names:
        raise click.UsageError("The project has no environments. Add one with `nyl create environment NAME`.")
    if len(names) > 1:
        raise click.UsageError(f"{usage} Available environments: {enumerated(names, 10)}.")
    return names[0]
