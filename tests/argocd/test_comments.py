"""A plan comment's lists agree with what Argo CD then deletes and keeps."""

import re

import pytest

from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, resource

pytestmark = pytest.mark.long

RETAIN = {"policy": "Retain"}
_LINE = re.compile(r"^> - kubernetes: ([\w.]+) (\S+) (.*)$", re.MULTILINE)


def protected(manifest, options="Prune=false,Delete=false"):
    # Without IgnoreExtraneous, a kept object leaves its Application out of sync.
    annotations = {"sync-options": options, "compare-options": "IgnoreExtraneous"}
    manifest["metadata"]["annotations"] = {f"argocd.argoproj.io/{key}": value for key, value in annotations.items()}
    return manifest


def service():
    return resource("Service", "web", {"ports": [{"port": 80}]}, "v1")


def identity(world, kind, address):
    """Return an object's UID, or None if it is gone or being deleted."""
    namespace, _, name = address.rpartition("/")
    fields = "{.metadata.uid} {.metadata.deletionTimestamp}"
    found = world.shell(f"kubectl -n '{namespace}' get {kind} {name} --ignore-not-found -o 'jsonpath={fields}'").split()
    return found[0] if len(found) == 1 else None


def publish_and_compare(world, *synced):
    """Publish the working tree, and check each line of its comment against the cluster.

    Return the names of the lost volumes, other lost objects and kept objects. The Releases `synced` sync automatically.
    """
    world.commit()
    report = world.tmp / "plan.md"
    world.nyl("plan", "-e", "dev", "--report", f"markdown:{report}")
    comment = report.read_text().replace("`", "")
    lines = _LINE.findall(comment)
    before = {(kind, address): identity(world, kind, address) for kind, address, _ in lines}
    assert all(before.values())
    kept = [(kind, address) for kind, address, effect in lines if effect.endswith("set to keep it")]
    volumes = [(kind, address) for kind, address, effect in lines if effect.endswith("can lose data")]
    others = [each for each in before if each not in (*kept, *volumes)]
    assert list(before) == [*volumes, *others, *kept]
    assert (f"**{len(volumes + others)} planned destruction" in comment) is bool(volumes + others)

    world.reconcile()
    world.argocd.refresh(world.catalog, *map(world.of, synced))
    for each in (*volumes, *others):
        world.argocd.until(lambda each=each: identity(world, *each) != before[each], world.catalog)
    world.argocd.wait_until_synced(world.catalog, *map(world.of, synced))
    assert [each for each in kept if identity(world, *each) != before[each]] == []
    return [{f"{kind} {re.split('[/-]', address)[-1]}" for kind, address in each} for each in (volumes, others, kept)]


def test_a_removed_release_keeps_its_retained_namespace_and_protected_claim(world):
    world.group(namespace=RETAIN).release("web", deployment())
    world.release("db", deployment(), claim(), protected(claim("archive"))).deploy("web", "db")
    world.remove("applications/shop/db.yaml")
    assert publish_and_compare(world, "web") == [
        {"PersistentVolumeClaim data"},
        {"Application.argoproj.io db", "Deployment.apps web"},
        {"Namespace db", "PersistentVolumeClaim archive"},
    ]


def test_a_deleted_namespace_takes_its_protected_claim_along(world):
    world.group(namespace={"policy": "Automatic"}).release("web", deployment())
    world.release("db", protected(claim())).deploy("web", "db")
    world.remove("applications/shop/db.yaml")
    volumes, _, kept = publish_and_compare(world, "web")
    assert (volumes, kept) == ({"Namespace db", "PersistentVolumeClaim data"}, set())


def test_a_groups_protection_keeps_a_claim_that_leaves_its_release(world):
    world.group(syncPolicy=AUTOMATED | {"syncOptions": ["Prune=false"]})
    world.release("db", deployment(), protected(claim(), options="")).deploy("db")
    world.release("db", deployment("web:2"))
    assert publish_and_compare(world, "db") == [set(), set(), {"PersistentVolumeClaim data"}]


def test_a_renamed_release_loses_its_service_and_keeps_its_protected_claim(world):
    world.group(namespace=RETAIN).release("db", service(), protected(claim("archive"))).deploy("db")
    old = world.root / "applications/shop/db.yaml"
    world.write("applications/shop/postgres.yaml", old.read_text().replace("name: db\n", "name: postgres\n"))
    # The new Application does not sync, because a race with it decides whether Argo CD deletes an object.
    world.group(namespace=RETAIN, syncPolicy={}).remove("applications/shop/db.yaml")
    assert publish_and_compare(world) == [
        set(),
        {"Application.argoproj.io db", "Service web"},
        {"Namespace db", "PersistentVolumeClaim archive"},
    ]


def test_a_release_that_moves_to_another_group_keeps_everything(world):
    world.release("web", deployment()).release("db", claim(), service()).deploy("web", "db")
    world.group("storage").release("db", claim(), service(), group="storage").remove("applications/shop/db.yaml")
    kept = {"Namespace db", "PersistentVolumeClaim data", "Service web"}
    assert publish_and_compare(world, "db") == [set(), set(), kept]


def test_an_object_that_moves_to_another_release_is_kept_only_with_a_protection(world):
    moved = service(), protected(claim("archive"), "Prune=false")
    world.release("db", deployment(), *moved).deploy("db")
    shared = {world.of("db"): {"owner": {"kind": "Release", "applicationGroup": "shop", "release": "db"}}}
    world.group(sharedNamespaces=shared).release("db", deployment())
    # As above, the new Application does not sync.
    world.group("storage", sharedNamespaces=shared, destinationNamespace=world.of("db"), syncPolicy={})
    world.release("disks", *moved, group="storage")
    assert publish_and_compare(world, "db") == [set(), {"Service web"}, {"PersistentVolumeClaim archive"}]
