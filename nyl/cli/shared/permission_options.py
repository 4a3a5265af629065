"""Options that allow deletions and approve changes."""

from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar

import click

from nyl.cli.shared.options import (
    allow_dependents_option,
    allow_incomplete_option,
    names_value,
    single_option,
    text_value,
    with_options,
)

_Result = TypeVar("_Result")


_LIFECYCLE = (
    click.option("--allow-teardown", is_flag=True, help="Tear down the units that left the ownership set."),
    click.option(
        "--allow-teardown-of",
        multiple=True,
        type=text_value,
        metavar="UNIT",
        help="Like --allow-teardown, but only for this unit; repeatable. With several environments: ENV/UNIT.",
    ),
    allow_dependents_option,
    allow_incomplete_option,
    click.option("--leaving", is_flag=True, help="Act only on the units outside the ownership set."),
)


def lifecycle_options(function: Callable[..., _Result]) -> Callable[..., _Result]:
    """Add the `--allow-*` options and `--leaving`, passed to the command as `deletions`."""

    @wraps(function)
    def wrapper(
        *,
        allow_teardown: bool,
        allow_teardown_of: tuple[str, ...],
        allow_dependents: bool,
        allow_incomplete: bool,
        leaving: bool,
        **others: Any,
    ) -> _Result:
        from nyl.engine.model.requests import DeletionChoice

        choice = DeletionChoice(allow_teardown, allow_dependents, allow_incomplete, leaving, allow_teardown_of)
        return function(deletions=choice, **others)

    return with_options(wrapper, _LIFECYCLE)


_APPROVALS = (
    click.option(
        "--approve",
        "approve",
        multiple=True,
        type=text_value,
        metavar="UNIT[=DIGEST]",
        help="Approve this unit, or only its change with this digest; repeatable. With several environments: "
        "ENV/UNIT[=DIGEST].",
    ),
    click.option(
        "--approve-all", is_flag=True, help="Approve all units that are awaiting approval, without checking digests."
    ),
)
_APPROVERS = (
    single_option(
        "--approved-by",
        type=names_value,
        default="",
        metavar="NAME,…",
        help="Approvers to record.  [default: looked up in CI; the Git user on a workstation]",
    ),
    single_option(
        "--approval-source",
        type=text_value,
        metavar="URL",
        help="URL of the approval record.  [default: the CI run's URL]",
    ),
)


def approver_options(function: Callable[..., _Result]) -> Callable[..., _Result]:
    """Add `--approved-by` and `--approval-source`."""
    return with_options(function, _APPROVERS)


def approval_options(function: Callable[..., _Result]) -> Callable[..., _Result]:
    """Add the approval options, passed to the command as `approval`."""

    @wraps(function)
    def wrapper(
        *,
        approve: tuple[str, ...],
        approve_all: bool,
        approved_by: tuple[str, ...],
        approval_source: str | None,
        **others: Any,
    ) -> _Result:
        from nyl.engine.model.requests import ApprovalChoice

        choice = ApprovalChoice(approve, approve_all, approved_by, approval_source)
        if (choice.by or choice.source) and not choice.any:
            raise click.UsageError("--approved-by and --approval-source require --approve UNIT or --approve-all.")
        return function(approval=choice, **others)

    return with_options(approver_options(wrapper), _APPROVALS)
