import json
import re
from pathlib import Path
from typing import Any

import pytest

from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.workflow_templates import Usage, render_workflows
from nyl.report.markdown.shown_changes import read_shown
from nyl.report.report_files import written_report
from tests.github.events import pull_request
from tests.github.trial_merges import opened, run_of, trial_merge
from tests.support.process.git_processes import GitRecorder
from tests.support.servers import github_faults as faults
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.world import World


@pytest.fixture
def project(tmp_path: Path) -> World:
    return copied(tmp_path, _project)


def _project(world: World) -> World:
    return world.pair().environment(values={"size": "s"}).initialise()


def test_a_merge_of_an_older_head_is_not_planned(project: World) -> None:
    head, merge = trial_merge(project)
    assert opened(project, head, merge).plan().verdicts()["database"] == "execute"
    newer = "f" * 40
    reported = opened(project, newer, merge).plan(exits=1)
    assert reported.codes == {"NYL-CHECKOUT-STALE"}
    assert all(each in reported.stderr for each in (merge, head, newer))


def test_a_pull_request_is_planned_for_what_follows_its_base_and_reconciled_nowhere(project: World) -> None:
    project.git("push", "-q", "origin", "main:release")
    live = {"values": {"size": "s"}, "source": {"revision": "release"}, "protectedRefs": ["release"]}
    project.environment("live", **live).commit("Add live")
    project.git("push", "-q", "origin", "main:release")
    project.nyl("state", "init", "-e", "live")
    released = project.git("rev-parse", "HEAD")
    head, merge = trial_merge(project)
    planned = opened(project, head, merge).plan("-e", "dev", "-e", "live")
    assert [planned.environment(each)["source"] for each in ("dev", "live")] == [merge, released]
    assert project.reconcile(exits=1).codes == {"NYL-SOURCE-UNREACHABLE"}


def test_a_plan_merges_the_current_base(project: World) -> None:
    original = project.root
    head, merge = trial_merge(project.unit("proposed"))
    checkout = project.root
    project.root = project.project = original
    project.git("switch", "-q", "main")
    project.unit("merged").environment("live", values={"size": "l"}).initialise("live")
    project.root = project.project = checkout
    opened(project, head, merge)
    assert {"proposed", "merged"} <= project.plan().verdicts().keys()
    project.plan("-e", "live")
    assert (project.git("rev-parse", "HEAD"), project.git("status", "--porcelain")) == (merge, "")


@pytest.mark.parametrize("is_on_test_merge", [True, False])
def test_a_stacked_pull_request_is_planned_on_the_branch_of_its_stack(project, is_on_test_merge):
    start = project.git("rev-parse", "HEAD")
    earlier = project.unit("earlier").commit()
    project.unit("later").commit()
    project.git("switch", "-q", "-c", "lower", start)
    project.unit("queue").commit(branch="lower")
    if is_on_test_merge:
        project.git("merge", "-q", "--no-edit", earlier)
    head, merge = trial_merge(project.unit("worker"))
    request = pull_request(head={"sha": head, "repo": {"full_name": "acme/shop"}}, stack={"base": {"ref": "main"}})
    request["base"]["ref"] = "lower"
    planned = run_of(project, "pull_request", {"pull_request": request}, GITHUB_SHA=merge).plan()
    assert {"earlier", "later", "queue", "worker"} <= planned.verdicts().keys()


def with_workflows(world: World) -> World:
    for path, content in render_workflows(GitHubSettings(), Usage(stages=2), action="acme/nyl@v1").items():
        world.write(path, content)
    return world


def comment_of(world: World, *environments: str, exits: int) -> str:
    file = world.tmp / "comment.md"
    selection = (f"--environment={name}" for name in environments)
    world.nyl("plan", "--preview", *selection, f"--report=markdown:{file}", exits=exits)
    return file.read_text()


@pytest.mark.parametrize(
    ("options", "is_own"),
    [
        ((), True),
        (("--worktree",), False),
        (("--source=HEAD",), False),
        (("--teardown", "--unit=db"), False),
    ],
)
def test_a_merge_approves_only_a_plan_that_was_compared_with_its_base(tmp_path, options, is_own):
    world = World(tmp_path).environment(protectedRefs=["main", "refs/pull/*/merge"])
    world.unit("app").unit("db", teardown=["true"]).initialise().reconcile()
    opened(world, *trial_merge(world.remove("units/db.yaml")))
    assert_shown_teardown(world, *options, is_own=is_own)


def test_a_merge_approves_no_plan_of_the_base_itself(tmp_path):
    world = World(tmp_path).environment().unit("app").unit("db", teardown=["true"]).initialise()
    world.reconcile()
    base = world.remove("units/db.yaml").commit()
    opened(world, head="f" * 40, sha="e" * 40)
    assert world.git("rev-parse", "HEAD") == base
    assert_shown_teardown(world, is_own=False)


def assert_shown_teardown(world: World, *options: str, is_own: bool) -> None:
    file = world.tmp / "comment.md"
    world.nyl("plan", "-e", "dev", *options, f"--report=markdown:{file}", exits=0 if "--teardown" in options else 2)
    shown = read_shown(file.read_text()).environments["dev"]
    assert (list(shown.units), shown.uncompared) == ((["db"], ()) if is_own else ([], ("db",)))
    assert ("nyl could not compare `db` with `main`" in file.read_text()) is not is_own


def test_the_plan_of_a_new_environment_has_a_fix_that_works_on_its_branch(tmp_path: Path) -> None:
    world = with_workflows(World(tmp_path)).environment().environment("prod").unit("app").initialise("dev", "prod")
    branch, outside_actions = world.root, dict(world.environ)
    opened(world, *trial_merge(world.environment("staging")))
    comment = comment_of(world, "dev", "staging", "prod", exits=0)
    [fix] = re.findall("Fix: .*", comment)
    commands = re.findall("`nyl ([^`]+)`", fix)
    assert commands == ["state init -e staging"]

    in_actions, world.environ = world.environ, outside_actions
    for command in commands:
        world.nyl(*command.split(), cwd=branch)
    world.environ = in_actions
    assert "NYL-STATE-MISSING" not in comment_of(world, "staging", exits=0)


@pytest.mark.parametrize(
    ("case", "fix"),
    [
        ("own workflows", "`nyl state init -e staging` on the pull request's branch"),
        ("rename", "restore or move nyl's state"),
        ("deploy key", "after the merge, run the [`nyl-operate`]"),
        ("lost state", "if nyl has deployed it before, restore its state branches"),
    ],
)
def test_a_missing_state_is_a_warning_with_a_fix_for_its_case(tmp_path: Path, case: str, fix: str) -> None:
    world = World(tmp_path).environment().environment("prod")
    settings = {"deploy key": 'deploy_key = "KEY"'}
    world.write("nyl.toml", f"[github]\n{settings.get(case, '')}\n")
    if case != "own workflows":
        with_workflows(world)
    if case == "lost state":
        world.environment("staging")
    world.commit()
    if case == "rename":
        world.remove("environments/dev.yaml")
    opened(world, *trial_merge(world.environment("staging")))
    assert fix in comment_of(world, "staging", exits=0)


PLANS = (".github/workflows/own.yml", "jobs: {plan: {steps: [{uses: acme/nyl@v1}]}}")


@pytest.mark.parametrize("base", ["no project", "no workflows", "plans"])
def test_enabling_deployments_gets_one_note_about_the_state(tmp_path, base):
    world = World(tmp_path).remove("nyl.toml")
    if base != "no project":
        world.write("nyl.toml", "").environment().environment("prod").unit("app")
    if base == "plans":
        world.write(*PLANS)
    world.commit()
    world.write("nyl.toml", "").environment().environment("prod").unit("app")
    opened(world, *trial_merge(with_workflows(world)))
    [note] = re.findall("NYL-STATE-MISSING.*", comment_of(world, "dev", "prod", exits=0))
    assert "nyl has no record of dev, prod yet. Terraform's state is not affected." in note
    assert "`nyl state init --all`" in note


@pytest.mark.parametrize("has_state", [False, True])
def test_enabling_deployments_causes_the_pending_work(tmp_path, has_state):
    world = World(tmp_path).environment().unit("app").write(*PLANS)
    world.commit()
    if has_state:
        world.initialise()
    opened(world, *trial_merge(with_workflows(world)))
    assert comment_of(world, "dev", exits=0).startswith("## Plan of `dev`: 1 to execute\n")


@pytest.mark.parametrize("deploys", [False, True])
@pytest.mark.parametrize("change", ["readme", "unit", "environment"])
def test_without_a_state_only_a_difference_from_the_base_is_news(tmp_path, deploys, change):
    world = World(tmp_path).environment().unit("app").write(*PLANS)
    if deploys:
        with_workflows(world)
    world.commit()
    world.write("README.md", "New\n")
    if change == "unit":
        world.unit("other")
    name = "prod" if change == "environment" else "dev"
    opened(world, *trial_merge(world.environment(name)))
    report = written_report(json.loads(world.plan("--preview", "-e", name).stdout))
    assert report.has_news == (change != "readme")
    assert bool(report.diagnostics) == deploys


def has_news(world, code):
    planned = opened(world, *trial_merge(world.write("README.md", "New\n"))).plan("--preview", "-e", "dev")
    assert planned.codes == {code}
    return written_report(planned.json).has_news


@pytest.mark.parametrize("is_merged", [False, True])
def test_a_removed_environment_is_news_only_in_its_own_pull_request(tmp_path, is_merged):
    world = World(tmp_path).environment().environment("old").unit("app").initialise("dev", "old")
    world.reconcile("-e", "dev", "-e", "old")
    world.remove("environments/old.yaml")
    if is_merged:
        world.commit()
    assert has_news(world, "NYL-ENVIRONMENT-UNKNOWN") != is_merged


@pytest.mark.tools
@pytest.mark.parametrize("is_merged", [False, True])
def test_a_manual_rotation_is_news_only_in_its_own_pull_request(tmp_path, is_merged):
    settings = '[secrets]\nprovider = "sops"\nfile = "secrets.yaml"\nredeploy = false\n'
    world = World(tmp_path).environment().write("nyl.toml", settings)
    encrypt(world, "secrets.yaml", "token: old-token\n")
    world.unit("app", env={"secrets": {"TOKEN": "token"}}, idempotent=True).initialise().reconcile()
    set_secret(world, "secrets.yaml", "token", "new-token")
    if is_merged:
        world.commit()
    assert has_news(world, "NYL-SECRET-ROTATED") != is_merged


def test_a_new_commit_for_a_promotion_is_not_news_but_a_moved_unit_is(tmp_path):
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    world = World(tmp_path).environment().environment("prod", source={"fromPromotion": {"path": "release"}})
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.unit("app", command=["true"]).initialise().reconcile("-e", "dev")
    world.write("README.md", "New\n").commit()
    report = written_report(world.plan("-e", "dev").json)
    assert not report.has_news
    assert not report.up_to_date

    world.remove("units/app.yaml").unit("web", command=["true"], files=["scripts/app.sh"], movedFrom="app").commit()
    moved = world.plan("-e", "dev")
    assert moved.verdicts() == {"web": "none"}
    assert written_report(moved.json).has_news


@pytest.mark.parametrize("policy", [{}, {"approval": "manual"}, {"deletionPolicy": "Retain"}])
def test_a_changed_policy_is_news_only_in_its_own_pull_request(tmp_path, policy):
    world = World(tmp_path).environment().unit("app").unit("db").initialise()
    world.reconcile()
    world.unit("db", deletionPolicy="Retain").commit()
    world.unit("app", **policy).write("README.md", "New\n")
    planned = opened(world, *trial_merge(world)).plan("--preview", "-e", "dev")
    assert planned.verdicts() == {"app": "none", "db": "none"}
    assert written_report(planned.json).has_news == bool(policy)


def test_a_removed_unit_is_news_without_a_state(tmp_path):
    world = World(tmp_path).environment().unit("app").unit("db").write(*PLANS)
    world.commit()
    planned = opened(world, *trial_merge(world.remove("units/db.yaml"))).plan("--preview", "-e", "dev")
    assert written_report(planned.json).has_news


def test_a_project_with_a_state_is_deployed_even_if_its_workflows_only_plan(tmp_path):
    world = World(tmp_path).environment().unit("app").write(*PLANS).initialise()
    opened(world, *trial_merge(world.environment("prod")))
    assert "`nyl state init -e prod`" in comment_of(world, "dev", "prod", exits=0)


def test_plans_without_deployments_show_only_changed_units_and_nonempty_plans(tmp_path):
    world = World(tmp_path).environment().write(*PLANS).unit("script").unit("empty", plan=["true"])
    world.unit("drifted", plan=["echo", "1 to change"]).commit()
    opened(world, *trial_merge(world.unit("new", dependsOn=["empty"]).unit("next", dependsOn=["drifted"])))
    comment = comment_of(world, "dev", exits=2)
    assert comment.startswith(
        "## Plan of `dev`: 1 to execute, 1 to run later; already pending on `main`: 1 to execute\n"
    )
    assert "4 units, 1 of them unchanged. Skipped 1 unit that this pull request does not change." in comment


def test_a_changed_setup_shows_the_plans_as_its_own_without_deployments(tmp_path):
    world = World(tmp_path).environment().write(*PLANS).unit("script").unit("app", plan=["echo", "1 to change"])
    world.commit()
    opened(world, *trial_merge(world.write(PLANS[0], PLANS[1] + "\nenv: {REPLICAS: 1}")))
    assert comment_of(world, "dev", exits=0).startswith("## Plan of `dev`: 1 to execute\n")
    assert written_report(world.plan("--preview", "-e", "dev").json).has_news


def test_the_merge_queue_plans_only_the_affected_units_without_a_state(tmp_path):
    world = World(tmp_path).environment().write(*PLANS).unit("broken", plan=["false"])
    world.commit()
    _, merge = trial_merge(world.unit("new"))
    run_of(world, "merge_group", {"merge_group": {"base_ref": "refs/heads/main"}}, GITHUB_SHA=merge)
    report = world.plan("--preview", "-e", "dev")
    assert report.verdicts() == {"new": "execute"}
    assert "NYL-STATE-MISSING" not in report.stdout


def test_a_fingerprint_that_fails_on_the_base_changes_only_its_own_unit(tmp_path):
    world = World(tmp_path).environment().write(*PLANS).unit("other")
    world.unit("app", fingerprint=["cat", "VERSION"]).commit()
    opened(world, *trial_merge(world.write("VERSION", "1")))
    assert "1 unit. Skipped 1 unit" in comment_of(world, "dev", exits=0)


def test_an_environment_that_a_release_branch_adds_is_planned_from_its_pull_request(tmp_path: Path) -> None:
    source = {"source": {"revision": "release"}, "protectedRefs": ["release"]}
    world = World(tmp_path).environment("prod", **source).unit("app")
    world.commit()
    world.git("push", "-q", "origin", "main:release")
    head, merge = trial_merge(world.environment("staging", **source))
    request = pull_request(head={"sha": head, "repo": {"full_name": "acme/shop"}})
    request["base"]["ref"] = "release"
    run_of(world, "pull_request", {"pull_request": request}, GITHUB_SHA=merge)
    planned = world.plan("--preview", "-e", "staging").environment("staging")
    assert (planned["source"], planned["units"]["app"]["action"]) == (merge, "execute")
    assert "`nyl state init -e staging` on the pull request's branch" in planned["diagnostics"][0]["fix"]


def test_a_missing_program_names_the_setup_action_once(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("app", plan=["no-such-tool"]).initialise()
    opened(world, *trial_merge(world))
    assert comment_of(world, "dev", exits=1).count(".github/actions/nyl-setup/action.yml") == 1


def test_a_conflict_with_the_current_base_fails_the_plan(project: World) -> None:
    head, merge = trial_merge(project.write("README.md", "Changed in the pull request\n"))
    opened(project, head, merge).plan()
    other = project.clone("other")
    (other / "README.md").write_text("Changed on main\n")
    project.git("add", "-A", cwd=other)
    project.git("commit", "-qm", "Change main", cwd=other)
    project.git("push", "-q", "origin", "HEAD:refs/heads/main", cwd=other)
    reported = project.plan(exits=1)
    assert reported.codes == {"NYL-CHECKOUT-BEHIND"}
    assert "`git fetch origin main && git merge --no-edit FETCH_HEAD`" in reported.stderr
    project.plan("--source", "main")


def test_a_head_without_a_merge_is_planned_while_it_contains_its_base(project: World) -> None:
    project.git("switch", "-q", "-c", "topic")
    head = project.commit("Change", branch="topic")
    project.git("push", "-q", "origin", "HEAD:refs/pull/7/head")
    shallow = project.clone("shallow", "--depth=1", "--branch=topic")
    opened(project, head, "c" * 40).plan()
    project.plan(cwd=shallow)
    main = project.git("commit-tree", "main^{tree}", "-p", "main", "-m", "Change main")
    project.git("push", "-q", "origin", f"{main}:refs/heads/main")
    assert project.plan(exits=1).codes == {"NYL-CHECKOUT-BEHIND"}
    assert project.plan(exits=1, cwd=shallow).codes == {"NYL-CHECKOUT-BEHIND"}


def test_a_base_that_cannot_be_queried_may_have_moved(project: World) -> None:
    head, merge = trial_merge(project)
    opened(project, head, merge)
    project.git("remote", "set-url", "origin", f"{project.origin}-gone", cwd=project.root)
    assert project.plan(exits=1, hurries=True).codes == {"NYL-REMOTE-UNAVAILABLE"}


@pytest.mark.parametrize("command", ["plan", "reconcile", "verify", "teardown"])
def test_a_privileged_run_runs_no_program_of_a_fork(project: World, command: str) -> None:
    request = pull_request(fork="eve/shop", head={"sha": project.git("rev-parse", "HEAD"), "repo": None})
    run_of(project, "pull_request_target", {"pull_request": request})
    more = ["--all"] if command == "teardown" else []
    reported = project.report(command, "-e", "dev", *more, exits=1)
    assert reported.codes == {"NYL-CHECKOUT-UNTRUSTED"}
    assert project.ran() == []
    project.nyl("validate")


def test_a_push_by_nyl_does_not_trigger_another_run(project: World) -> None:
    message = project.message("observed")
    project.git("switch", "-q", "--orphan", "empty")
    run_of(project, "push", {"head_commit": {"message": message}}, GITHUB_REF="refs/heads/state/dev")
    before = project.refs()
    reported = project.reconcile()
    assert (reported.codes, reported.json["environments"]) == ({"NYL-RUN-OWN-PUSH"}, {})
    assert "`on.push.branches` to source branches" in reported.stderr
    assert (project.ran(), project.refs()) == ([], before)


@pytest.mark.parametrize("shallow", [False, True])
def test_a_repeated_run_reverts_nothing_unless_its_commit_is_specified(project: World, shallow: bool) -> None:
    old = project.git("rev-parse", "HEAD")
    project.environment(values={"size": "l"}).commit()
    project.reconcile()
    checkout = project.clone("again", *(["--depth=1"] if shallow else []))
    if shallow:
        project.git("fetch", "-q", "--depth=1", "origin", old, cwd=checkout)
    project.git("checkout", "-q", "--detach", old, cwd=checkout)
    run_of(project.forget(), "push", {}, GITHUB_REF="refs/heads/main", GITHUB_SHA=old, GITHUB_RUN_ATTEMPT="2")
    before, recorder = project.refs(), GitRecorder.install(project.tmp / "recorder")
    reported = project.reconcile(cwd=checkout, exits=1, environ=recorder.environ(project.environ["PATH"]))
    assert (reported.codes, project.ran(), project.refs()) == ({"NYL-SOURCE-SUPERSEDED"}, [], before)
    assert "push" not in recorder.round_trips(), "the remote is asked before the lease is taken"
    project.reconcile("--source", old, cwd=checkout)
    assert project.ran() == ["database", "migrate"]


def test_a_repeated_run_of_the_newest_commit_runs(project: World) -> None:
    run_of(project, "push", {}, GITHUB_REF="refs/heads/main", GITHUB_RUN_ATTEMPT="2").reconcile()
    project.environment(values={"size": "l"}).commit()
    project.reconcile()
    assert project.ran() == ["database", "migrate"] * 2


def approved_run(project: World, server: GitHubServer) -> dict[str, Any]:
    """What a receipt keeps of an approval that is given in a run of GitHub Actions."""
    run_of(project, "workflow_dispatch", {}, GITHUB_API_URL=server.address, GITHUB_TOKEN=TOKEN)
    project.reconcile("--approve", "database")
    found: dict[str, Any] = project.stored("observed/units/database.yaml")["receipt"]["approval"]
    return found


def test_the_reviewer_of_a_run_is_recorded_with_the_approval(project: World) -> None:
    with serve_github() as server:
        server.review("alice", "dev")
        server.review("bob", "prod")
        approval = approved_run(project, server)
    assert (approval["by"], approval["identity"]) == (["alice"], "verified")
    assert approval["source"] == "https://github.com/acme/shop/actions/runs/42/attempts/1"
    assert server.reads == 1


def test_the_project_s_lookup_comes_before_github(project: World) -> None:
    project.write("nyl.toml", '[approval]\nlookup = ["./who.sh"]\n')
    response = {"by": ["carol"], "source": "gate", "url": "https://ci.example/1"}
    project.write("who.sh", f"#!/bin/sh\necho '{json.dumps(response)}'\n").commit()
    with serve_github() as server:
        assert approved_run(project, server)["by"] == ["carol"]
    assert server.reads == 0


def unapproved_run(project: World, server: GitHubServer) -> World:
    run_of(project, "push", {}, GITHUB_API_URL=server.address, GITHUB_TOKEN=TOKEN, GITHUB_REF="refs/heads/main")
    return project


def test_the_history_names_the_reviewer_of_a_run_a_hold_and_its_end(project: World) -> None:
    with serve_github() as server:
        server.review("alice", "dev")
        server.review("bob", "prod")
        unapproved_run(project, server).reconcile("--unit", "database", "--reapply", "--reason", "Release")
        project.nyl("hold", "-e", "dev", "--unit", "migrate", "--reason", "Outage")
        project.nyl("resume", "-e", "dev", "--unit", "migrate", "--reason", "Fixed")
    rows = project.nyl("history", "-e", "dev", "--limit", "3").stdout.splitlines()[1:]
    assert [row.split("; ")[1:] for row in rows] == [
        ["approved by alice", why] for why in ("Fixed", "Outage", "Release")
    ]


def test_a_wait_timer_is_no_reviewer(project: World) -> None:
    with serve_github() as server:
        server.review("github-actions[bot]", "dev")
        unapproved_run(project, server).reconcile()
    assert (server.reads, "approved" in project.message()) == (1, False)


def test_a_failed_lookup_is_silent_if_no_unit_needs_the_approval(project: World) -> None:
    with serve_github() as server:
        server.fail(faults.read_only(), on="GET")
        reported = unapproved_run(project, server).reconcile()
    assert (reported.codes, project.ran()) == (set(), ["database", "migrate"])
    assert "NYL-APPROVERS-UNKNOWN" not in reported.stderr


def test_an_unreadable_review_history_gives_a_warning_and_no_approver(project: World) -> None:
    with serve_github() as server:
        server.review("alice", "dev")
        server.fail(faults.read_only(), on="GET")
        run_of(project, "workflow_dispatch", {}, GITHUB_API_URL=server.address, GITHUB_TOKEN=TOKEN)
        reported = project.reconcile("--approve", "database")
    approval = project.stored("observed/units/database.yaml")["receipt"]["approval"]
    assert (approval["by"], approval["identity"]) == ([], "unverified")
    assert "warning NYL-APPROVERS-UNKNOWN" in reported.stderr
    assert "`actions: read`" in reported.stderr
    assert TOKEN not in reported.stdout + reported.stderr + project.git("log", "--all", "-p", cwd=project.origin)
