"""A chart gives the same files, whatever the order of Helm's output."""

from itertools import permutations
from pathlib import Path

import pytest

from nyl.core.structs import replace
from nyl.kubernetes.expansion.unstable_charts import in_stable_order, without_repeated_crds
from nyl.kubernetes.model.manifests import Manifest
from tests.kubernetes.expansion.building import expand, helm_chart, manifest
from tests.support.kubernetes.charts import below, chart_files
from tests.support.kubernetes.tools import HELM_VERSIONS

CRD = "CustomResourceDefinition"
LOOP = """\
---
{{- range keys .Values.jobs }}
%s
apiVersion: batch/v1
kind: Job
metadata: {generateName: migrate-, labels: {job: {{ . }} }}
{{- end }}
"""


def printed(kind: str, name: str, source: str | None = "a") -> Manifest:
    return replace(manifest({"kind": kind, "metadata": {"name": name}}), helm_source=source)


@pytest.mark.tools
@pytest.mark.parametrize("version", HELM_VERSIONS)
@pytest.mark.parametrize("marker", ["---", "--- # job", "---\r", "---\n\n---", "---\n# Source: own", "---\n# x\n---"])
def test_a_loop_over_keys_has_one_order_and_every_source(tmp_path: Path, marker: str, version: str) -> None:
    files = below("charts/web", chart_files("web", {"jobs.yaml": LOOP % marker}))
    jobs = dict.fromkeys("abcdefghijkl", 1)

    manifests = expand(tmp_path, files, helm_chart("web", values={"jobs": jobs}), helm_version=version).manifests

    assert [item.value["metadata"]["labels"]["job"] for item in manifests] == list(jobs)
    assert {item.helm_source for item in manifests} == {"web/templates/jobs.yaml"}


@pytest.mark.tools
@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_a_crd_that_subcharts_share_has_one_source(tmp_path: Path, version: str) -> None:
    crd = f"# License\n---\napiVersion: apiextensions.k8s.io/v1\nkind: {CRD}\nmetadata: {{name: x}}\n"
    files = below("charts/web", chart_files("web", {}))
    for name in "abc":
        files |= below(f"charts/web/charts/{name}", {**chart_files(name, {}), "crds/x.yaml": crd})

    [only] = expand(tmp_path, files, helm_chart("web"), helm_version=version).manifests

    assert only.helm_source == "web/charts/a/crds/x.yaml"


def test_objects_are_sorted_only_if_their_order_varies_and_only_within_a_kind() -> None:
    service = printed("Service", "z")
    a, b = (printed("Job", name) for name in "ab")
    assert in_stable_order([[service, b, a], [service, b, a]]) == [service, b, a]
    assert in_stable_order([[service, b, a], [service, a, b]]) == [service, a, b]


def test_the_same_copy_of_a_crd_is_kept_in_every_order() -> None:
    others = [printed(CRD, "y"), printed("Job", "x"), printed("Job", "x")]
    for copies in permutations(printed(CRD, "x", source) for source in ("a", "b", None, None)):
        assert without_repeated_crds([*copies, *others]) == [printed(CRD, "x", "a"), *others]
