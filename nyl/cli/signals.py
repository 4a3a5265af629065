"""Handle the termination signals: SIGINT (Ctrl-C), SIGTERM and SIGHUP.

* Within `interrupting_signals`, each of them raises KeyboardInterrupt.
* Within `cancelling_signals`, they cancel a run instead. The first signal gives tools such as Terraform a grace period
  in which to stop, and a second one ends that period.
* After `ignore_signals`, they have no effect.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from types import FrameType

_TERMINATION_SIGNALS = tuple(
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)
)  # Windows has no SIGHUP

_WAKE_INTERVAL_SECONDS = 0.02

_DUPLICATE_SECONDS = 0.25
"""A signal that repeats within this time counts once. `timeout` signals both its child and its process group."""


@contextmanager
def cancelling_signals(cancel: Callable[[int], None]) -> Iterator[None]:
    """Call `cancel` once for each request to stop by SIGINT, SIGTERM or SIGHUP. Requires the main thread.

    Ignored signals stay ignored, so that a run under nohup outlives its terminal.
    """
    received_at: dict[int, float] = {}

    def handle(number: int, _frame: FrameType | None) -> None:
        now = time.monotonic()
        if number in received_at and now - received_at[number] < _DUPLICATE_SECONDS:
            return
        # SIGHUP counts only as the first signal. When a terminal closes, both the shell and the kernel send it, and
        # that is not a request to end the grace period.
        is_sighup = number not in (signal.SIGINT, signal.SIGTERM)  # Windows has no `signal.SIGHUP`
        if is_sighup and received_at:
            return
        received_at[number] = now
        cancel(number)

    with restoring_signals():
        for number in _TERMINATION_SIGNALS:
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, handle)
        yield


@contextmanager
def restoring_signals() -> Iterator[None]:
    """Restore the handlers of the termination signals after the block. Requires the main thread."""
    before = {number: signal.getsignal(number) for number in _TERMINATION_SIGNALS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def ignore_signals() -> None:
    """Ignore termination signals while the result is reported. Has no effect outside the main thread."""
    if threading.current_thread() is threading.main_thread():
        for number in _TERMINATION_SIGNALS:
            signal.signal(number, signal.SIG_IGN)


@contextmanager
def interrupting_signals() -> Iterator[None]:
    """Raise KeyboardInterrupt on SIGTERM and SIGHUP instead of exiting silently.

    Preserves other handlers and ignored signals, including those set inside the block. Handlers run promptly, even if
    the main thread is blocked. Has no effect outside the main thread.
    """

    def interrupt(number: int, frame: FrameType | None) -> None:
        raise KeyboardInterrupt

    is_main_thread = threading.current_thread() is threading.main_thread()
    unhandled = [
        number for number in _TERMINATION_SIGNALS if is_main_thread and signal.getsignal(number) is signal.SIG_DFL
    ]
    try:
        for number in unhandled:
            signal.signal(number, interrupt)
        with _waking_main_thread() if is_main_thread and hasattr(signal, "pthread_kill") else nullcontext():
            yield
    finally:
        for number in unhandled:
            if signal.getsignal(number) is interrupt:
                signal.signal(number, signal.SIG_DFL)


@contextmanager
def _waking_main_thread() -> Iterator[None]:
    """Wake the main thread after each termination signal, so that it runs the signal's handler without delay.

    The kernel may deliver a signal to any thread, such as one that unblocks signals after starting a tool. Python runs
    handlers only in the main thread and does not wake it, so the signal would have no effect until the tool exits.

    A background thread therefore sends SIGURG, which is harmless by default, to the main thread until SIGURG's handler
    has run. Python runs all pending handlers together, so the termination signal is then handled too.
    """
    main = threading.get_ident()
    read_end, write_end = os.pipe()
    needs_waking = False

    def acknowledge(_number: int, _frame: FrameType | None) -> None:
        nonlocal needs_waking
        needs_waking = False

    def wake() -> None:
        nonlocal needs_waking
        with os.fdopen(read_end, "rb", buffering=0) as pipe:
            while byte := pipe.read(1):
                needs_waking = ord(byte) in _TERMINATION_SIGNALS
                # `acknowledge` is uninstalled when the block ends.
                while needs_waking and signal.getsignal(signal.SIGURG) is acknowledge:
                    signal.pthread_kill(main, signal.SIGURG)
                    time.sleep(_WAKE_INTERVAL_SECONDS)

    os.set_blocking(write_end, False)
    previous_handler = signal.signal(signal.SIGURG, acknowledge)
    # Python writes each signal's number to this pipe as one byte, whichever thread receives the signal.
    previous_fd = signal.set_wakeup_fd(write_end, warn_on_full_buffer=False)
    try:
        threading.Thread(target=wake, name="nyl-signals", daemon=True).start()
        yield
    finally:
        signal.set_wakeup_fd(previous_fd)
        signal.signal(signal.SIGURG, previous_handler)
        os.close(write_end)  # ends `wake`
