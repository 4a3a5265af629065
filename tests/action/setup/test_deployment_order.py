"""The order that `nyl init --github` and `nyl update github` print, and the stages that put production last."""

import random
import re

import pytest

from nyl.action.setup.deployment_order import DeploymentOrder
from nyl.action.setup.project_usage import write_first_stages
from nyl.action.stages.stage_rules import earlier_environments
from nyl.core.structs import replace
from nyl.engine.model.unit_graph import reachable
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import PLAN_WORKFLOW, RECONCILE_WORKFLOW
from tests.engine.projects import workspace

DEFAULT = GitHubSettings().stages
INIT = ("init", "--github", "--action", "acme/nyl@v1")


def order(world, names, lines=DEFAULT, **producers):
    for name in names.split():
        world.environment(name)
    environments = workspace(world).worktree.environments
    return DeploymentOrder(lines, environments, {name: producers.get(name, set()) for name in environments})


@pytest.mark.parametrize(
    ("names", "lines", "expected"),
    [
        ("dev qa stg prd", DEFAULT, "dev, then qa + stg, then prd"),
        ("pre-prod prod", DEFAULT, "pre-prod, then prod"),
        ("stg pre-prod prd eu-prod", DEFAULT, "stg, then pre-prod, then eu-prod + prd"),
        ("stg pre-prd prd", DEFAULT, "pre-prd + stg, then prd"),
        ("qa prd-canary prd", ("prd-canary", "*"), "prd-canary, then qa, then prd"),
        ("prod-test prod-stage prod-preview prod", DEFAULT, "prod-preview + prod-stage + prod-test, then prod"),
        ("int stg prd-int", DEFAULT, "int + stg, then prd-int"),
        ("live-dev stg live", DEFAULT, "live-dev, then stg, then live"),
        ("dev qa prd", ("dev",), "dev, then qa, then prd"),
        ("qa prd backup", ("*", "backup"), "qa, then backup, then prd"),
        ("pre-prod prd", ("*", "prd *-prod"), "pre-prod, then prd"),
    ],
)
def test_the_suggested_stages_end_with_production(world, names, lines, expected):
    current = order(world, names, lines)
    assert current.early_production()
    assert list(current.production_last().sentences()) == [f"Each merge deploys {expected}."]
    assert not current.production_last().early_production()


@pytest.mark.parametrize(
    ("names", "lines"),
    [
        ("dev staging prod eu-prod", DEFAULT),
        ("dev prd", DEFAULT),
        ("shop-staging shop-prod integration-staging integration-prod", DEFAULT),
        ("staging production production-int", DEFAULT),
        ("stg pre-prod", DEFAULT),
        ("qa live-events", ("live-events", "*")),
        ("pre-prod prod", ("*", "pre-prod prod")),
        ("prod backup", ("prod", "backup")),
    ],
)
def test_usual_names_and_listed_environments_need_no_change(world, names, lines):
    assert not order(world, names, lines).early_production()


def initialized(current):
    return current.production_last() if current.early_production() else current


@pytest.mark.parametrize(
    ("names", "readers", "expected"),
    [
        ("dev stg prd shared-prd sandbox", {"shared-prd": "dev stg prd"}, "shared-prd, dev, sandbox + stg, prd"),
        ("dev stg live dns-live", {"dns-live": "dev stg live"}, "dns-live, dev, stg, live"),
        ("stg prod shared-prod", {"shared-prod": "stg prod"}, "shared-prod, stg, prod"),
        ("stg prd monitoring", {"prd": "monitoring"}, "stg, prd, monitoring"),
        ("stg prd-eu prd-us dr global", {"prd-eu": "dr global"}, "stg, prd-eu + prd-us, dr + global"),
        ("dev stg prod shared-prod", {"shared-prod": "dev stg prod"}, "shared-prod, dev, stg, prod"),
        ("dev stg prd-eu prd-us demo", {"prd-us": "demo"}, "dev, stg, prd-us, demo, prd-eu"),
        ("pre-prod prod-eu prod-us demo", {"prod-us": "demo"}, "pre-prod, prod-us, demo, prod-eu"),
        ("stg prd demo", {"prd": "demo"}, "stg, prd, demo"),
        ("stg prd demo shared-prd", {"shared-prd": "stg prd", "prd": "demo"}, "shared-prd, stg, prd, demo"),
    ],
)
def test_only_production_that_test_environments_share_is_deployed_early(world, names, readers, expected):
    producers = {name: {each for each in readers if name in readers[each].split()} for name in names.split()}
    stages = initialized(order(world, names, **producers)).stages()
    assert ", ".join(" + ".join(sorted(stage)) for stage in stages) == expected


def test_production_waits_for_the_test_environments_unless_one_reads_it(world):
    tests = {"dev", "shop-dev", "qa", "stg", "sandbox", "int", "pre-prod", "prod-test", "integration-staging"}
    production = {"prod", "prd", "live", "prd-eu", "shared-prd", "shared-prod", "dns-live", "integration-prod"}
    declared = order(world, " ".join([*tests, *production, "monitoring", "dr", "global"])).environments
    for seed in range(400):
        chance = random.Random(seed)
        names = chance.sample(sorted(declared), chance.randint(3, 7))
        reads = {name: {each for each in names[:index] if chance.random() < 0.25} for index, name in enumerate(names)}
        result = initialized(DeploymentOrder(DEFAULT, {name: declared[name] for name in names}, reads))
        awaited = tests.intersection(names)
        shared = {each for name in awaited for each in reachable(name, reads.get)}
        for name in production.intersection(names) - shared:
            assert awaited.issubset(earlier_environments(name, result.stages())), (name, reads)
        assert not result.early_production(), reads


def test_a_later_region_is_placed_by_a_pattern_or_reported(world):
    written = order(world, "stg prd").production_last().lines
    assert order(world, "eu-prod eu-prd prd-us eu-live", written).early_production() == ["eu-live"]


def test_the_stage_label_counts(world):
    assert order(world.environment("eu", {"stage": "prd"}), "stg").early_production() == ["eu"]


def test_production_that_reads_the_other_environment_already_waits(world):
    assert not order(world, "stg prd", prd={"stg"}).early_production()


def test_production_with_another_source_is_not_released_by_each_merge(world):
    world.environment("prd", source={"revision": "release"}).environment("prod", source={"revision": "v1"})
    world.environment("live", source={"fromPromotion": {"path": "release"}})
    current = replace(order(world, "stg"), release_branches=("release",))
    assert list(current.sentences()) == [
        "Each merge deploys stg, then prod (from v1).",
        "Each merge into release deploys prd.",
    ]
    assert current.early_production() == current.automatic_production() == []


@pytest.mark.parametrize(
    "files",
    [
        {"environments/stg.yaml": ""},
        {"nyl.toml": '[github]\nstages = ["*"]'},
        {RECONCILE_WORKFLOW: ""},
        {".github/workflows/own.yml": "jobs: {a: {steps: [{uses: acme/nyl@v1, with: {command: reconcile}}]}}"},
        {PLAN_WORKFLOW: "jobs: {a: {steps: [{with: {command: plan, working-directory: b}}]}}", "b/nyl.toml": ""},
    ],
)
def test_stages_are_written_only_for_first_deployments_that_need_them(world, files):
    world.environment("stg").environment("prd")
    for path, text in files.items():
        world.write(path, text)
    before = (world.root / "nyl.toml").read_text()
    assert not write_first_stages(workspace(world))
    assert (world.root / "nyl.toml").read_text() == before


@pytest.mark.slow
@pytest.mark.parametrize("plans_first", [True, pytest.param(False, marks=pytest.mark.long)])
def test_first_deployments_end_with_production(world, plans_first):
    world.environment("stg").environment("prd").unit("a")
    if plans_first:
        assert "Each merge" not in world.nyl(*INIT, "--plan-only").stdout
    printed = world.nyl(*INIT).stdout
    assert "deployed last.\nEach merge deploys stg, then prd.\nTo release prd manually" in printed
    assert not world.report("update", "github", "--check").diagnostics


@pytest.mark.slow
def test_existing_workflows_keep_their_stages_until_the_printed_line_is_pasted(world):
    world.environment("stg").unit("a").nyl(*INIT)
    updated = world.environment("prd").nyl("update", "github")
    assert "Each merge deploys prd + stg." in updated.stdout
    files = github_files(world.root)
    [line] = re.findall("`(stages = .*?)`", updated.stderr)
    assert line in world.nyl(*INIT).stderr
    assert github_files(world.root) == files
    assert workspace(world).config.github.stages == DEFAULT

    pasted = world.write("nyl.toml", f"[github]\n{line}").nyl("update", "github")
    assert "Each merge deploys stg, then prd." in pasted.stdout
    assert "warning" not in pasted.stderr
