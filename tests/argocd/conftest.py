"""Tests against a running Argo CD. `scripts/test --suite argocd` starts one and runs them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.kubernetes.live import ArgoCD
from tests.support.worlds.rollouts import RolloutWorld


@pytest.fixture
def argocd(tmp_path: Path) -> Iterator[ArgoCD]:
    """The shared instance. Applications that read a repository of the test are deleted afterwards."""
    instance = ArgoCD()
    yield instance
    instance.forget(tmp_path)


@pytest.fixture
def world(tmp_path: Path, argocd: ArgoCD) -> RolloutWorld:
    return RolloutWorld(tmp_path, argocd)
