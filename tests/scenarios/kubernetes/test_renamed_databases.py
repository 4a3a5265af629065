"""Renaming a Release that has an operator's database is refused until a person keeps or deletes the data."""

import re
import shlex

import pytest

from tests.support.kubernetes.project import GROUP, RELEASE
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.trees import WEB, TreeWorld

DATABASE = (
    "---\n{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, metadata: {name: pg}, spec: {storage: {size: 1Gi}}}\n"
)
RENAMED = RELEASE.replace("name: web,", "name: site,")
FILE = "platform/{}/cluster.postgresql.cnpg.io/pg.yaml"
RETAIN = "namespace: {policy: Retain}"
ORPHAN = f"{RETAIN}, applicationDeletionPolicy: Orphan"


def declare(world, release, settings=RETAIN):
    world.write("group.yaml", GROUP.replace("{}", f"{{{settings}}}")).write(WEB, release).commit()
    return world


def fix_of(report, code):
    [fix] = (each["fix"] for each in report.diagnostics if each["code"] == code)
    return fix


def refused_rename(world, settings=RETAIN):
    """Publish the database, try to rename its Release, and return the error's fix."""
    declare(world, RELEASE + DATABASE, settings).nyl("publish-tree")
    published = world.head()
    refused = declare(world, RENAMED + DATABASE, settings).report("publish-tree", exits=1)
    assert world.head() == published
    return fix_of(refused, "NYL-OBJECT-MOVED")


@pytest.mark.long
def test_the_database_is_kept_as_the_error_says(tmp_path):
    world = TreeWorld(tmp_path)
    assert "publish only `applicationDeletionPolicy: Orphan`" in refused_rename(world)
    declare(world, RELEASE + DATABASE, ORPHAN).nyl("publish-tree")
    assert "NYL-OBJECT-MOVED" not in declare(world, RENAMED + DATABASE, ORPHAN).report("publish-tree").codes
    assert world.published(FILE.format("site"))


def test_the_database_is_deleted_on_purpose_as_the_error_says(tmp_path):
    world = TreeWorld(tmp_path)
    assert "on purpose, publish the move without Cluster.postgresql.cnpg.io pg," in refused_rename(world)
    declare(world, RENAMED).nyl("publish-tree")
    declare(world, RENAMED + DATABASE).nyl("publish-tree")
    assert world.published(FILE.format("site"))


@pytest.mark.long
def test_its_namespace_is_deleted_on_purpose_as_the_error_says(tmp_path):
    world = TreeWorld(tmp_path)
    automatic = "namespace: {policy: Automatic}"
    assert "on purpose, publish the removal of every Release in Namespace web," in refused_rename(world, automatic)
    # A group cannot be empty, so it leaves with its last Release.
    world.remove(WEB).remove("group.yaml").commit()
    world.nyl("publish-tree")
    declare(world, RENAMED + DATABASE, automatic).nyl("publish-tree")
    assert world.published(FILE.format("site"))


@pytest.mark.long
def test_a_rollback_across_the_rename_says_how_to_keep_the_database(tmp_path):
    world = PublicationWorld(tmp_path).bind("")
    declare(world, RELEASE + DATABASE).initialise().reconcile()
    good = world.git("rev-parse", "HEAD")
    declare(world, RELEASE + DATABASE, ORPHAN).reconcile()
    declare(world, RENAMED + DATABASE).reconcile()

    stopped = world.report("rollback", "--yes", "-e", "dev", "--revision", good, exits=2)

    fix = fix_of(stopped, "NYL-APPROVAL-MISSING")
    assert "kubectl -n web annotate cluster.postgresql.cnpg.io pg " in fix
    [approval] = re.findall("`nyl (.*?)`", fix)
    world.nyl(*shlex.split(approval))
    assert world.published(FILE.format("web"))
