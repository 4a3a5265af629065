"""Detect the Argo CD Applications whose status is too old to trust.

Suppose that `argocd/web` is Healthy, but Argo CD last checked it an hour ago. That status is *stale*, so nyl requests a
refresh. If the request fails, nyl reads Argo CD's refresh interval: with a long interval, an hour may be normal.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta

from nyl.kubernetes.declared.targets import EffectiveTarget
from nyl.units.publication.kubectl import ClusterClient
from nyl.units.publication.live import LiveApplication

_MAX_STATUS_AGE = timedelta(minutes=10)
"""The age up to which a status is recent. It covers two of Argo CD's default refresh intervals, and clock skew."""
_MAX_STATUS_AGE_IN_INTERVALS = 3
"""If Argo CD is configured with a long refresh interval, a status is recent for this many intervals."""


class StaleStatuses:
    """Follows the statuses over the polls of one watch, which began at `start`."""

    def __init__(self, kubectl: ClusterClient, target: EffectiveTarget, start: datetime) -> None:
        self._kubectl = kubectl
        self._target = target
        self._start = start
        self._first_status_time: dict[str, datetime | None] = {}
        self._max_age = _MAX_STATUS_AGE
        self.refresh_requested: set[str] = set()
        self.unverifiable: set[str] = set()
        """The stale Applications for which nyl could neither request a refresh nor read Argo CD's interval."""

    def find_and_refresh(self, live: Mapping[str, LiveApplication]) -> set[str]:
        """Return the stale Applications, after requesting one refresh of each."""
        stale = {name for name, application in live.items() if self._is_stale(name, application)}
        newly_stale = stale - self.refresh_requested - self.unverifiable
        if not newly_stale or self._kubectl.refresh(newly_stale):
            self.refresh_requested |= newly_stale
            return stale
        interval = self._kubectl.refresh_interval(self._target.argocd.namespace)
        if interval is None:
            self.unverifiable |= newly_stale
            return stale
        # Judge the statuses again. If refreshes are disabled, the interval is `timedelta.max`, which would overflow.
        self._max_age = max(_MAX_STATUS_AGE, min(interval, timedelta.max / 4) * _MAX_STATUS_AGE_IN_INTERVALS)
        return {name for name in stale if self._is_stale(name, live[name])}

    def _is_stale(self, name: str, application: LiveApplication) -> bool:
        status_time = application.status.reconciled_at
        first_status_time = self._first_status_time.setdefault(name, status_time)
        # A status that changed during this watch is recent, even if the cluster's clock differs from this machine's.
        if status_time is None or status_time != first_status_time:
            return False
        return self._start - status_time > self._max_age
