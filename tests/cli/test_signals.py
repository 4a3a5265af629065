import os
import queue
import signal
import threading
import time
from signal import SIGHUP, SIGINT, SIGTERM
from types import SimpleNamespace

import pytest

from nyl.cli.signals import cancelling_signals, interrupting_signals


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        pytest.param({0: SIGHUP, 0.01: SIGINT, 0.02: SIGTERM}, [SIGHUP, SIGINT, SIGTERM], id="different-signals"),
        pytest.param({0: SIGTERM, 0.01: SIGTERM}, [SIGTERM], id="timeout-command"),
        pytest.param({0: SIGINT, 0.2: SIGINT, 0.4: SIGINT}, [SIGINT, SIGINT], id="repeated-ctrl-c"),
        pytest.param({0: SIGHUP, 1: SIGHUP}, [SIGHUP], id="closed-terminal"),
        pytest.param({0: SIGINT, 5: SIGHUP}, [SIGINT], id="closed-after-ctrl-c"),
    ],
)
def test_each_request_to_stop_cancels_once(monkeypatch, sent, expected):
    times = list(sent)
    monkeypatch.setattr("nyl.cli.signals.time", SimpleNamespace(monotonic=lambda: times.pop(0)))
    received = []
    with cancelling_signals(received.append):
        for number in sent.values():
            signal.raise_signal(number)
    assert received == expected


def test_an_ignored_signal_stays_ignored() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    received: list[int] = []
    try:
        with cancelling_signals(received.append):
            os.kill(os.getpid(), signal.SIGHUP)
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    finally:
        signal.signal(signal.SIGHUP, before)
    assert received == []


def test_handlers_are_put_back() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with cancelling_signals(lambda _number: None):
        assert signal.getsignal(signal.SIGTERM) is not before
    assert signal.getsignal(signal.SIGTERM) is before


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_terminating_signals_interrupt_the_process(number: signal.Signals) -> None:
    before = signal.signal(number, signal.SIG_DFL)
    try:
        with pytest.raises(KeyboardInterrupt), interrupting_signals():
            os.kill(os.getpid(), number)
        assert signal.getsignal(number) is signal.SIG_DFL
    finally:
        signal.signal(number, before)


def test_ignored_signals_do_not_interrupt() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with interrupting_signals():
            os.kill(os.getpid(), signal.SIGHUP)
    finally:
        signal.signal(signal.SIGHUP, before)


def test_a_signal_that_another_thread_receives_wakes_the_main_thread() -> None:
    received: queue.SimpleQueue[int] = queue.SimpleQueue()
    handled_while_blocked = threading.Event()

    def receive() -> None:
        time.sleep(0.05)  # lets the main thread block
        signal.pthread_kill(threading.get_ident(), signal.SIGTERM)
        received.put(handled_while_blocked.wait(20))

    with interrupting_signals(), cancelling_signals(lambda _number: handled_while_blocked.set()):
        threading.Thread(target=receive).start()
        assert received.get()
