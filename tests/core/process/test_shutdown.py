"""Which signals a tool receives, and when."""

from signal import SIGINT, SIGKILL, SIGTERM

import pytest

from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.shutdown import Shutdown


def schedule(shutdown):
    sent = []
    while (at := shutdown.next_at) is not None:
        sent += [(at, number) for number in shutdown.take_due(at)]
    return sent


def test_a_script_gets_each_signal_and_one_grace_period():
    shutdown = Shutdown(30, stops_with_sigint=False)
    shutdown.request(0, SIGTERM)
    shutdown.request(5, SIGINT)
    assert schedule(shutdown) == [(0, SIGTERM), (5, SIGINT), (30, SIGKILL)]


def test_a_timeout_during_a_cancellation_does_not_abort_terraform():
    shutdown = Shutdown(30, stops_with_sigint=True)
    shutdown.request(0, SIGTERM)
    shutdown.request(5, SIGTERM)
    assert schedule(shutdown) == [(0, SIGINT), (27, SIGINT), (30, SIGKILL)]


@pytest.mark.parametrize(
    ("stops_with_sigint", "second_at", "expected"),
    [
        (False, 7.5, [(7.5, SIGTERM), (8.5, SIGKILL)]),
        (True, 7.5, [(7.5, SIGINT), (10.5, SIGKILL)]),
        (True, 0, [(0.2, SIGINT), (3.2, SIGKILL)]),
    ],
)
def test_a_second_signal_reaches_the_tool_before_it_is_killed(stops_with_sigint, second_at, expected):
    shutdown = Shutdown(30, stops_with_sigint=stops_with_sigint)
    shutdown.request(0, SIGINT)
    shutdown.hurry(second_at, SIGTERM)
    assert schedule(shutdown) == [(0, SIGINT), *expected]


def test_a_cancellation_that_interrupts_the_first_one_counts_as_the_second(monkeypatch):
    token = CancellationToken()
    set_flag = token.requested.raise_

    def interrupted():
        monkeypatch.undo()
        token.cancel()
        set_flag()

    monkeypatch.setattr(token.requested, "raise_", interrupted)
    token.cancel()
    assert (token.cancelled, token.hurried.up) == (True, True)
