"""`nyl get versions` on real states. `tests/engine/rules/versions` has the rules."""

import json
import shutil

import pytest

from tests.support.reports import check_report
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.declarations import from_artifact, from_unit, resource
from tests.support.worlds.shared_cluster import PER_TARGET, SharedCluster

STAGES = ("staging", "prod")
DEPLOY = {"role": "deploy"}


def service(world, name, tag, **spec):
    return world.unit(name, idempotent=True, env={"values": {"IMAGE": f"registry.example.com/{name}:{tag}"}}, **spec)


def deployed(world):
    """Deploy `api:1.0` and `network` to both stages."""
    for stage in STAGES:
        world.environment(stage)
    service(world, "api", "1.0").unit("network", idempotent=True).initialise(*STAGES)
    world.reconcile("-e", "staging", "-e", "prod")
    return world


def promoted(world, **values):
    """Let `prod` take its commit and values from `staging`, and run only the units with the label `role: deploy`."""
    selected = {name: {"select": selector} for name, selector in values.items()}
    path = {"from": {"environment": "staging"}, "to": {"environment": "prod"}, "values": selected}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    source = {"fromPromotion": {"path": "release"}}
    return world.environment("prod", source=source, unitSelector={"matchLabels": DEPLOY})


def ship(world):
    world.reconcile("-e", "staging")
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")


def rows(world, *arguments, **options):
    document = world.report("get", "versions", *arguments, **options).json
    check_report(document)
    return {row["unit"]: row["environments"] for row in document["details"]["versions"]}


def cells(world, unit):
    return [(cell["label"], cell["mark"]) for cell in rows(world, unit)[unit].values()]


def test_a_pipe_gets_a_row_per_unit_and_a_column_per_stage(world):
    first = deployed(world).git("rev-parse", "--short=8", "HEAD")
    released = service(world, "api", "1.1").commit("Add paging")
    typo = world.write("README.md", "Shop").commit("Fix a typo")
    world.reconcile("-e", "staging")

    assert world.nyl("get", "versions").stdout.splitlines() == [
        "UNIT     staging   prod",
        "api      1.1       1.0 (behind)",
        f"network  {first}  {first}",
    ]
    cell = rows(world)["api"]["staging"]
    assert (cell["commit"], cell["title"], cell["sourceCommit"]) == (released, "Add paging", typo)
    assert cell["values"] == {"spec.env.values.IMAGE": "registry.example.com/api:1.1"}
    assert world.nyl("get", "versions", "a*", "-e", "prod").stdout == "UNIT  prod\napi   1.0 (behind)\n"
    assert "did you mean" in world.nyl("get", "versions", "netwrk", exits=1).stderr


@pytest.mark.linux
def test_a_file_that_a_script_read_tells_versions_apart(world):
    world.write("index.html", "1").write("publish.sh", "cat index.html")
    world.unit("site", script="sh publish.sh", files=["publish.sh"], idempotent=True)
    first = deployed(world).git("rev-parse", "HEAD")
    edited = world.write("index.html", "2").commit()
    world.reconcile("-e", "staging")
    assert cells(world, "site") == [(edited[:8], None), (first[:8], "behind")]


@pytest.mark.parametrize("files", [["sql/**"], pytest.param(["migrate.sh"], marks=pytest.mark.linux)])
def test_an_added_file_is_a_new_version(world, files):
    world.write("sql/1/up.sql", "1").write("migrate.sh", "cat sql/*/up.sql")
    world.unit("migrate", script="sh migrate.sh sql/*/up.sql", files=files, idempotent=True)
    first = deployed(world).git("rev-parse", "HEAD")
    added = world.write("sql/2/up.sql", "2").commit()
    world.reconcile("-e", "staging")
    assert cells(world, "migrate") == [(added[:8], None), (first[:8], "behind")]


@pytest.mark.parametrize("glob", ["conf/%s/*", "conf/%s/app.conf"])
def test_the_files_of_a_new_environment_are_no_new_version(world, glob):
    world.write("conf/staging/app.conf", "1").write("conf/prod/app.conf", "2")
    deployed(world.unit("app", files=[glob % "{{ environment.metadata.name }}"], idempotent=True))
    world.write("conf/qa/app.conf", "3").environment("qa").initialise("qa")
    world.reconcile("-e", "qa")
    assert [cell["number"] for cell in rows(world, "app")["app"].values()] == [1, 1, 1]


def test_a_run_with_unit_says_nothing_about_the_other_units(world):
    deployed(world).unit("network", idempotent=True, arguments=["v2"])
    service(world, "api", "1.1").commit()
    world.reconcile("-e", "staging")
    world.reconcile("-e", "prod", "--unit", "api")

    assert cells(world, "api") == [("1.1", None)] * 2
    assert [cell["number"] for cell in rows(world)["network"].values()] == [1, 2]


def test_a_resumed_unit_differs_until_it_deploys_the_change_that_it_was_held_from(world):
    promoted(world).environment("dev").environment("staging")  # A promotion's source records that it is settled.
    world.unit("network", idempotent=True).initialise("dev", *STAGES).reconcile("-e", "staging")
    world.nyl("hold", "-e", "staging", "--unit", "network", "--reason", "Audit")
    world.unit("network", idempotent=True, arguments=["--ipv6"]).commit()
    world.reconcile("-e", "dev", "-e", "staging", exits=2)
    world.nyl("resume", "-e", "staging", "--unit", "network")
    versions = rows(world, "network")["network"].values()
    assert [(cell["number"], cell["mark"]) for cell in versions] == [(1, None), (2, "waiting")]


def test_another_stage_s_configuration_leaves_production_equal_until_the_unit_changes(world):
    for stage in STAGES:
        world.environment(stage, values={"size": "small"})
    world.unit("db", idempotent=True, arguments=["{{ values.size }}"]).initialise(*STAGES)
    world.reconcile("-e", "staging", "-e", "prod")
    world.environment("staging", values={"size": "large"}).commit()
    world.reconcile("-e", "staging")
    assert [cell["number"] for cell in rows(world)["db"].values()] == [1, 1]

    world.unit("db", idempotent=True, arguments=["{{ values.size }}", "--backups"]).commit()
    world.environment("staging", values={"size": "medium"}).commit()
    world.reconcile("-e", "staging")
    assert [mark for _, mark in cells(world, "db")] == [None, "behind"]


@pytest.mark.long
def test_a_failed_update_and_an_unfinished_rollback_name_what_still_runs(world):
    broken = world.tmp / "broken"
    for tag in ("1.1", "1.2"):
        service(deployed(world) if tag == "1.1" else world, "api", tag, script=f"test ! -e {broken}").commit()
        world.reconcile("-e", "prod")
    broken.touch()
    world.reconcile("-e", "staging", exits=3)
    world.nyl("rollback", "-e", "prod", "--unit", "api", "--reason", "Bug", "--yes", exits=3)
    assert cells(world, "api") == [("1.0", "failed"), ("1.2", "rollback unfinished")]

    broken.unlink()
    world.nyl("rollback", "-e", "prod", "--unit", "api", "--reason", "Bug", "--yes")
    assert cells(world, "api")[1] == ("1.1", "rolled back")


def test_a_rollback_of_a_promotion_marks_only_the_units_that_it_restores(world):
    broken = world.tmp / "broken"
    promoted(world.environment("staging")).unit("network", idempotent=True, labels=DEPLOY)
    service(world, "api", "1.0", labels=DEPLOY, script=f"test ! -e {broken}").initialise(*STAGES)
    ship(world)
    service(world, "api", "1.1", labels=DEPLOY, script=f"test ! -e {broken}").commit()
    ship(world)
    broken.touch()
    world.nyl("rollback", "-e", "prod", "--reason", "Bug", "--yes", exits=3)
    assert cells(world, "api")[1] == ("1.1", "rollback unfinished")

    broken.unlink()
    world.nyl("rollback", "-e", "prod", "--reason", "Bug", "--yes")
    assert [row["prod"]["mark"] for row in rows(world).values()] == ["rolled back", None]


def test_a_rolled_back_service_is_not_named_after_the_image_that_it_keeps(world):
    def release(tag, script):
        build = f"""echo '{{"image": "api:{tag}"}}' > "$NYL_OUTPUTS" """
        world.unit("build", script=build, idempotent=True, outputs={"image": {"type": "string"}})
        env = {"values": {"IMAGE": from_unit("build", "image")}}
        return world.unit("api", script=script, idempotent=True, env=env)

    world.environment()
    release("1.0", "echo good").initialise().reconcile()
    good = rows(world)["api"]["dev"]["commit"]
    release("1.1", "echo bad").commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--unit", "api", "--revision", good, "--reason", "Bug", "--yes")
    cell = rows(world)["api"]["dev"]
    assert (cell["label"], cell["commit"], cell["mark"]) == ("1.1", good, "rolled back")


def test_a_pinned_tag_is_equal_although_the_earlier_stage_has_yet_to_deploy_a_newer_one(world):
    def pin(staging, prod):
        return world.environment("staging", values={"tag": staging}).environment("prod", values={"tag": prod})

    service(pin("1.1", "1.0"), "api", "{{ values.tag }}", arguments=["{{ environment.metadata.name }}"])
    world.initialise(*STAGES).reconcile("-e", "staging")
    pin("1.2", "1.1").commit()
    world.reconcile("-e", "prod")
    assert cells(world, "api") == [("1.1", None)] * 2


def test_a_unit_that_only_production_still_runs_is_behind(world):
    deployed(world).git("rm", "-q", "units/network.yaml")
    world.commit()
    world.reconcile("-e", "staging")
    (row,) = world.report("get", "versions", "network").json["details"]["versions"]
    assert (row["differs"], row["environments"]["prod"]["mark"]) == (True, "behind")


def test_a_state_that_cannot_be_read_is_an_error_that_names_its_environment(world):
    clone = deployed(world).clone("ci", "--depth=1")
    assert "The state of prod was never read" in world.nyl("get", "versions", "--local", cwd=clone, exits=1).stderr
    state = world.clone("state", "--branch=nyl/staging/observed")
    (state / "observed/units/api.yaml").write_text("{{ broken")
    world.git("-C", state, "commit", "-qam", "Damage")
    world.git("-C", state, "push", "-q")
    assert "Cannot read the state of staging" in world.nyl("get", "versions", exits=1).stderr


def test_drift_that_production_keeps_is_marked(world):
    edited = world.tmp / "edited"
    service(world.environment("prod"), "api", "1.0", verify=f"test ! -e {edited} || exit 2").initialise("prod")
    world.reconcile("-e", "prod")
    edited.touch()
    world.nyl("verify", "-e", "prod", exits=3)
    world.reconcile("-e", "prod")
    assert cells(world, "api") == [("1.0", "drifted")]


def test_no_form_shows_a_secret_even_in_a_job_that_lacks_it(world):
    token, masked, sensitive = "0123abcd" * 8, "masked-by-the-script", "sensitive-output"
    outputs = {"digest": f"$(cat {world.tmp}/token)", "tag": masked, "version": sensitive}
    declared = {name: {"type": "string", "sensitive": name == "version"} for name in outputs}
    world.environment("prod").write("nyl.toml", '[github]\nsecrets = ["TOKEN"]\n')
    script = f"echo ::add-mask::{masked}"
    world.unit("build", writes=outputs, outputs=declared, script=script).write("../token", token)
    values = {"digest": from_unit("build", "digest"), "tag": from_unit("build", "tag")}
    for name, value in (values | {"image": "https://bot:url-password@example.com/app"}).items():
        world.unit(f"reads-{name}", values={name: value})
    world.initialise("prod").reconcile("-e", "prod", environ={"TOKEN": token})

    shown = world.nyl("get", "versions").stdout + json.dumps(rows(world))
    assert [secret for secret in (token[:8], masked, sensitive, "url-password") if secret in shown] == []
    assert rows(world)["reads-digest"]["prod"]["values"] == {"spec.values.digest": "***"}


def workload(name, image):
    pod = {"spec": {"containers": [{"name": name, "image": image}]}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {"template": pod}}


def shared_tree(world):
    cluster = SharedCluster(world, STAGES)
    namespace = "shop-{{ target.metadata.name }}"
    owners = {f"shop-{stage}": {"owner": {"kind": "External"}} for stage in STAGES}
    cluster.group("shop", applicationNameTemplate=PER_TARGET, destinationNamespace=namespace, sharedNamespaces=owners)
    unit = {"target": "{{ environment.metadata.name }}"}
    world.write("units/kubernetes.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", unit, DEPLOY))
    return cluster


@pytest.mark.long
def test_each_release_of_a_shared_tree_shows_the_image_that_it_runs(world):
    registry, names = image_registry(), ("api", "web")
    world.environ |= buildah_environment()
    cluster = shared_tree(world).release("shop", "cache", workload("cache", "redis:7.2"))
    built = {name: from_artifact(f"{name}-image", "image", "/reference") for name in names}
    sources = {"staging": built, "prod": {name: {"fromPromotion": {"value": name}} for name in names}}
    for stage, images in sources.items():
        cluster.target(stage, "shared", releaseInputs={f"shop/{name}": {"image": images[name]} for name in names})
    for name in names:
        spec = {"context": {"path": name}, "repository": f"{registry.address}/versions/{name}"}
        spec |= {"builder": {"tool": "buildah"}, "env": {"passthrough": sorted(buildah_environment())}}
        world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OciImage", f"{name}-image", spec))
        world.write(f"{name}/Dockerfile", "FROM scratch\nCOPY main /\n").write(f"{name}/main", f"{name} v1")
        cluster.release("shop", name, workload(name, "{{ inputs.image }}"), inputs={"image": {"type": "string"}})
    promoted(world, **{name: reference["fromUnit"] for name, reference in built.items()}).initialise(*STAGES)
    ship(world)
    assert [cell["number"] for cell in rows(world)["tree"].values()] == [1, 1]

    cluster.release("shop", "cache", workload("cache", "redis:7.4"))
    world.write("web/main", "web v2").commit()
    world.reconcile("-e", "staging")

    tree = rows(world, cwd=world.clone("ci", "--depth=1"))["tree"]
    digests = {
        name: [tree[stage]["releases"][f"shop/{name}"][0].partition("@")[2] for stage in STAGES] for name in names
    }
    programs = {name: [registry.files(f"versions/{name}", each)["main"] for each in digests[name]] for name in names}
    assert programs == {"api": [b"api v1", b"api v1"], "web": [b"web v2", b"web v1"]}
    assert tree["prod"]["mark"] == "behind"
    assert [line.split() for line in world.nyl("get", "versions", "tree").stdout.splitlines()[2:]] == [
        ["shop/api", *(f"api@{digest[7:19]}" for digest in digests["api"])],
        ["shop/cache", "redis:7.4", "redis:7.2"],
        ["shop/web", *(f"web@{digest[7:19]}" for digest in digests["web"])],
    ]


@pytest.mark.long
def test_trees_are_equal_once_each_target_has_pinned_the_same_tag(world):
    def pin(stage, tag):
        cluster.target(stage, "shared", releaseInputs={"shop/web": {"image": {"value": f"web:{tag}"}}})

    def numbers():
        return [cell["number"] for cell in rows(world, "web")["tree"].values()]

    cluster = shared_tree(world).release("shop", "cache", workload("cache", "redis:7.2"))
    cluster.release("shop", "web", workload("web", "{{ inputs.image }}"), inputs={"image": {"type": "string"}})
    for stage in STAGES:
        pin(stage, "1.0")
    world.initialise(*STAGES).reconcile("-e", "staging", "-e", "prod")
    for stage, expected in (("staging", [1, 2]), ("prod", [1, 1])):
        pin(stage, "1.1")
        world.commit()
        world.reconcile("-e", stage)
        assert numbers() == expected

    cluster.release("shop", "cache", workload("cache", "redis:7.2"), workload("replica", "redis:7.2"))
    world.commit()
    world.reconcile("-e", "staging")
    assert numbers() == [1, 2]


def test_a_tree_on_a_shared_branch_is_read_at_its_own_commit_or_else_with_a_warning(world):
    deployments = world.tmp / "deployments.git"
    world.git("init", "-q", "--bare", deployments)
    secret = {"apiVersion": "example.com/v1", "kind": "SopsSecret", "metadata": {"name": "s"}, "spec": {"image": "x"}}
    cluster = shared_tree(world).release("shop", "cache", workload("cache", "redis:7.2"), secret)
    for stage in STAGES:
        publication = {"revision": "deploy", "pathPrefix": stage, "repository": {"repoURL": f"file://{deployments}"}}
        cluster.target(stage, "shared", publication=publication)
    world.initialise(*STAGES).reconcile("-e", "staging", "-e", "prod")
    tree = rows(world, cwd=world.clone("ci", "--depth=1"))["tree"]
    assert [cell["releases"] for cell in tree.values()] == [{"shop/cache": ["redis:7.2"]}] * 2

    shutil.rmtree(deployments)
    assert "Cannot list the images of tree in prod" in world.nyl("get", "versions", "-e", "prod").stderr
