"""Which removed objects Argo CD would keep."""

import json

from nyl.kubernetes.model.layout import CATALOG_FOLDER
from nyl.kubernetes.publication.applications import APPLICATIONS_DIRECTORY, TreeFiles
from nyl.kubernetes.publication.neighbours import NO_FILES
from nyl.units.publication.volumes import kept_addresses, removed_volumes
from tests.engine.rules.tables import table

APPLICATION = {
    "apiVersion": "argoproj.io/v1alpha1",
    "kind": "Application",
    "metadata": {"name": "web", "finalizers": ["resources-finalizer.argocd.argoproj.io"]},
}
CLAIM = "PersistentVolumeClaim"
DEFINITION = "CustomResourceDefinition"
VERSIONS = {
    DEFINITION: "apiextensions.k8s.io/v1",
    "Database": "example.com/v1",
    "ServiceMonitor": "monitoring.coreos.com/v1",
}


def tree(options: dict[str, str], directory: str = "web", default: str = "", **destination: str) -> TreeFiles:
    """Return an Application with an object of each kind, which has these sync options."""
    spec = {"source": {"path": f"prod/{directory}"}, "destination": {"namespace": "web", **destination}}
    spec["syncPolicy"] = {"syncOptions": [default]}
    files = {f"{APPLICATIONS_DIRECTORY}web.yaml": {**APPLICATION, "spec": spec}}
    for kind, option in options.items():
        metadata = {"name": "web", "annotations": {"argocd.argoproj.io/sync-options": option}}
        spec = {"group": "example.com", "names": {"kind": "Database"}} if kind == DEFINITION else {}
        value = {"apiVersion": VERSIONS.get(kind, "v1"), "kind": kind, "metadata": metadata, "spec": spec}
        files[f"{directory}/{kind}"] = value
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
        "a new service's database": (
            {"Database": "", "Namespace": "Delete=confirm"},
            NO_FILES,
            {"database.example.com": False},
        ),
        "a kept database": ({"Database": "Prune=false"}, tree({}), {}),
        "a protection that comes with the removal": ({CLAIM: ""}, tree({}, default="Prune=false"), {"pvc": False}),
        "a confirmation that comes with it": ({CLAIM: ""}, tree({}, default="Prune=confirm"), {"pvc": False}),
        "a known kind without data": ({"ServiceMonitor": "", "Service": ""}, tree({}), {}),
    },
)
def test_a_protection_counts_only_if_it_covers_the_removal(options, new, is_protected):
    old = tree(options)
    volumes = removed_volumes(old.manifests(f"web/{kind}" for kind in options), old, new)
    assert {each.resource: each.is_protected for each in volumes.values()} == is_protected


@table(
    "options, new, kept",
    {
        "a pruned claim": ({CLAIM: "Delete=false"}, tree({}), []),
        "a protected claim": ({CLAIM: "Prune=false"}, tree({}), [CLAIM]),
        "a protection that comes with the removal": ({CLAIM: ""}, tree({}, default="Prune=false"), []),
        "a claim whose pruning waits": ({CLAIM: "Prune=confirm"}, tree({}), []),
        "a renamed Release's claim": ({CLAIM: "Prune=false"}, NO_FILES, []),
        "a retained Namespace": ({"Namespace": "Delete=false", "Service": ""}, NO_FILES, ["Namespace"]),
        "a protected claim in a deleted Namespace": ({CLAIM: "Delete=false", "Namespace": ""}, NO_FILES, []),
        "a move to another group": ({CLAIM: "", "Service": ""}, tree({CLAIM: ""}, "shop/web"), [CLAIM]),
        "a move to another namespace": ({CLAIM: ""}, tree({CLAIM: ""}, "shop/web", namespace="shop"), []),
        "a move to another cluster": ({CLAIM: ""}, tree({CLAIM: ""}, "shop/web", name="east"), []),
        "a pruned CRD and its protected object": ({DEFINITION: "", "Database": "Prune=false"}, tree({}), []),
        "a CRD that outlives its Application": ({DEFINITION: "", "Database": ""}, NO_FILES, [DEFINITION]),
    },
)
def test_an_object_is_kept_only_if_nothing_deletes_it(options, new, kept):
    old = tree(options)
    removed = old.manifests(f"web/{kind}" for kind in options)
    assert kept_addresses(removed, old, new) == {str(removed[f"web/{kind}"].identity) for kind in kept}


@table("default, kept", {"stays": ("Prune=false", 1), "leaves too": ("", 0)})
def test_an_applications_protection_counts_only_if_it_stays(default, kept):
    old = tree({CLAIM: ""}, default="Prune=false")
    assert len(kept_addresses(old.manifests([f"web/{CLAIM}"]), old, tree({}, default=default))) == kept


def test_no_object_of_the_catalog_or_outside_an_application_is_kept():
    old = tree({"Service": "Delete=false"}, CATALOG_FOLDER)
    removed = old.manifests([f"{CATALOG_FOLDER}/Service"])
    assert removed
    assert kept_addresses(removed, old, NO_FILES) == kept_addresses(removed, NO_FILES, NO_FILES) == set()


def test_an_address_is_not_kept_if_one_of_its_objects_is_lost():
    old = tree({CLAIM: "Delete=false"})
    [claim] = old.manifests([f"web/{CLAIM}"]).values()
    assert kept_addresses({f"web/{CLAIM}": claim, f"other/{CLAIM}": claim}, old, NO_FILES) == set()
