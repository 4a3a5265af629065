"""A renamed Release keeps its volumes."""

import re

import pytest
import yaml

from tests.support.worlds.rollouts import claim, resource, stateful_set


@pytest.mark.long
def test_a_refused_rename_keeps_its_volumes_after_the_two_printed_steps(world, argocd):
    db, postgres = world.of("db"), world.of("postgres")
    automatic = {"namespace": {"policy": "Automatic"}}
    objects = claim(), stateful_set("Delete")
    _release(world.group(**automatic), "db", *objects).deploy("db")
    before = argocd.uids(db)
    assert {db, f"{db}/persistentvolumeclaims/data", f"{db}/statefulsets/db"} <= before.keys()
    published = world.refs()["refs/heads/deploy"]

    _release(world, "postgres", *objects).commit()
    refusal = world.reconcile(exits=3).stdout
    assert world.refs()["refs/heads/deploy"] == published

    [setting] = set(re.findall("publish only `(.*?)`", refusal))
    _release(world.group(**automatic, **yaml.safe_load(setting)), "db", *objects).commit()
    world.reconcile()
    argocd.wait_until_synced(world.catalog)

    _release(world, "postgres", *objects).commit()
    assert not world.reconcile().codes
    _wait_for_rename(world, db, postgres)
    assert argocd.uids(db) == before


@pytest.mark.long
def test_the_policy_keeps_a_namespace_that_the_renamed_release_defines(world, argocd):
    db, postgres = world.of("db"), world.of("postgres")
    objects = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": db}}, stateful_set("Retain")
    _release(world.group(namespace={"policy": "Retain"}), "db", *objects).deploy("db")
    # This cluster has no StatefulSet controller, which would create the claim.
    argocd.api.request("POST", f"/api/v1/namespaces/{db}/persistentvolumeclaims", claim("data-db-0"))
    before = argocd.get("persistentvolumeclaims", db, "data-db-0")["metadata"]["uid"]

    _release(world, "postgres", *objects).commit()
    world.reconcile()
    _wait_for_rename(world, db, postgres)
    assert argocd.get("persistentvolumeclaims", db, "data-db-0")["metadata"]["uid"] == before


def _release(world, name, *objects):
    """Write the only Release, which keeps the namespace of `db` under any name."""
    release = resource("Release", name, {}, "k8s.nyl/v1")
    release["metadata"]["namespace"] = world.of("db")
    return world.declare("applications/shop/db.yaml", release, *objects)


def _wait_for_rename(world, old, new):
    world.argocd.refresh(world.catalog)
    world.argocd.until(lambda: not world.argocd.application(old), old)
    world.argocd.wait_until_synced(world.catalog, new)
