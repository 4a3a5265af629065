"""A terminal asks before a loss, unless nyl.toml has `confirm = false`. test_jobs.py has the runs that cannot ask."""

import json
import re
import signal

import pytest

from tests.support import tools
from tests.support.process.terminals import in_shell, in_terminal
from tests.support.worlds import pipeline, previews, stacks
from tests.support.worlds.copies import copied
from tests.support.worlds.policies import policy
from tests.support.worlds.publications import PublicationWorld, published
from tests.support.worlds.trees import WEB
from tests.support.worlds.world import World

long = pytest.mark.long
YES, NO, END_OF_INPUT = "y\n", "n\n", "\x04"
RECONCILE = "reconcile -e dev"
DELETION = "terraform_data.a[1] will be destroyed"
CLAIM = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}\n"
CLAIM_FILE = "platform/web/persistentvolumeclaim/web/uploads.yaml"
SETTINGS = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: extra}}\n"


def interrupt(process):
    process.send_signal(signal.SIGINT)
    return ""


def printed_approval(screen):
    """Return the arguments of the command that approves a digest."""
    return re.search(r"`nyl (reconcile [^`]*--approve [^`]*)`", screen.parts[-1])[1]


def reported(world):
    return json.loads((world.tmp / "report.json").read_text())["environments"]["dev"]


# Terraform


@pytest.fixture
def shop(tmp_path):
    """`db` has two resources, and the next commit deletes one."""
    tools.tofu()
    world = World(tmp_path).environment().unit("web")
    stacks.stack(stacks.module(world, "a", count=2), "db").initialise().reconcile()
    return stacks.module(world.forget(), "a", count=1)


def resources(world, state="a"):
    return len(stacks.resource_ids(world, state))


def test_a_deletion_is_shown_once_and_applied_only_after_yes(shop):
    shop.unit("web", script="# v2").unit("migrate", dependsOn=[{"unit": "db"}]).commit()
    screen = in_terminal(shop, RECONCILE, NO, exits=2, environ={"TERM": "xterm", "NO_COLOR": "1"})
    assert screen.parts[0].endswith("in dev:\n  db: delete terraform_data.a[1]\n\nApply these changes? ")
    assert re.search(r"web +Command +executed", screen.parts[1])
    assert screen.text.endswith("Reconcile declined: 1 executed, 1 awaiting-approval, 1 blocked.\n")
    assert (screen.text.count(DELETION), "fix" in screen.text) == (1, False)
    assert (resources(shop), shop.ran()) == (2, ["web"])

    shop.unit("web", script="# v3").commit()
    screen = in_terminal(shop, f"{RECONCILE} --report json:../report.json", YES)
    assert screen.text.count(DELETION) == 1
    assert screen.text.endswith("Reconcile complete: 3 executed.\n")
    assert (resources(shop), shop.ran()) == (1, ["web", "web", "migrate"])
    assert [row["result"] for row in reported(shop)["units"].values()] == ["executed"] * 3


@long
@pytest.mark.parametrize("answer", ["\n", END_OF_INPUT, "yep\n", interrupt])
def test_any_other_answer_declines_and_leaves_no_lease(shop, answer):
    shop.commit()
    assert in_terminal(shop, RECONCILE, answer, exits=2).text.endswith("Reconcile declined: no unit ran.\n")
    assert (resources(shop), [ref for ref in shop.refs() if "lease" in ref]) == (2, [])


def test_an_unanswered_rename_keeps_the_resource_until_the_printed_command_runs(shop):
    before = stacks.resource_ids(shop, "a")
    main = stacks.module(shop, "a", count=2).project / "stacks/a/main.tf"
    shop.write("stacks/a/main.tf", main.read_text().replace('"terraform_data" "a"', '"terraform_data" "b"')).commit()
    question, end = in_terminal(shop, RECONCILE, END_OF_INPUT, exits=2).parts
    assert ("db: delete terraform_data.a[0]" in question, stacks.resource_ids(shop, "a")) == (True, before)
    in_terminal(shop, re.search(r"run:\n  nyl (.*)", end)[1])
    assert set(stacks.resource_ids(shop, "a")).isdisjoint(before)


@long
def test_a_replacement_is_asked(shop):
    tools.providers()
    module = 'terraform {\n  backend "local" {}\n}\nresource "random_pet" "database" { prefix = "%s" }\n'
    stacks.stack(shop.write("stacks/b/main.tf", module % "old"), "pet", "b", "b").commit()
    shop.reconcile()
    shop.write("stacks/b/main.tf", module % "new").commit()
    assert "pet: replace random_pet.database" in in_terminal(shop, RECONCILE, NO, exits=2).text
    assert [name.partition("-")[0] for name in stacks.resource_ids(shop, "b")] == ["old"]


@long
@pytest.mark.parametrize(("options", "environ"), [("-o json", {}), ("", {"CI": "true"})])
def test_json_and_ci_stop_instead_of_asking_and_yes_does_neither(shop, options, environ):
    shop.commit()
    in_terminal(shop, f"{RECONCILE} {options}", environ=environ, exits=2)
    assert resources(shop) == 2
    in_terminal(shop, f"{RECONCILE} --yes")
    assert resources(shop) == 1


@long
def test_an_update_is_not_asked(shop):
    stacks.module(shop, "a", count=3).commit()
    assert in_terminal(shop, RECONCILE).text.count("terraform_data.a[2] will be created") == 1
    assert resources(shop) == 3


def test_a_piped_run_shows_its_deletion_on_the_terminal_and_applies_it_only_after_yes(shop):
    shop.commit()
    line = f"$NYL {RECONCILE} | tee ../log"
    question, _ = in_shell(shop, line, NO, exits=2).parts
    assert question.endswith("in dev:\n  db: delete terraform_data.a[1]\n\nApply these changes? ")
    assert (question.count(DELETION), resources(shop)) == (1, 2)
    assert "awaiting-approval" in (shop.tmp / "log").read_text()

    assert (in_shell(shop, line, YES).text.count(DELETION), resources(shop)) == (1, 1)
    assert re.match(r"UNIT .*\ndb +OpenTofu +executed", (shop.tmp / "log").read_text())


@long
def test_a_pager_gets_the_deletion_and_its_approval_instead_of_a_question(shop):
    shop.commit()
    in_shell(shop, f"stty -icanon; $NYL {RECONCILE} 2>&1 | cat > ../log", exits=2)
    log = (shop.tmp / "log").read_text()
    assert (DELETION in log, "--approve db=" in log, resources(shop)) == (True, True, 2)


@long
def test_a_log_of_both_streams_gets_the_confirmed_plan_but_not_the_question(shop):
    shop.commit()
    assert in_shell(shop, f"$NYL {RECONCILE} > ../log 2>&1", YES).text.count(DELETION) == 1
    log = (shop.tmp / "log").read_text()
    assert (log.count(DELETION), "Apply these changes?" in log, resources(shop)) == (1, False, 1)


@long
def test_a_plans_warnings_appear_above_the_question_although_stderr_is_redirected(shop):
    policy(shop, command="exit 1", enforcement="warn").commit()
    question, _ = in_shell(shop, "$NYL teardown -e dev --unit db > ../log 2>&1", NO, exits=2).parts
    assert "warning NYL-POLICY-WARNING" in question


@long
def test_a_log_gets_a_stopped_plan_that_no_question_shows(shop):
    policy(shop, command="echo too risky; exit 1", enforcement="approval").commit()
    in_shell(shop, f"$NYL {RECONCILE} > ../log 2>&1", exits=2)
    log = (shop.tmp / "log").read_text()
    assert (DELETION in log, "too risky" in log, resources(shop)) == (True, True, 2)


@long
def test_a_piped_run_without_a_loss_prints_the_same_report_as_with_yes(shop):
    def report(count, option):
        stacks.module(shop, "a", count=count).commit()
        in_shell(shop, f"$NYL {RECONCILE} {option} | tee ../log")
        return re.sub(r"\b[0-9a-f-]{12,}", "ID", (shop.tmp / "log").read_text())

    assert report(3, "") == report(4, "--yes")
    assert resources(shop) == 4


@long
def test_the_options_that_limit_a_run_replace_the_question(shop):
    shop.commit()
    assert "the run has --no-destroy" in in_terminal(shop, f"{RECONCILE} --no-destroy", exits=2).words
    for count, option in ((1, "--plan"), (0, "--shown")):
        stacks.module(shop, "a", count=count).commit()
        shop.plan("--preview", "--report", "json:../plan.json")
        in_terminal(shop, f"{RECONCILE} {option} ../plan.json")
        assert resources(shop) == count


@long
def test_a_later_wave_gets_its_own_question(shop):
    stacks.module(shop, "a", count=2)
    stacks.stack(stacks.module(shop, "b"), "cache", "b", "b", dependsOn=[{"unit": "db"}]).commit()
    shop.reconcile()
    stacks.module(stacks.module(shop, "a", count=1), "b", count=0).commit()
    first, second, end = in_terminal(shop, RECONCILE, YES, NO, exits=2).parts
    assert ("db: delete" in first, "cache: delete" in first, "cache: delete" in second) == (True, False, True)
    assert re.search(r"db +OpenTofu +executed", end)
    assert (resources(shop), resources(shop, "b")) == (1, 1)


@long
def test_an_answer_does_not_cover_an_edit_during_the_question(shop):
    def edit(_process):
        stacks.module(shop, "a", count=0).commit()
        return YES

    shop.commit()
    screen = in_terminal(shop, RECONCILE, edit, exits=2)
    assert resources(shop) == 2
    assert screen.parts[1].count("terraform_data.a[0] will be destroyed") == 1
    in_terminal(shop, printed_approval(screen))
    assert resources(shop) == 0


@long
def test_a_plan_that_varies_keeps_its_outline_digest(shop):
    clock = 'resource "terraform_data" "build" { input = file("%s") }\n' % (shop.tmp / "time")
    shop.write("../time", "1").write("stacks/a/build.tf", clock).commit()
    screen = in_terminal(shop, RECONCILE, lambda _: shop.write("../time", "2") and YES, exits=2)
    outline = re.search(r"replace the digest with `(\S+)`", screen.words)[1]
    in_terminal(shop.write("../time", "3"), f"{RECONCILE} --approve db={outline}")
    assert resources(shop) == 2


@long
def test_options_apply_to_one_pass(shop):
    shop.unit("old", teardown=["true"], approval="manual").commit()
    shop.reconcile("--unit", "old", "--approve", "old")
    shop.forget()
    in_terminal(shop, f"{RECONCILE} --unit web --unit db --reapply --reason test --approve web", YES)
    assert (shop.ran(), resources(shop)) == (["web"], 1)
    stacks.module(shop, "a", count=0).remove("units/old.yaml").commit()
    screen = in_terminal(shop, f"{RECONCILE} --allow-teardown-of old --approve old", YES)
    assert screen.text.endswith("Reconcile complete: 1 removed, 1 executed, 1 unchanged.\n")


@long
def test_a_failure_beside_a_deletion_prints_the_command_instead(shop):
    shop.unit("web", script="exit 1", idempotent=True).commit()
    screen = in_terminal(shop, RECONCILE, exits=3)
    assert (screen.text.count(DELETION), shop.ran(), resources(shop)) == (1, ["web"], 2)
    assert "--no-destroy" not in printed_approval(screen)
    in_terminal(shop, printed_approval(screen), exits=3)
    assert resources(shop) == 1


@long
def test_an_answer_waives_no_policy(shop):
    policy(shop, command="echo too risky; exit 1", enforcement="approval").commit()
    screen = in_terminal(shop, RECONCILE, exits=2)
    assert (screen.text.count(DELETION), screen.text.count("too risky"), resources(shop)) == (1, 1, 2)
    assert printed_approval(screen).startswith("reconcile -e dev --approve db=sha256:")


@long
def test_an_answer_approves_no_manual_unit(shop):
    shop.unit("web", script="# v2", approval="manual").commit()
    question, end = in_terminal(shop, RECONCILE, YES, exits=2).parts
    assert ("--approve web" in question, "--approve web" in end) == (False, True)
    assert (shop.ran(), resources(shop)) == ([], 1)
    stacks.stack(stacks.module(shop, "a", count=0), "db", approval="manual").commit()
    in_terminal(shop, RECONCILE, exits=2)
    assert resources(shop) == 1


@long
def test_an_answer_satisfies_when_destructive(shop):
    stacks.stack(
        shop, "db", approval={"mode": "manual", "when": "destructive", "bind": "plan", "requireDigest": True}
    ).commit()
    in_terminal(shop, RECONCILE, YES)
    assert resources(shop) == 1
    main = shop.project / "stacks/a/main.tf"
    shop.write("stacks/a/main.tf", main.read_text().replace("count = 1", "count = 1\ntriggers_replace = 2")).commit()
    assert "db: replace terraform_data.a[0]" in in_terminal(shop, RECONCILE, YES).text


@long
def test_an_interrupt_during_the_second_pass_keeps_its_results(shop):
    script = f"kill -INT $(cat '{shop.tmp}/pid'); exec sleep 60"
    shop.unit("migrate", script=script, dependsOn=[{"unit": "db"}]).commit()
    screen = in_terminal(shop, RECONCILE, lambda nyl: shop.write("../pid", str(nyl.pid)) and YES, exits=4)
    assert screen.words.count("Reconcile incomplete: 1 executed, 1 uncertain, 1 unchanged.") == 1
    status = shop.report("status", "-e", "dev", exits=4)
    assert (status.unit("db")["state"], resources(shop)) == ("current", 1)
    assert [ref for ref in shop.refs() if "lease" in ref] == []


@long
def test_an_interrupt_during_the_first_pass_is_not_followed_by_a_question(shop):
    stop = "trap '' INT TERM; kill -INT $PPID; sleep 1"
    stacks.environments(shop.one_stage().unit("web", script=stop, labels={"env": "prod"})).initialise("prod")
    screen = in_terminal(shop, f"{RECONCILE} -e prod", exits=4)
    assert (printed_approval(screen).count("--approve"), resources(shop)) == (1, 2)


@long
def test_each_environment_of_a_stage_lists_its_losses_under_one_question(shop):
    stacks.stack(stacks.environments(stacks.module(shop, "a", count=2)), "copy", state="b", environment="prod")
    shop.one_stage().remove("units/web.yaml").initialise("prod").reconcile("-e", "dev", "-e", "prod")
    stacks.module(shop, "a", count=1).commit()
    question, _ = in_terminal(shop, f"{RECONCILE} -e prod", YES).parts
    assert re.findall(r"can lose data in (\w+):\n  (\w+): delete", question) == [("dev", "db"), ("prod", "copy")]
    assert max(map(len, question.partition("Plan for")[2].splitlines())) <= 80
    assert (resources(shop), resources(shop, "b")) == (1, 1)


@long
def test_a_project_whose_setting_is_false_is_never_asked(shop):
    shop.write("nyl.toml", "[orchestration]\nconfirm = false\n").unit("web", script="# v2", teardown=["true"])
    shop.nyl("create", "environment", "staging")
    shop.remove("environments/staging.yaml")
    shop.nyl("init", "--github")
    shop.commit()
    in_terminal(shop, RECONCILE)
    assert resources(shop) == 1
    shop.reconcile("--source", "HEAD^", exits=(0, 2))
    assert "NYL-ENVIRONMENT-PAUSED" in in_terminal(shop, RECONCILE, exits=2).text
    assert "NYL-ENVIRONMENT-RESUMED" in in_terminal(shop, f"{RECONCILE} --end-rollback").text
    in_terminal(shop, "teardown -e dev --all")
    assert resources(shop) == 0


# Volumes


@pytest.fixture
def cluster(tmp_path):
    copied(tmp_path / "world", published)
    return PublicationWorld(tmp_path / "world", laid=True)


def add_and_remove(world, manifest):
    before = (world.project / WEB).read_text()
    world.write(WEB, before + manifest).commit()
    world.reconcile()
    world.write(WEB, before).commit()


@long
def test_a_volume_is_removed_only_after_yes(cluster):
    add_and_remove(cluster, CLAIM)
    question, _ = in_terminal(cluster, RECONCILE, NO, exits=2).parts
    assert "kubernetes: delete PersistentVolumeClaim web/uploads\n" in question
    assert "\n  kubectl -n web annotate pvc uploads " in question
    assert cluster.published(CLAIM_FILE)
    in_terminal(cluster, RECONCILE, YES)
    assert CLAIM_FILE not in cluster.git("ls-tree", "-r", cluster.head(), cwd=cluster.origin)


@long
def test_a_removed_config_map_is_not_asked(cluster):
    add_and_remove(cluster, SETTINGS)
    assert in_terminal(cluster, RECONCILE).text.endswith("Reconcile complete: 1 executed, 1 unchanged.\n")


# Rollbacks


def version(world, name, **spec):
    return world.unit("web", script=f"echo {name} > '{world.tmp}/live'", **spec).commit(name)


def live(world):
    return (world.tmp / "live").read_text().strip()


@pytest.fixture
def site(tmp_path):
    """v2 is deployed, and also has a migration."""
    world = World(tmp_path).environment(protectedRefs=["main", "hotfix"])
    version(world.unit("migrate", forwardOnly=True), "v1")
    world.initialise().reconcile()
    version(world.unit("migrate", script="# v2", forwardOnly=True), "v2")
    world.reconcile()
    return world


def test_a_rollback_prints_each_warning_once_and_ends_only_after_yes(site):
    question, end = in_terminal(site, "rollback -e dev", YES).parts
    assert re.findall(r"warning (\S+)", question) == ["NYL-ENVIRONMENT-PAUSED", "NYL-UNIT-FORWARD-ONLY"]
    assert "`--source <commit> --unit migrate --reapply --reason <text>`" in question
    assert "warning" not in end

    screen = in_terminal(site, RECONCILE, NO, exits=2)
    assert "This run would deploy the commit that was rolled back." in screen.text
    assert ("nyl reconcile" in screen.text, live(site)) == (False, "v1")

    version(site, "v3")
    screen = in_terminal(site, RECONCILE, YES)
    assert re.search(r"From: +\w+ v2\n +To: +\w+ Declare\n +Deploy: \w+ v3\n", screen.text)
    assert (screen.words.count("This run ends the rollback"), live(site)) == (1, "v3")


@long
def test_a_piped_run_describes_the_rollback_that_it_would_undo(site):
    site.report("rollback", "-e", "dev", "--yes")
    question, _ = in_shell(site, f"$NYL {RECONCILE} | tee ../log", NO, exits=2).parts
    assert re.search(r"From: +\w+ v2\n +To: +\w+ Declare\n", question)
    assert live(site) == "v1"


@long
@pytest.mark.parametrize("script", ["", "# v2"])
def test_declining_a_deletion_keeps_the_pause_that_the_run_would_end(shop, script):
    shop.unit("web", script=script).commit()
    shop.reconcile()
    shop.report("rollback", "-e", "dev", "--yes")
    assert "NYL-ENVIRONMENT-RESUMED" not in in_terminal(shop, RECONCILE, YES, NO, exits=2).text
    assert "NYL-ENVIRONMENT-PAUSED" in shop.reconcile(exits=2).stdout
    in_terminal(shop, "rollback -e dev --yes")
    assert resources(shop) == 2
    screen = in_terminal(shop, RECONCILE, YES, YES)
    assert (re.findall(r"warning (\S+)", screen.text), resources(shop)) == (["NYL-ENVIRONMENT-RESUMED"], 1)
    assert "pause" not in shop.reconcile().environment()


@long
def test_a_rollback_shows_a_stopped_plan_once_after_its_question(shop):
    stacks.module(shop, "a", count=3).commit()
    shop.reconcile()
    _, end = in_terminal(shop, "rollback -e dev", YES, exits=2).parts
    assert end.count("terraform_data.a[2] will be destroyed") == 1


@long
def test_a_rollback_keeps_every_warning_in_json(site):
    screen = in_terminal(site, "rollback -e dev --yes --report json:../report.json")
    codes = {each["code"] for each in reported(site)["diagnostics"]}
    assert codes == {"NYL-ENVIRONMENT-PAUSED", "NYL-UNIT-FORWARD-ONLY"}
    assert [screen.text.count(code) for code in codes] == [1, 1]


@long
def test_a_hotfix_keeps_the_pause_without_a_question(site):
    site.report("rollback", "-e", "dev", "--yes")
    site.git("switch", "-c", "hotfix", "HEAD^")
    site.unit("web", script=f"echo fixed > '{site.tmp}/live'").commit(branch="hotfix")
    site.git("switch", "main")
    in_terminal(site, f"{RECONCILE} --source hotfix")
    in_terminal(site, f"{RECONCILE} --source main", NO, exits=2)
    assert live(site) == "fixed"


@long
def test_an_answer_covers_neither_a_newer_commit_nor_a_newer_rollback(site):
    def release_and_roll_back(_process):
        version(site, "v3")
        site.reconcile("--end-rollback")
        site.report("rollback", "-e", "dev", "--yes")
        return YES

    site.report("rollback", "-e", "dev", "--yes")
    in_terminal(site, RECONCILE, release_and_roll_back, lambda _: version(site, "v4") and YES, NO, exits=2)
    assert live(site) == "v1"


@long
def test_another_fix_on_the_branch_replaces_a_hotfix_without_a_question(site):
    site.git("switch", "-c", "hotfix")
    site.unit("web", script="# hotfix").commit(branch="hotfix")
    site.git("switch", "main")
    in_terminal(site, f"{RECONCILE} --source hotfix")
    version(site, "v3")
    assert "NYL-SOURCE-OVERRIDE-ENDED" in in_terminal(site, RECONCILE).text
    assert live(site) == "v3"


@long
def test_a_promoted_environment_is_asked_unless_a_new_promotion_ends_its_rollback(tmp_path):
    tools.tofu()
    world = World(tmp_path).environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    selector = {"matchLabels": {"env": "prod"}}
    world.environment("prod", unitSelector=selector, source={"fromPromotion": {"path": pipeline.PATH}})
    stacks.stack(pipeline.declare_path(world, to={"environment": "prod"}, values={}), "db", environment="prod")
    world.unit("build", labels={"in": "dev"}).initialise("dev", "prod")

    def promote(count):
        commit = stacks.module(world, "a", count=count).commit()
        world.reconcile()
        pipeline.promote(world, "--revision", commit, "--reason", "release")
        return commit

    promote(2)
    in_terminal(world, "reconcile -e prod")
    older = promote(1)
    assert "db: delete terraform_data.a[1]" in in_terminal(world, "reconcile -e prod", YES).text
    promote(3)
    world.reconcile("-e", "prod")
    world.reconcile("-e", "prod", "--source", older)
    assert "despite the rollback?" in in_terminal(world, "reconcile -e prod", NO, exits=2).text
    promote(4)
    in_terminal(world, "reconcile -e prod")
    assert resources(world) == 4


# Teardowns


@pytest.fixture
def cache(tmp_path):
    world = World(tmp_path).environment()
    world.unit("cache", teardown=["touch", str(tmp_path / "deleted")]).initialise().reconcile()
    return world


@pytest.mark.parametrize(
    "line",
    [
        "teardown -e dev --unit cache",
        pytest.param("teardown -e dev --all", marks=long),
        pytest.param("state delete -e dev --teardown", marks=long),
    ],
)
def test_a_teardown_shows_its_plan_and_starts_only_after_yes(cache, line):
    before = cache.state_refs()
    question, _ = in_terminal(cache, line, NO, exits=2).parts
    assert "The teardown runs: touch" in question
    assert "can lose data in dev:\n  cache: run its teardown\n" in question
    assert cache.state_refs() == before
    in_terminal(cache, line, YES)
    assert (cache.tmp / "deleted").exists()


@long
@pytest.mark.parametrize("line", ["teardown -e dev --unit cache", "state delete -e dev --teardown"])
def test_yes_skips_the_question_of_a_teardown(cache, line):
    in_terminal(cache, f"{line} --yes")
    assert (cache.tmp / "deleted").exists()


@long
def test_a_teardown_lists_what_its_options_allow(shop):
    stacks.module(shop, "a", count=2).unit(
        "web", dependsOn=[{"unit": "db"}], teardown=["true"], deletionPolicy="Retain"
    )
    shop.commit()
    shop.reconcile()
    assert "can lose data" not in in_terminal(shop, "teardown -e dev --all", NO, exits=2).text
    assert "db: delete" in in_terminal(shop, "teardown -e dev --all --allow-dependents", interrupt, exits=2).text
    assert resources(shop) == 2


@long
@pytest.mark.parametrize("line", [RECONCILE, "teardown -e dev --all"])
def test_a_wrong_value_of_the_setting_stops_the_command(cache, line):
    cache.write("nyl.toml", '[orchestration]\nconfirm = "yes"\n')
    assert re.search(r"nyl.toml:2.*confirm.*true or false", in_terminal(cache, line, exits=1).words)
    assert not (cache.tmp / "deleted").exists()


@long
def test_a_teardown_that_a_policy_denies_is_not_asked(shop):
    policy(shop, command="exit 1").commit()
    assert "NYL-POLICY-DENIED" in in_terminal(shop, "teardown -e dev --unit db", exits=3).text


@long
def test_a_typo_in_a_teardown_is_reported_without_a_question(cache):
    assert "NYL-UNIT-UNKNOWN" in in_terminal(cache, "teardown -e dev --unit cahce", exits=1).text


@long
def test_a_preview_is_never_asked(tmp_path):
    tools.tofu()
    world = previews.template(World(tmp_path), unitSelector={"matchLabels": {"env": "dev"}})
    stacks.stack(stacks.module(world, "a", count=2), "db", state="{{ environment.metadata.name }}").commit()
    previews.up(world)
    stacks.module(world, "a", count=1).commit()
    in_terminal(world, "preview up pr-7")
    assert resources(world, "pr-7") == 1
    in_terminal(world, "preview down pr-7")
    assert resources(world, "pr-7") == 0
