import threading

import pytest

from nyl.core.process.workers import Background


def test_work_continues_while_the_caller_does_something_else() -> None:
    requested = threading.Event()
    work = Background(lambda: requested.wait(10))
    requested.set()
    assert work.result() is True


def test_a_background_exception_is_raised_when_the_result_is_read() -> None:
    work = Background(lambda: 1 // 0)
    with pytest.raises(ZeroDivisionError):
        work.result()


def test_a_result_that_does_not_come_in_time_is_no_longer_waited_for() -> None:
    gate = threading.Event()
    waiting = Background(gate.wait)
    with pytest.raises(TimeoutError):
        waiting.result(within=0.01)
    gate.set()
    assert waiting.result(within=30) is True


# Command tracing for `nyl -v`.
