"""Which new versions of Helm and Kustomize a plan names."""

from typing import Any

import pytest

from nyl.kubernetes.model.index import Index, IndexPublication
from nyl.kubernetes.rendering.reuse import ToolChange, tool_changes

FILE = "configmap/web/web.yaml"
CHANGED = [f"platform/web/{FILE}"]


def index(file: str = FILE, release: str = "platform/web", **versions: Any) -> Index:
    record = {"digest": "", "versions": versions, "documents": [{"source": "web.yaml:1", "files": [file]}]}
    return Index("prod", "prod", IndexPublication(None, "deploy", "prod"), {}, {}, None, releases={release: record})


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        (index(helm="v3.19.0+g3d8990f"), index(helm="v4.2.0"), [ToolChange("helm", "v3.19.0", "v4.2.0")]),
        (index(kustomize="v5.7.1"), index(kustomize="v5.8.1"), [ToolChange("kustomize", "v5.7.1", "v5.8.1")]),
        (index(helm="v3.19.0"), index(helm="v3.19.2"), []),
        (index(helm="v3.19.0"), index(helm="3.19+unreleased"), []),
        (index(nyl="0.8.0"), index(nyl="0.9.0"), []),
        (index(helm="v3.19.0"), index(kustomize="v5.8.1"), []),
        (index(helm="v3.19.0", release="platform/other"), index(helm="v4.2.0"), []),
        (index(helm=3), index(helm="v4.2.0"), []),
    ],
)
def test_only_a_new_major_or_minor_version_is_named(old: Index, new: Index, named: list[ToolChange]) -> None:
    assert tool_changes(old, new, CHANGED) == named


def test_an_edit_of_another_release_names_no_tool() -> None:
    assert tool_changes(index(helm="v3.19.0"), index(helm="v4.2.0"), ["platform/api/configmap/api/web.yaml"]) == []


def test_an_object_that_moves_to_another_namespace_names_the_tool() -> None:
    moved = index("configmap/data/web.yaml", kustomize="v5.8.1")
    assert tool_changes(index(kustomize="v5.7.1"), moved, []) == [ToolChange("kustomize", "v5.7.1", "v5.8.1")]
