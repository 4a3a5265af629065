"""Options and output shared by the commands that render a manifest tree or a single Release."""

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any

import click
from msgspec import Struct

from nyl.cli.shared.name_completion import target_names
from nyl.cli.shared.options import single_option, with_options
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.streams import print_utf8, stdout_is_a_terminal
lazy from nyl.engine.model.results import Report
lazy from nyl.engine.trees.requests import ReleaseRequest
lazy from nyl.kubernetes.declared.session import RenderOptions
lazy from nyl.report.report_files import Target
lazy from nyl.report.terminal import lines

_RELEASE = (
    click.argument("file", type=click.Path(path_type=Path), metavar="FILE"),
    single_option(
        "--target",
        metavar="TARGET",
        shell_complete=target_names,
        help="The DeploymentTarget.  [default: none, with empty values]",
    ),
    click.option(
        "--input",
        "inputs",
        multiple=True,
        metavar="NAME=JSON",
        help="Override an input with a JSON value (quote strings); repeatable.",
    ),
    single_option(
        "--inputs",
        "inputs_file",
        type=click.Path(path_type=Path),
        metavar="FILE",
        help="Read input overrides from a YAML or JSON file. --input takes precedence.",
    ),
    single_option(
        "--application-group",
        "group",
        metavar="GROUP",
        help="Use this ApplicationGroup's input bindings.  [default: the group that contains FILE]",
    ),
    click.option("--defaults-only", is_flag=True, help="Ignore input bindings and use only defaults and overrides."),
    click.option(
        "--only-kind",
        "kinds",
        multiple=True,
        metavar="KIND",
        help="Only objects of this kind, such as Deployment or deployment.apps; repeatable.",
    ),
    click.option("--offline", is_flag=True, help="Use cached sources without contacting remotes."),
)


class TreeChoice(Struct, frozen=True):
    """The target to render and its cache settings."""

    target: str | None
    offline: bool
    refresh: bool
    no_cache: bool

    @property
    def options(self) -> RenderOptions:
        """The render options."""
        return RenderOptions(self.offline, self.refresh, self.no_cache)


target_option = single_option(
    "--target", metavar="TARGET", shell_complete=target_names, help="The DeploymentTarget.  [default: the only one]"
)
offline_option = click.option("--offline", is_flag=True, help="Use cached sources without contacting remotes.")
refresh_option = click.option("--refresh", is_flag=True, help="Download cached sources again.")
no_cache_option = click.option("--no-cache", is_flag=True, help="Render without using cached results.")
context_option = single_option(
    "--context", metavar="CONTEXT", help="The kubeconfig context.  [default: the Cluster's spec.live.context]"
)

_TREE = (target_option, offline_option, refresh_option, no_cache_option)


def tree_options[ResultT](function: Callable[..., ResultT]) -> Callable[..., ResultT]:
    """Add `--target`, `--offline`, `--refresh` and `--no-cache`, passed as `tree`."""

    @wraps(function)
    def wrapper(*, target: str | None, offline: bool, refresh: bool, no_cache: bool, **others: Any) -> ResultT:
        return function(tree=TreeChoice(target, offline, refresh, no_cache), **others)

    return with_options(wrapper, _TREE)


def release_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the argument and options that `release_request` takes."""
    return with_options(function, _RELEASE)


def release_request(
    file: Path,
    target: str | None,
    inputs: Sequence[str],
    inputs_file: Path | None,
    group: str | None,
    defaults_only: bool,
    kinds: Sequence[str],
    offline: bool,
    context: str | None = None,
) -> ReleaseRequest:
    """Build the request. Raises a usage error for conflicting options."""
    if group is not None and target is None:
        raise click.UsageError("--application-group requires --target.")
    if group is not None and defaults_only:
        raise click.UsageError("--application-group cannot be combined with --defaults-only.")
    options = RenderOptions(offline=offline)
    return ReleaseRequest(file, target, options, inputs, inputs_file, group, defaults_only, kinds, context)


def text_view(output: str, targets: Sequence[Target]) -> View:
    """Return a view that prints `details.text`, escaping control characters on a terminal only."""

    def text(report: Report) -> str:
        content = str(report.details.get("text", ""))
        return "".join(f"{line}\n" for line in lines(content)) if stdout_is_a_terminal() else content

    print_utf8()  # sets the encoding of piped stdout
    return View(Form(output), targets, as_text=text, is_data=True)
