"""Which removed objects Argo CD would keep."""

import json

from nyl.kubernetes.publication.applications import APPLICATIONS_DIRECTORY, TreeFiles
from nyl.kubernetes.publication.neighbours import NO_FILES
from nyl.units.publication.volumes import removed_volumes
from tests.engine.rules.tables import table

APPLICATION = {
    "apiVersion": "argoproj.io/v1alpha1",
    "kind": "Application",
    "metadata": {"name": "web", "finalizers": ["resources-finalizer.argocd.argoproj.io"]},
    "spec": {"source": {"path": "prod/web"}, "destination": {"namespace": "web"}},
}
CLAIM = "PersistentVolumeClaim"


def tree(options: dict[str, str]) -> TreeFiles:
    """Return an Application with an object of each kind, which has these sync options."""
    files = {f"{APPLICATIONS_DIRECTORY}web.yaml": APPLICATION}
    for kind, option in options.items():
        metadata = {"name": "web", "annotations": {"argocd.argoproj.io/sync-options": option}}
        files[f"web/{kind}"] = {"apiVersion": "v1", "kind": kind, "metadata": metadata}
    return TreeFiles(files, lambda paths: {path: json.dumps(files[path]).encode() for path in paths}, "prod")


@table(
    "options, new, is_protected",
    {
        "a pruned claim": ({CLAIM: "Delete=false"}, tree({}), {"pvc": False}),
        "a kept claim": ({CLAIM: "Prune=false"}, tree({}), {"pvc": True}),
        "a claim that is deleted with its Application": ({CLAIM: "Prune=false"}, NO_FILES, {"pvc": False}),
        "a claim that outlives its Application": ({CLAIM: "Delete=false"}, NO_FILES, {"pvc": True}),
        "a claim in a lost Namespace": (
            {CLAIM: "Delete=false", "Namespace": "Delete=confirm"},
            NO_FILES,
            {"pvc": False},
        ),
        "a claim in a kept Namespace": ({CLAIM: "Delete=false", "Namespace": "Delete=false"}, NO_FILES, {"pvc": True}),
        "a plain Namespace": ({"Namespace": ""}, NO_FILES, {"namespace": False}),
        "a Namespace whose pruning waits": ({"Namespace": "Prune=confirm"}, tree({}), {}),
        "a Namespace whose pruning does not": ({"Namespace": "Delete=confirm"}, tree({}), {"namespace": False}),
        "a new service's database": ({"Database": "", "Namespace": "Delete=confirm"}, NO_FILES, {"database": False}),
        "a kept database": ({"Database": "Prune=false"}, tree({}), {}),
    },
)
def test_a_protection_counts_only_if_it_covers_the_removal(options, new, is_protected):
    old = tree(options)
    volumes = removed_volumes(old.manifests(f"web/{kind}" for kind in options), old, new)
    assert {each.resource: each.is_protected for each in volumes.values()} == is_protected
