"""`nyl github check`, against the simulated API."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from nyl.action.stages.stage_rules import production_environments
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.workflow_templates import Usage, render_workflows
from tests.support.process.processes import Invocation
from tests.support.servers.github_faults import Fault, missing, read_only
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.servers.github_settings import STATE_BRANCHES, UNPROTECTED, environments, recommended_settings, rules
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

Check = Callable[..., Invocation]
STATE = "nyl/dev/desired"


@pytest.fixture
def server() -> Iterator[GitHubServer]:
    with serve_github() as served:
        served.settings = recommended_settings()
        yield served
    assert all(request.startswith("GET ") for request in served.requests)


@pytest.fixture
def check(world: World, server: GitHubServer) -> Check:
    world.environment("dev").environment("production").git(
        "config", "remote.origin.url", "git@github.com:acme/shop.git"
    )

    def run(changed: dict[str, Any], exits: int, *arguments: str) -> Invocation:
        server.settings |= changed
        environ = {"GITHUB_TOKEN": TOKEN, "GITHUB_API_URL": server.address}
        return world.nyl("github", "check", *arguments, environ=environ, exits=exits)

    return run


@pytest.mark.slow
def test_the_recommended_settings_pass_with_rulesets_or_classic_protection(check: Check) -> None:
    assert check({}, 0).stdout == "Production environments: production.\nacme/shop: no problems found.\n"
    classic = {
        "rules/branches/main": [],
        "branches/main/protection": {"required_status_checks": {"contexts": ["Plan"], "checks": []}},
        f"rules/branches/{STATE}": [],
        f"branches/{STATE}/protection": {"allow_deletions": {"enabled": False}},
    }
    assert check(classic, 0, "-o", "json").json["diagnostics"] == []


@pytest.mark.slow
def test_the_preview_environment_must_run_unattended(world: World, check: Check) -> None:
    world.write("nyl.toml", '[github.preview]\nsecrets = ["KEY"]').write(".github/workflows/nyl-preview.yml", "")
    assert "environment preview does not exist" in check({}, 0).stderr
    listed = environments()
    listed["environments"].append(listed["environments"][1] | {"name": "Preview"})
    problems = check({"environments": listed}, 2).stderr
    assert ("clear `Required reviewers`" in problems, "choose `No restriction`" in problems) == (True, True)
    world.remove(".github/workflows/nyl-preview.yml")
    check({}, 0)


@pytest.mark.slow
def test_each_problem_is_reported(check: Check) -> None:
    patterns = {"total_count": 1, "branch_policies": [{"name": "main", "type": "tag"}]}
    changed = {
        "environments": environments(strict=False),
        "environments/Production/deployment-branch-policies": patterns,
        "rules/branches/main": [],
        f"rules/branches/{STATE}": rules("required_signatures", "deletion"),
    }
    assert [each["message"] for each in check(changed, 2, "-o", "json").json["diagnostics"]] == [
        "Reviewers can approve their own deployments to Production.",
        "Administrators can skip the review of Production.",
        "main cannot deploy to Production.",
        "Other refs can deploy to Production and read its secrets: tag main.",
        "`Plan` is not a required check on main.",
        f"Jobs cannot push to the state branch {STATE}, because ruleset 5 requires signed commits.",
        f"The state branch {STATE} can be force-pushed.",
    ]


@pytest.mark.slow
def test_a_release_branch_must_deploy_its_environment_and_require_the_plan(world: World, check: Check) -> None:
    world.environment("production", source={"revision": "release"}, protectedRefs=["release"])
    for path, content in render_workflows(GitHubSettings(), Usage(release_branches=("release",))).items():
        world.write(path, content)
    unprotected = {"rules/branches/release": [], "branches/release/protection": UNPROTECTED}
    assert [each["message"] for each in check(unprotected, 2, "-o", "json").json["diagnostics"]] == [
        "release cannot deploy to Production.",
        "Other refs can deploy to Production and read its secrets: branch main.",
        "`Plan` is not a required check on release.",
    ]
    patterns = {"total_count": 1, "branch_policies": [{"name": "release"}]}
    required = recommended_settings()["rules/branches/main"]
    check({"environments/Production/deployment-branch-policies": patterns, "rules/branches/release": required}, 0)


@pytest.mark.slow
def test_unprotected_and_missing_environments_are_reported(world: World, check: Check) -> None:
    world.environment("prod-eu")
    branches = ("nyl/prod-eu/desired", "nyl/prod-eu/observed")
    changed = {f"rules/branches/{branch}": [] for branch in branches}
    protected: dict[str, Any] = {f"branches/{branch}/protection": {} for branch in branches}
    text = check(changed | protected | {"environments": environments(reviewers=False, limited=False)}, 2).stderr
    for expected in ("prod-eu does not exist", "no required reviewers", "Every branch can deploy to Production"):
        assert expected in text


@pytest.mark.parametrize(
    ("listed", "exits", "expected"),
    [
        (environments(reviewers=False), 0, "no problems found"),
        (environments(reviewers=False, limited=False), 2, "Every branch can deploy to Production"),
        (environments(strict=False), 2, "Reviewers can approve their own deployments"),
        ({"total_count": 0, "environments": []}, 2, ", with main as the only branch"),
    ],
)
def test_a_promotion_replaces_only_the_required_reviewers(world, check, listed, exits, expected):
    path = {"from": {"environment": "dev"}, "to": {"environment": "production"}}
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.environment("production", source={"fromPromotion": {"path": "release"}})

    result = check({"environments": listed}, exits)

    assert expected in result.stdout + result.stderr
    assert "Required reviewers" not in result.stderr


@pytest.mark.slow
def test_unreadable_settings_are_neither_fine_nor_problems(check: Check) -> None:
    hidden = {
        "environments": read_only(),
        "rules/branches/main": [],
        "branches/main/protection": missing(),
        **{f"rules/branches/{branch}": read_only() for branch in STATE_BRANCHES},
    }
    result = check(hidden, 1)
    assert "3 settings could not be checked" in result.stdout
    assert result.stderr.count("NYL-GITHUB-UNCHECKED") == 3
    assert "NYL-GITHUB-SETTING" not in result.stderr
    assert "`Administration`" in result.stderr


@pytest.mark.slow
def test_each_cause_of_rejected_pushes_is_reported_once_with_its_place(check: Check) -> None:
    source = {"ruleset_id": 9, "ruleset_source_type": "Organization", "ruleset_source": "acme"}
    inherited = [{"type": name, **source} for name in ("required_signatures", "update")]
    active = [*rules("deletion", "non_fast_forward", "commit_message_pattern"), *inherited]
    pushers = dict.fromkeys(("url", "users_url", "teams_url", "apps_url"), "u") | {"users": [], "teams": [], "apps": []}
    changed: dict[str, Any] = {f"rules/branches/{branch}": active for branch in STATE_BRANCHES}
    changed[f"branches/{STATE}/protection"] = {"restrictions": pushers}
    pattern, organization, classic = check(changed, 2, "-o", "json").json["diagnostics"]
    assert (pattern["severity"], pattern["fix"].endswith("/acme/shop/settings/rules/5")) == ("warning", True)
    assert ", ".join(STATE_BRANCHES) in organization["message"]
    assert organization["fix"].endswith("in the organization acme's settings")
    assert classic["message"].endswith("restricts who can push.")


def test_a_private_repository_on_the_free_plan_has_one_problem(check: Check) -> None:
    refusal = Fault(403, "Upgrade to GitHub Pro or make this repository public to enable this feature.")
    (problem,) = check({"rules/branches/main": refusal}, 2, "-o", "json").json["diagnostics"]
    assert problem["fix"].startswith("upgrade to GitHub Pro or Team")


@pytest.mark.slow
def test_workflows_for_a_renamed_default_branch_are_reported(world: World, check: Check) -> None:
    world.git("symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/master")
    world.nyl("init", "--github", "--action", "acme/nyl@v1")
    assert "The workflows run for master, but the default branch is main." in check({}, 2).stderr


@pytest.mark.slow
def test_a_deploy_key_must_be_on_the_bypass_list(world: World, check: Check) -> None:
    world.write("nyl.toml", '[github]\ndeploy_key = "KEY"\n')
    ruleset = {"id": 5, "name": "state", "source": "acme/shop", "enforcement": "active"}
    check({f"rules/branches/{STATE}": rules("deletion", "non_fast_forward", "creation"), "rulesets/5": ruleset}, 1)
    check({"rulesets/5": ruleset | {"bypass_actors": []}}, 2)
    check({"rulesets/5": ruleset | {"bypass_actors": [{"actor_type": "DeployKey"}]}}, 0)


@pytest.mark.slow
def test_a_remote_on_another_host_needs_the_repository_option(world: World, check: Check, server: GitHubServer) -> None:
    world.git("config", "remote.origin.url", "git@example.invalid:acme/shop.git")
    assert "--repository" in check({}, 1).stderr
    assert not server.requests
    check({}, 0, "--repository", "acme/shop")


@pytest.mark.parametrize(
    ("stages", "expected"),
    [
        (GitHubSettings().stages, ["live", "prod-eu"]),
        (("dev", "prod-eu", "live"), ["live", "prod-eu"]),
        (("dev", "*"), ["live", "prod-eu", "qa"]),
    ],
)
def test_production_is_the_last_stage_and_the_usual_names(stages: tuple[str, ...], expected: list[str]) -> None:
    labels: dict[str, dict[str, str]] = {name: {} for name in ("dev", "live", "prod-eu", "qa")}
    assert production_environments(GitHubSettings(stages), labels) == expected
