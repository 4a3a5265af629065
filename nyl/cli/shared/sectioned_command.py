"""The class of the commands whose help lists their options in sections."""

from collections.abc import Sequence
from typing import Any

import click

_ARGUMENTS_META_KEY = "nyl.arguments"
_COMMON_SECTION = "Options"
_HELP_SECTIONS = {
    "Selection and source options": "--selector --group --source --base",
    "Release input options": "--input --inputs --application-group --defaults-only",
    "Promotion options": "--promote --revision --state-revision --expect-sequence --evidence --ignore-attestation "
    "--allow-rejected",
    "Teardown options": "--allow-teardown-of --allow-dependents --allow-incomplete --leaving --confirm-removed",
    "Approval options": "--approve-all --approved-by --approval-source --plan --shown --no-destroy --end-rollback "
    "--drop-hotfix",
    "Run options": "--concurrency --fail-fast --reapply --ignore-freeze --reason --author --wait-lease --local",
    "Download options": "--offline --refresh --no-cache",
    "Exit code options": "--fail-on-leaving --detailed-exitcode",
    "Output options": "--report --progress --quiet-unit-output --unit-log-dir",
}


class SectionedCommand(click.Command):
    """A command whose help lists the common options first, and the others in `_HELP_SECTIONS`."""

    def __init__(self, *arguments: Any, common: Sequence[str] = (), **options: Any) -> None:
        """`common` lists the flags that are common for this command, although they have a section."""
        super().__init__(*arguments, **options)
        self._common = common

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Keep the arguments for `typed_arguments`, because parsing consumes them."""
        ctx.meta[_ARGUMENTS_META_KEY] = tuple(args)
        return super().parse_args(ctx, args)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options by section."""
        titles = {flag: title for title, flags in _HELP_SECTIONS.items() for flag in flags.split()}
        titles |= dict.fromkeys(self._common, _COMMON_SECTION)
        sections: dict[str, list[tuple[str, str]]] = {title: [] for title in (_COMMON_SECTION, *_HELP_SECTIONS)}
        for parameter in self.get_params(ctx):
            if isinstance(parameter, click.Option) and (record := parameter.get_help_record(ctx)):
                sections[titles.get(parameter.opts[-1], _COMMON_SECTION)].append(record)
        for title, records in sections.items():
            if records:
                with formatter.section(title):
                    formatter.write_dl(records)


def typed_arguments() -> list[str]:
    """Return the words that follow the name of the current `SectionedCommand`."""
    return list(click.get_current_context().meta[_ARGUMENTS_META_KEY])
