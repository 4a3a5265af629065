"""The programs that asdf's shims select are found without the shims."""

import shutil
from pathlib import Path

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.shims import path_with_selected
from nyl.kubernetes.expansion.helm import Helm
from tests.support.process.asdf import PROGRAMS, install, install_asdf


def found(root: Path) -> list[str]:
    """Return the directories in which Helm and Kustomize are found."""
    path = path_with_selected(PROGRAMS, {"PATH": f"{root}/shims:{root}/system"})
    return [Path(shutil.which(program, path=path)).parent.name for program in PROGRAMS]


@pytest.mark.parametrize("helm", ["helm-2", "system"])
@pytest.mark.parametrize("kustomize", ["kustomize-2", "system"])
def test_each_program_has_its_selected_version(tmp_path: Path, helm: str, kustomize: str) -> None:
    install_asdf(tmp_path, helm=helm, kustomize=kustomize)
    assert found(tmp_path) == [helm, kustomize]


def test_a_shim_from_before_asdf_0_16_needs_no_asdf_on_path(tmp_path: Path) -> None:
    install_asdf(tmp_path, ".asdf", f"{tmp_path}/.asdf/asdf", helm="helm-2", kustomize="kustomize-2")
    assert found(tmp_path) == ["helm-2", "kustomize-2"]


def test_a_wrapper_that_calls_asdf_is_kept(tmp_path: Path) -> None:
    install_asdf(tmp_path, helm="helm-2", kustomize="kustomize-2")
    install(tmp_path / "shims/helm", '#!/bin/sh\nexec asdf exec helm --debug "$@"\n')
    assert found(tmp_path) == ["shims", "kustomize-2"]


@pytest.mark.parametrize("directory", ["system", "elsewhere"], ids=["no version", "no asdf"])
def test_a_shim_that_selects_no_version_is_kept(tmp_path: Path, directory: str) -> None:
    install_asdf(tmp_path, directory)
    assert found(tmp_path) == ["shims", "shims"]


def test_a_missing_version_is_not_blamed_on_the_chart(tmp_path: Path) -> None:
    install_asdf(tmp_path)
    helm = Helm({"PATH": f"{tmp_path}/shims:{tmp_path}/system"}, tmp_path, CancellationToken())
    with pytest.raises(NylError, match="asdf selects no installed version"):
        helm.offline(["template"])
