"""A slow checkout never lets a unit run after its lease has expired."""

import time
from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.engine.execution.drivers.executor import fit_lease

GRACE = timedelta(minutes=10)
TIMEOUT = timedelta(minutes=30)


@pytest.mark.parametrize(("minutes", "left"), [(4, None), (15, 20)])
def test_a_checkout_may_use_half_of_the_grace_period_and_then_the_timeout(minutes, left):
    context, began = SimpleNamespace(deadline=None), time.monotonic() - minutes * 60
    assert fit_lease(context, began, TIMEOUT, GRACE) is None
    assert context.deadline == (left and pytest.approx(began + (minutes + left) * 60))


def test_a_unit_without_any_time_left_does_not_start():
    failed = fit_lease(SimpleNamespace(deadline=None), time.monotonic() - 36 * 60, TIMEOUT, GRACE)
    assert (failed.started, failed.retryable) == (False, True)
