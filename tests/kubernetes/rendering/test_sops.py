"""SOPS ciphertext never reaches a tree, unless something in the cluster can decrypt it."""

from pathlib import Path

import pytest

from nyl.core.diagnostics import NylError
from tests.support.kubernetes.project import PROJECT
from tests.support.kubernetes.session import Site
from tests.support.kubernetes.tools import helm, tool_path
from tests.support.tools import tool

VALUE = "ENC[AES256_GCM,data:c2VjcmV0,iv:a/b=,tag:c/d==,type:str]"
METADATA = f"sops:\n  mac: {VALUE}\n  version: 3.9.0\n"
STRIPPED = f"apiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\nstringData:\n  password: {VALUE}\n"
SECRET = STRIPPED + METADATA
KUSTOMIZE = "apiVersion: k8s.nyl/v1\nkind: Kustomize\nmetadata: {name: a}\nspec: {path: overlay}\n"
CHART = "apiVersion: k8s.nyl/v1\nkind: HelmChart\nmetadata: {name: a}\nspec: {chart: {name: ./chart}}\n"


def site(tmp_path: Path, document: str, files: dict[str, str]) -> Site:
    release = f"apiVersion: k8s.nyl/v1\nkind: Release\nmetadata: {{name: db, namespace: db}}\n---\n{document}"
    return Site(tmp_path, {**PROJECT, "applications/platform/db.yaml": release, **files})


@pytest.mark.parametrize(
    ("document", "files"),
    [
        (SECRET, {}),
        (STRIPPED, {}),
        (f"apiVersion: {VALUE}\nkind: {VALUE}\n{METADATA}", {}),
        pytest.param(
            CHART,
            {"chart/Chart.yaml": "{apiVersion: v2, name: a, version: 1.0.0}", "chart/templates/s.yaml": SECRET},
            marks=pytest.mark.tools,
        ),
        pytest.param(
            KUSTOMIZE,
            {"overlay/kustomization.yaml": "resources: [s.yaml]", "overlay/s.yaml": SECRET},
            marks=pytest.mark.tools,
        ),
        pytest.param(
            KUSTOMIZE,
            {"overlay/kustomization.yaml": "secretGenerator: [{name: a, envs: [env]}]", "overlay/env": f"A={VALUE}"},
            marks=pytest.mark.tools,
        ),
    ],
    ids=["secret", "without metadata", "all fields", "chart", "kustomization", "generator"],
)
def test_encrypted_manifests_are_rejected(tmp_path: Path, document: str, files: dict[str, str]) -> None:
    project = site(tmp_path, document, files)
    if files:
        project.environ["PATH"] = tool_path(helm(), Path(tool("kustomize")))
    with pytest.raises(NylError) as raised:
        project.compile()
    error = raised.value.diagnostic
    assert error.message.startswith("applications/platform/db.yaml:5: ")
    assert "is encrypted with SOPS" in error.message
    assert "SealedSecret" in error.fix


@pytest.mark.parametrize(
    "document",
    [
        SECRET.replace("v1\nkind: Secret", "isindir.github.com/v1alpha3\nkind: SopsSecret"),
        f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata:\n  file: {METADATA!r}\n",
    ],
    ids=["operator", "embedded file"],
)
def test_ciphertext_that_the_cluster_can_decrypt_is_published(tmp_path: Path, document: str) -> None:
    assert VALUE in "".join(site(tmp_path, document, {}).texts().values())
