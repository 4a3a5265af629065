"""Warnings about objects that leave an Application."""

from pathlib import Path

import pytest

from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.removals import removal_diagnostics
from tests.support.kubernetes.project import CLUSTER, GROUP, REPOSITORY, TARGET
from tests.support.kubernetes.session import Site

CLAIM = "PersistentVolumeClaim data/disk"
SHARED = GROUP.replace("{}", "{namespace: {create: false}}")
PROJECT = {"cluster.yaml": CLUSTER, "target.yaml": TARGET, "repository.yaml": REPOSITORY, "group.yaml": SHARED}


def release(name: str, kind: str = "PersistentVolumeClaim", options: str = "", file: str = "one") -> dict[str, str]:
    annotations = f"{{argocd.argoproj.io/sync-options: '{options}'}}"
    return {
        f"applications/platform/{file}.yaml": "apiVersion: k8s.nyl/v1\nkind: Release\n"
        f"metadata: {{name: {name}, namespace: data}}\n---\n"
        f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: disk, annotations: {annotations}}}\n"
    }


def group(setting: str) -> dict[str, str]:
    return {"group.yaml": SHARED.replace("spec: {", f"spec: {{{setting}, ")}


SPLIT = release("db", "Service") | release("disks", file="two")


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (release("db"), release("postgres"), (CLAIM, "Orphan` in the ApplicationGroup of db")),
        (release("db"), group("applicationNameTemplate: prod-db"), (CLAIM, "Orphan")),
        (release("db", options="Prune=false"), release("postgres"), (CLAIM, "Orphan")),
        (release("db", options="Delete=false"), SPLIT, (CLAIM, "Prune=false")),
        (release("db", options="Replace=true, Prune=false"), SPLIT, None),
        (release("db", options="Delete=false"), release("postgres"), None),
        (release("db") | group("applicationDeletionPolicy: Orphan"), release("postgres"), None),
        (release("db"), group("outputPath: elsewhere"), None),
        (release("db"), release("web", "Service"), None),
    ],
)
def test_only_unprotected_objects_that_change_their_application_are_reported(
    tmp_path: Path, before: dict[str, str], after: dict[str, str], expected: tuple[str, str] | None
) -> None:
    warnings = _warnings(tmp_path, before, after)
    assert len(warnings) == bool(expected)
    if expected:
        assert expected[0] in warnings[0].message
        assert expected[1] in warnings[0].fix


EMPTY = {
    "applications/platform/one.yaml": "apiVersion: k8s.nyl/v1\nkind: Release\nmetadata: {name: db, namespace: data}\n"
}
OTHER = release("web", "Service")
CONFIRM = "annotate application db --overwrite argocd.argoproj.io/deletion-approved"
ORPHAN = "patch application db"
HOOK = {
    path: text.replace("argocd.argoproj.io/sync-options", "helm.sh/hook")
    for path, text in release("db", "Pod", "pre-delete").items()
}


def namespace(settings: str) -> dict[str, str]:
    return {"group.yaml": GROUP.replace("{}", f"{{namespace: {{{settings}}}}}")}


def project(namespaces: str) -> dict[str, str]:
    return group(f"projectTemplate: {{destinationNamespaces: [{namespaces}]}}")


ELSEWHERE = {path: text.replace("namespace: data", "namespace: web") for path, text in OTHER.items()}


@pytest.mark.parametrize(
    ("before", "after", "fix"),
    [
        (release("db") | namespace(""), ELSEWHERE, CONFIRM),
        (release("db") | namespace(""), ELSEWHERE | namespace("policy: Retain"), CONFIRM),
        (release("db") | namespace("deletePolicy: Automatic"), ELSEWHERE, CONFIRM),
        (release("db") | namespace("deletePolicy: Retain"), ELSEWHERE, None),
        (release("db") | namespace("policy: Retain"), ELSEWHERE, None),
        (release("db") | namespace("policy: Automatic"), ELSEWHERE, None),
        (release("db") | namespace(""), namespace("create: false"), "restore the Namespace"),
        (release("db") | namespace(""), OTHER | namespace("create: false"), "restore the Namespace"),
        (release("db") | namespace("policy: Retain"), namespace("create: false"), None),
        (
            release("db") | {"target.yaml": f"{TARGET}  catalogApplication: {{enabled: false}}\n"},
            OTHER,
            "delete application db",
        ),
        (release("db", options="Delete=confirm"), OTHER, CONFIRM),
        (release("db", options="Delete=confirm"), release("db", "Service"), None),
        (release("db") | group("syncPolicy: {syncOptions: [Prune=confirm]}"), release("db", "Service"), CONFIRM),
        (release("db") | group("syncPolicy: {automated: {}}"), release("db", "Service"), "sync db with pruning"),
        (release("db") | group("syncPolicy: {automated: {prune: true}}"), release("db", "Service"), None),
        (release("db") | group("syncPolicy: {automated: {prune: true}}"), EMPTY, "allowEmpty"),
        (release("db") | group("syncPolicy: {automated: {prune: true, allowEmpty: true}}"), EMPTY, None),
        (EMPTY | group("syncPolicy: {automated: {prune: true}}"), release("web", file="two"), None),
        (HOOK, OTHER, "you can delete that directory"),
        (HOOK, group("outputPath: elsewhere"), None),
        (HOOK | group("applicationDeletionPolicy: Orphan"), OTHER, ORPHAN),
        (release("db") | project("data, web"), ELSEWHERE | project("web"), "keep that permission"),
        (release("db") | project("data, web"), ELSEWHERE, None),
        (
            release("db"),
            {"target.yaml": f"{TARGET}  catalogApplication: {{name: root}}\n"},
            "delete application prod-catalog",
        ),
    ],
)
def test_a_removal_that_argo_cd_will_not_finish_says_how_to_continue(tmp_path, before, after, fix):
    assert [fix in warning.fix for warning in _warnings(tmp_path, before, after)] == ([True] if fix else [])


def _warnings(tmp_path, before, after):
    site = Site(tmp_path, PROJECT | before)
    old = TreeFiles.rendered(site.compile())
    return list(removal_diagnostics(old, TreeFiles.rendered(site.write(after).compile())))
