"""A move to another Application is an error if Argo CD would delete a volume on the way."""

import pytest
import yaml

from nyl.core.codes import Code
from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.removals import removal_diagnostics
from tests.support.kubernetes.project import CLUSTER, REPOSITORY, TARGET
from tests.support.kubernetes.session import Site
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, resource, stateful_set, with_sync_options

PROJECT = {"cluster.yaml": CLUSTER, "target.yaml": TARGET, "repository.yaml": REPOSITORY}
RETAIN, AUTOMATIC = ({"namespace": {"policy": policy}} for policy in ("Retain", "Automatic"))
NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "data"}}
DATABASE = resource("Cluster", "pg", {"storage": {"size": "1Gi"}}, "postgresql.cnpg.io/v1")
CRD = resource(
    "CustomResourceDefinition",
    "clusters.postgresql.cnpg.io",
    {"group": "postgresql.cnpg.io", "names": {"kind": "Cluster"}, "scope": "Namespaced"},
    "apiextensions.k8s.io/v1",
)
MOUNTING = deployment()
MOUNTING["spec"]["template"]["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "old"}}]
PRUNING = {"syncPolicy": AUTOMATED}
NEVER_PRUNING = {"syncPolicy": AUTOMATED | {"syncOptions": ["Prune=false"]}}


@pytest.mark.parametrize(
    ("settings", "objects", "severities"),
    [
        ({}, [claim()], ["error"]),
        (RETAIN, [claim()], ["error"]),
        (RETAIN, [with_sync_options(claim(), "Prune=false")], ["error"]),
        (RETAIN, [resource("PersistentVolume", "data", {}, "v1")], ["error"]),
        (RETAIN, [stateful_set("Delete")], ["error"]),
        (AUTOMATIC, [stateful_set("Retain")], ["error"]),
        (AUTOMATIC, [with_sync_options(claim(), "Delete=false")], ["error"]),
        (AUTOMATIC, [MOUNTING], ["error"]),
        (AUTOMATIC, [NAMESPACE, stateful_set("Retain")], ["error"]),
        ({}, [stateful_set("Retain")], ["warning"]),
        ({}, [NAMESPACE, stateful_set("Retain")], ["warning"]),
        (RETAIN, [NAMESPACE, stateful_set("Retain")], ["warning"]),
        (RETAIN, [with_sync_options(claim(), "Delete=confirm")], ["warning"]),
        (AUTOMATIC, [deployment()], ["error"]),
        (RETAIN, [deployment()], ["warning"]),
        ({}, [DATABASE], ["error"]),
        (RETAIN, [DATABASE], ["error"]),
        (RETAIN, [resource("DBInstance", "db", {}, "rds.services.k8s.aws/v1alpha1")], ["error"]),
        (AUTOMATIC, [with_sync_options(DATABASE, "Delete=false")], ["error"]),
        (RETAIN, [with_sync_options(DATABASE, "Delete=confirm")], ["warning"]),
        (RETAIN, [resource("ServiceMonitor", "db", {}, "monitoring.coreos.com/v1")], ["warning"]),
        (RETAIN, [with_sync_options(DATABASE, "Delete=false")], []),
        (RETAIN, [CRD], []),
        (RETAIN, [with_sync_options(claim(), "Delete=false")], []),
        (AUTOMATIC | {"applicationDeletionPolicy": "Orphan"}, [claim(), stateful_set("Delete"), DATABASE], []),
    ],
)
def test_a_rename_is_an_error_only_if_it_deletes_a_volume(tmp_path, settings, objects, severities):
    before = _group(settings) | _release("db", *objects)
    assert _severities(tmp_path, before, _release("postgres", *objects)) == severities


@pytest.mark.parametrize(
    ("old", "new", "options", "severities"),
    [
        (PRUNING, PRUNING, "", ["error"]),
        ({}, PRUNING, "", ["error"]),
        (PRUNING, NEVER_PRUNING, "", ["error"]),
        (PRUNING, PRUNING, "Prune=confirm", ["warning"]),
        ({}, {}, "", ["warning"]),
        (PRUNING, PRUNING, "Prune=false", []),
        (NEVER_PRUNING, NEVER_PRUNING, "", []),
    ],
)
def test_a_claim_leaves_a_release_unless_argo_cd_prunes_it_without_asking(tmp_path, old, new, options, severities):
    shared = {"namespace": {"create": False}}
    moved = with_sync_options(claim(), options)
    before = _group(shared | old) | _release("db", deployment(), moved)
    after = _group(shared | new) | _release("db", deployment()) | _release("disks", moved, file="two")
    assert _severities(tmp_path, before, after) == severities


@pytest.mark.parametrize("volume", [DATABASE, CRD])
@pytest.mark.parametrize(("options", "severities"), [("", ["error"]), ("Prune=false", [])])
def test_a_database_or_crd_leaves_a_pruning_release_only_if_it_is_protected(tmp_path, volume, options, severities):
    moved = with_sync_options(volume, options)
    before = _group({"namespace": {"create": False}} | PRUNING) | _release("db", deployment(), moved)
    after = _release("db", deployment()) | _release("operator", moved, file="two")
    assert _severities(tmp_path, before, after) == severities


@pytest.mark.parametrize(
    ("settings", "step"),
    [(RETAIN, "the move without Cluster.postgresql.cnpg.io"), (AUTOMATIC, "the removal of every Release in Namespace")],
)
def test_the_error_says_how_to_delete_the_data_on_purpose(tmp_path, settings, step):
    [move] = _moves(tmp_path, _group(settings) | _release("db", DATABASE), _release("postgres", DATABASE))
    assert f"to delete the data on purpose, publish {step}" in move.fix


def test_a_namespace_does_not_move_while_another_release_has_a_claim_in_it(tmp_path):
    def owned_by(name):
        owner = {"kind": "Release", "applicationGroup": "platform", "release": name}
        return _group(AUTOMATIC | {"sharedNamespaces": {"data": {"owner": owner}}}) | _release(name, deployment())

    assert _severities(tmp_path, owned_by("web") | _release("db", claim(), file="two"), owned_by("site")) == ["error"]


def test_a_removed_claim_has_not_moved(tmp_path):
    before = _group(RETAIN) | _release("db", claim(), deployment())
    assert _severities(tmp_path, before, _release("web", deployment())) == ["warning"]


def _group(settings):
    return {"group.yaml": yaml.safe_dump(resource("ApplicationGroup", "platform", settings))}


def _release(name, *objects, file="one"):
    release = resource("Release", name, {}, "k8s.nyl/v1")
    release["metadata"]["namespace"] = "data"
    return {f"applications/platform/{file}.yaml": yaml.safe_dump_all([release, *objects])}


def _severities(tmp_path, before, after):
    return [move.severity.value for move in _moves(tmp_path, before, after)]


def _moves(tmp_path, before, after):
    site = Site(tmp_path, PROJECT | before)
    old = TreeFiles.rendered(site.compile())
    found = removal_diagnostics(old, TreeFiles.rendered(site.write(after).compile()))
    return [each for each in found if each.code is Code.OBJECT_MOVED]
