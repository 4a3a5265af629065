"""--source warns if only a promotion can deliver the commit's build, a hotfix exits 2, and the advice delivers it."""

import re
import shlex

import pytest

from tests.engine.rules.tables import table
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit, resource

pytestmark = pytest.mark.slow

KEPT = "NYL-PROMOTION-KEPT"
PROD = ("-e", "prod")
STAGES = ("dev", "staging", "prod")
PROMOTED = {"fromPromotion": {"value": "image"}}


def declare_path(world, source, target, **selectors):
    values = {name: {"select": selector} for name, selector in selectors.items()}
    spec = {"from": {"environment": source}, "to": {"environment": target}, "values": values}
    return world.write(f"to-{target}.yaml", resource("gitops.nyl/v1", "PromotionPath", f"to-{target}", spec))


def declare_stage(world, name, **spec):
    source = {"fromPromotion": {"path": f"to-{name}"}}
    selector = {"matchLabels": {"role": "deploy"}}
    defaults = {"unitSelector": selector, "source": source, "values": {"image": PROMOTED}}
    return world.environment(name, protectedRefs=["main", "hotfix"], **defaults | spec)


def declare_build(world, version):
    return world.unit("build", writes={"image": f"app:{version}"}, dependsOn=["base", "network"])


def declare_deploy(world, replicas=1):
    values = {"image": "{{ values.image | native }}", "replicas": replicas}
    arguments = ["{{ values.image | native }}"]
    return world.unit("deploy", labels={"role": "deploy"}, values=values, arguments=arguments, writes={"image": "$1"})


def release(world, version):
    declare_build(world, version).commit(version)
    world.git("tag", version)
    world.reconcile()
    for stage in STAGES[1:]:
        world.nyl("promote", f"to-{stage}")
        world.reconcile("-e", stage)


def _released(world):
    world.environment(protectedRefs=["main", "hotfix"], values={"image": from_unit("build", "image")})
    declare_deploy(declare_stage(declare_stage(world, "staging"), "prod"))
    world.unit("base").unit("network", labels={"role": "deploy"}).unit("tester", writes={"image": "tester:v1"})
    tester = {"unit": "tester", "output": "image"}
    declare_path(world, "dev", "staging", image={"unit": "build", "output": "image"}, tester=tester)
    declare_path(world, "staging", "prod", image={"unit": "deploy", "input": "/values/image"})
    declare_build(world, "v0").initialise(*STAGES)
    release(world, "v1")
    release(world, "v2")
    return world


@pytest.fixture
def released(tmp_path):
    """dev builds an image. `v1` and then `v2` have passed through staging to prod."""
    return copied(tmp_path, _released)


def commit_hotfix(world, change, start="main"):
    world.git("switch", "-qc", "hotfix", start)
    change(world)
    commit = world.commit(branch="hotfix")
    world.git("switch", "-q", "main")
    return commit


def fix_image(world):
    return declare_build(world, "fix")


def warning(call):
    return next((each for each in call.diagnostics if each["code"] == KEPT), {"message": "", "fix": ""})


def follow(world, fix):
    """Run the commands in a fix, none of which may print the warning again."""
    for line in re.findall(r"`nyl ([^`]+)`", fix):
        assert KEPT not in world.report(*shlex.split(line)).codes


def images(world):
    return [
        world.stored("observed/units/deploy.yaml", environment=each)["receipt"]["outputs"]["image"] for each in STAGES
    ]


def test_the_advice_delivers_a_hotfix_through_every_stage(released):
    commit = commit_hotfix(released, fix_image)
    call = released.reconcile(*PROD, "--source", "hotfix", exits=2)
    assert call.environment("prod")["unpromotedBuilds"] == ["build"]
    assert warning(call)["message"] == (
        f"prod keeps the promoted value image of commit {released.git('rev-parse', 'v2')[:12]}. "
        f"It does not get the changes to build in commit {commit[:12]}."
    )
    assert warning(call)["fix"].startswith("unless this commit has passed through dev and staging")
    text = released.nyl("reconcile", *PROD, "--source", commit, exits=2).stderr
    assert f"nyl promote to-prod --revision {commit[:12]}" in text
    assert text.endswith("The hotfix is not deployed: `build` needs a promotion.\n")
    assert images(released) == ["app:v2"] * 3
    follow(released, warning(call)["fix"])
    assert images(released) == ["app:fix"] * 3


@pytest.mark.long
def test_a_hotfix_of_a_build_and_a_script_deploys_the_script_and_can_be_restored(released):
    commit = commit_hotfix(released, lambda world: declare_deploy(fix_image(world), replicas=2))
    assert released.plan(*PROD, "--source", "hotfix", exits=2).verdicts("prod")["deploy"] == "execute"
    text = released.forget().nyl("reconcile", *PROD, "--source", "hotfix", exits=2).stderr
    assert text.endswith("The hotfix is not fully deployed: `build` needs a promotion.\n")
    assert released.ran() == ["deploy"]

    released.git("merge", "-q", "hotfix")
    declare_deploy(released, replicas=3)
    release(released, "v3")
    released.report("rollback", *PROD, "--revision", commit, "--yes")


@pytest.mark.long
def test_a_hotfix_that_only_lacks_a_later_build_succeeds_with_the_warning(released):
    commit_hotfix(released, lambda world: declare_deploy(world, replicas=2), start="v1")
    assert KEPT in released.reconcile(*PROD, "--source", "hotfix").codes


@pytest.mark.long
def test_the_advice_for_an_older_release_leaves_the_earlier_stages_unchanged(released):
    fix = warning(released.reconcile(*PROD, "--source", "v1"))["fix"]
    assert fix.endswith("`nyl reconcile -e prod --no-destroy`")
    follow(released, fix)
    assert images(released) == ["app:v2", "app:v2", "app:v1"]


@pytest.mark.long
def test_a_rollback_does_not_warn_but_the_hotfix_after_it_does(released):
    assert KEPT not in released.report("rollback", *PROD, "--yes").codes
    commit_hotfix(released, fix_image, start="v1")
    follow(released, warning(released.reconcile(*PROD, "--source", "hotfix", exits=2))["fix"])
    assert images(released) == ["app:fix"] * 3

    # The hotfix took staging back from v2, so its next promotion needs a revision and a reason.
    released.git("merge", "-q", "--strategy=ours", "hotfix")
    declare_build(released, "v3").commit()
    released.reconcile()
    assert "NYL-PROMOTE-ROLLBACK" in released.report("promote", "to-staging", exits=None).codes
    follow(released, "`nyl promote to-staging --revision HEAD --reason Merged` `nyl reconcile -e staging`")
    follow(released, "`nyl promote to-prod` `nyl reconcile -e prod`")
    assert images(released) == ["app:v3"] * 3


@pytest.mark.long
def test_a_rollback_to_a_hotfix_of_settings_does_not_warn(released):
    commit = commit_hotfix(released, lambda world: declare_deploy(world, replicas=2))
    released.reconcile(*PROD, "--source", commit)
    released.git("merge", "-q", "hotfix")
    release(released, "v3")
    assert KEPT not in released.report("rollback", *PROD, "--yes").codes
    assert images(released)[-1] == "app:v2"


@pytest.mark.long
def test_a_merged_commit_only_needs_its_promotion(released):
    commit = fix_image(released).commit()
    fix = warning(released.plan(*PROD, "--source", "HEAD"))["fix"]
    assert re.findall("`(.+?)`", fix) == [
        f"nyl promote to-prod --revision {commit[:12]} --reason <text>",
        "nyl reconcile -e prod",
    ]


def rename_path(world):
    world.write("to-prod.yaml", (world.project / "to-prod.yaml").read_text().replace("to-prod", "release"))
    declare_stage(world, "prod", source={"fromPromotion": {"path": "release"}}).commit()


@pytest.mark.long
def test_a_rollback_does_not_warn_after_the_path_was_renamed(released):
    rename_path(released)
    assert KEPT not in released.report("rollback", *PROD, "--yes").codes
    assert images(released)[-1] == "app:v1"


@pytest.mark.long
def test_the_advice_uses_the_current_name_of_a_path(released):
    commit_hotfix(released, fix_image)
    rename_path(released)
    follow(released, warning(released.reconcile(*PROD, "--source", "hotfix", exits=2))["fix"])
    assert images(released) == ["app:fix"] * 3


def pass_on_an_output(world):
    return declare_path(world, "staging", "prod", image={"unit": "deploy", "output": "image"})


def select_an_input(world):
    return declare_path(world, "dev", "staging", image={"unit": "deploy", "input": "/values/image"})


def declare_the_image(world):
    return select_an_input(world).environment(values={"image": "app:fix"})


@pytest.mark.long
@table(
    "change, unit",
    {
        "a producer of the image": (lambda world: world.unit("base", script="true"), "base"),
        "an output that repeats the image": (lambda world: fix_image(pass_on_an_output(world)), "build"),
        "an input that reads the image": (lambda world: fix_image(select_an_input(world)), "build"),
        "an image that the environment declares": (declare_the_image, "deploy"),
        "prod builds too": (lambda world: fix_image(declare_stage(world, "prod", unitSelector={})), "build"),
        "a file of no unit": (lambda world: world.write("README.md", ""), None),
        "settings": (lambda world: declare_deploy(world, replicas=2), None),
        "settings of the selected unit": (lambda world: declare_deploy(pass_on_an_output(world), replicas=2), None),
        "a producer that prod runs": (lambda world: world.unit("network", labels={"role": "deploy"}, script=":"), None),
        "a value that stays in staging": (lambda world: world.unit("tester", writes={"image": "tester:v2"}), None),
        "prod reads no value": (lambda world: fix_image(declare_stage(world, "prod", values={"image": "a"})), None),
    },
)
def test_only_a_change_behind_a_promoted_value_warns(released, change, unit):
    commit_hotfix(released, change)
    call = released.plan(*PROD, "--source", "hotfix")
    assert re.findall("changes to (.+) in commit", warning(call)["message"]) == ([unit] if unit else [])
    assert (KEPT in call.codes) is bool(unit)
    assert call.environment("prod").get("unpromotedBuilds") == ([unit] if unit else None)


@pytest.mark.long
def test_a_lost_promoted_commit_does_not_stop_a_hotfix(released):
    commit_hotfix(released, fix_image, start="v1")
    released.git("push", "-qf", "origin", "hotfix:main")
    released.git("gc", "-q", "--prune=now", cwd=released.origin)
    call = released.reconcile(*PROD, "--source", "origin/hotfix", cwd=released.clone("other"))
    assert "That commit is unavailable" in warning(call)["message"]
