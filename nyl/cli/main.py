"""The `nyl` entry point, which converts every outcome to output and an exit code."""

import os
import sys
from collections.abc import Sequence
lazy import gc
lazy from contextlib import suppress

lazy import click

lazy from nyl.cli.completion import register_shells
lazy from nyl.cli.root import root
lazy from nyl.cli.shared.diagnosis import diagnose
lazy from nyl.cli.shared.option_values import target_value
lazy from nyl.cli.shared.output import Form, emit
lazy from nyl.cli.shared.raw_arguments import named_reports, operation_name, report_kind, wants_json
lazy from nyl.cli.shared.step_context import StepContext
lazy from nyl.cli.signals import ignore_signals, interrupting_signals, restoring_signals
lazy from nyl.core.streams import prepare_streams, write_err, write_out
lazy from nyl.engine.model.results import Report
lazy from nyl.report.report_files import Target

_OBJECTS_BETWEEN_COLLECTIONS = 200_000


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command line (default: `sys.argv`) and return its exit code. Never raises.

    Signals are ignored once the result is known, so the process should exit afterwards.
    """
    if arguments is None:
        _ensure_utf8()
    return run_command_line(sys.argv[1:] if arguments is None else arguments)


def run_command_line(arguments: Sequence[str], step: StepContext | None = None) -> int:
    """Run a command line like `main`. The GitHub Action passes `step`."""
    try:
        return _run(list(arguments), step)
    finally:
        _prepare_exit()


def run_and_continue(arguments: Sequence[str]) -> int:
    """Run a command line like `main`, in a process that does further work afterwards."""
    with restoring_signals():
        code = _run(list(arguments))
    gc.collect()  # automatic collections are rare, so the memory of several commands would add up
    return code


def _ensure_utf8() -> None:
    """Restart in Python's UTF-8 mode under an ASCII locale, which cannot encode other paths and arguments."""
    is_program = __name__ == "__main__" or sys.argv[0].rpartition("/")[2] == "nyl"
    if is_program and sys.getfilesystemencoding() == "ascii":
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])


def _run(words: list[str], step: StepContext | None = None) -> int:
    # The lazy imports are resolved inside the try block, so that an interrupt during startup is reported.
    try:
        with interrupting_signals():
            return _command(words, step)
    except SystemExit:  # click exits after shell completion and on a broken pipe
        return 0
    except (Exception, KeyboardInterrupt) as error:
        return _fail(error, words)


def _command(words: list[str], step: StepContext | None) -> int:
    _prepare_process()  # before the imports, which would otherwise trigger several garbage collections
    if "_NYL_COMPLETE" in os.environ:  # noqa: TID251 -- click reads it there too
        register_shells()
    result = root.main(args=words, prog_name="nyl", standalone_mode=False, obj=step)
    ignore_signals()
    _flush_stdout()
    return int(result or 0)


def _prepare_process() -> None:
    # Thousands of documents stay alive until exit. Scanning them repeatedly for cycles costs more than
    # processing them.
    gc.set_threshold(_OBJECTS_BETWEEN_COLLECTIONS)
    prepare_streams()


def _flush_stdout() -> None:
    write_out("")  # every write flushes, and raises NYL-REPORT-UNWRITABLE if that fails


def _prepare_exit() -> None:
    # Skip the interpreter's final garbage collection; the OS is about to reclaim the memory.
    gc.freeze()

    # Flush or discard buffered progress, because a failed flush at exit would change the exit code.
    write_err("")


def _fail(error: BaseException, words: list[str]) -> int:
    ignore_signals()
    report = Report(report_kind(words), diagnostics=diagnose(error, words), operation=operation_name(words))
    return int(emit(report, Form.JSON if wants_json(words) else Form.TEXT, _report_files(words), secrets=()))


def _report_files(words: list[str]) -> list[Target]:
    """Return the valid `--report` files, even if the rest of the command line is invalid. Only `status` has HTML."""
    targets = []
    for text in named_reports(words):
        with suppress(click.BadParameter):
            targets.append(target_value(text, html=operation_name(words) == "status"))
    return targets


if __name__ == "__main__":
    sys.exit(main())
