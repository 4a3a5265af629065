"""The runbook and the printed steps deploy the intended version, and lose no resource, also after the next merge."""

import json
import os
import re
import shlex
from contextlib import contextmanager

import pytest

from tests.support.manual import blocks
from tests.support.tools import tofu
from tests.support.worlds import stacks
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

HISTORY, ROLL_BACK, FORCE, FIX, ADD_COMMIT, HOLD, PUBLISH, STATUS, WITHOUT_ACTIONS, RESET, PROMOTE = (
    block.text for block in blocks("docs/operations/outage.md") if block.language == "sh"
)
MODULE = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "main" { input = "SIZE" }\n'
ORDERS = "stacks/a/orders.tf"


class Shop(World):
    """CI works in `project`, and the person on call in `laptop`. The script `web` depends on the stack `db`."""

    def __init__(self, tmp, *, is_promoted=False):
        tofu()
        super().__init__(tmp)
        self.is_promoted = is_promoted
        self.write("stacks/a/main.tf", MODULE.replace("SIZE", "small"))
        stacks.stack(self, "db", state="{{ environment.metadata.name }}")
        if is_promoted:
            path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
            self.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
            self.environment("prod", source={"fromPromotion": {"path": "release"}}, protectedRefs=["main", "hotfix"])
            self.environment().initialise("dev", "prod")
        else:
            self.environment("prod").initialise("prod")
        self.web("v1").release()
        self.laptop = self.clone("laptop")
        self.paste("git tag v1")

    def web(self, version):
        return self.unit("web", script=f"printf {version} > '{self.tmp}/web-'$NYL_ENVIRONMENT", dependsOn=["db"])

    def add_orders(self):
        return self.write(ORDERS, 'resource "terraform_data" "orders" {}\n')

    def release(self, *options):
        self.commit()
        if self.is_promoted:
            self.reconcile()
            self.nyl("promote", "release")
        self.reconcile("-e", "prod", *options)
        self.released = stacks.resource_ids(self, "prod")

    @contextmanager
    def outage(self):
        moved = self.origin.rename(self.tmp / "unavailable")
        yield
        moved.rename(self.origin)

    def paste(self, lines):
        """Run commands on the laptop, and return the last report. Plans and waiting units exit with 2 or 4."""
        report = None
        for program, *arguments in map(shlex.split, lines.splitlines()):
            if program == "git":
                self.git(*arguments, cwd=self.laptop)
            else:
                report = self.report(*arguments, cwd=self.laptop, exits=(0, 2, 4))
        return report

    def publish(self):
        for warning in self.paste(PUBLISH).diagnostics:
            self.follow(warning["fix"])

    def follow(self, fix):
        return self.paste("\n".join(re.findall("`(.*?)`", fix)))

    def enlarge(self):
        (self.laptop / "stacks/a/main.tf").write_text(MODULE.replace("SIZE", "large"))

    def after_next_merge(self):
        """Merge a README, and deploy it unless that job would be paused. Return the version and the size."""
        self.git("pull", "origin", "main")
        self.write("README.md", "Shop\n").commit()
        if "NYL-ENVIRONMENT-PAUSED" not in self.paste(STATUS).codes:
            self.reconcile("-e", "prod")
        assert stacks.resource_ids(self, "prod") == self.released
        main = json.loads(stacks.tfstate(self, "prod").read_text())["resources"][0]
        return self.version(), main["instances"][0]["attributes"]["input"]["value"]

    def version(self):
        return (self.tmp / "web-prod").read_text()


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path)


def test_a_current_clone_rolls_back_and_keeps_an_added_resource(shop):
    shop.web("v2").add_orders().release()
    shop.paste("git pull")
    with shop.outage():
        assert shop.paste(HISTORY + ROLL_BACK).unit("db", "prod")["cause"] == "no-destroy"
        shop.paste(HOLD + ROLL_BACK)
    shop.publish()
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
@pytest.mark.parametrize("changes_db", [False, True])
def test_an_outdated_clone_rolls_back(shop, changes_db):
    if changes_db:
        shop.add_orders()
    shop.web("v2").release()
    with shop.outage():
        assert "NYL-STATE-OFFLINE" in shop.paste(ROLL_BACK).codes
        shop.paste(FORCE)
        assert shop.version() == "v1"
    shop.publish()
    assert shop.after_next_merge() == ("v1", "small")
    shop.web("v3").release("--end-rollback")
    assert shop.version() == "v3"


@pytest.mark.long
def test_a_clone_that_pulled_before_the_deployment_forces_its_revert(shop):
    shop.web("v2").commit()
    shop.paste("git pull")
    shop.reconcile("-e", "prod")
    with shop.outage():
        shop.paste("git revert --no-edit HEAD\n" + FORCE.replace("--source v1", ""))
        assert shop.version() == "v1"
    shop.publish()
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_the_printed_steps_keep_a_fix_that_was_released_after_the_rollback(shop):
    shop.web("v2").release()
    shop.paste(FORCE)
    shop.web("v3").release()
    shop.publish()
    assert shop.after_next_merge() == ("v3", "small")


@pytest.mark.long
def test_another_clone_that_imports_an_offline_rollback_keeps_it(shop):
    shop.web("v2").release()
    shop.paste(FORCE + PUBLISH)
    fixes = {each["code"]: each["fix"] for each in shop.report("status", "-e", "prod", exits=4).diagnostics}
    assert "NYL-ENVIRONMENT-PAUSED" in fixes
    assert re.findall("`(.*?)`", fixes["NYL-RUN-UNIMPORTED"]) == ["nyl recover -e prod"]
    recovered = shop.nyl("recover", "-e", "prod", "--unit", "web", "--retry", "--reason", "outage")
    shop.nyl(*re.findall("`nyl (reconcile .*?)`", recovered.stderr)[-1].split())
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_an_outdated_clone_deploys_a_fix_once_it_has_the_missing_commit(shop):
    shop.add_orders().release()
    shop.enlarge()
    with shop.outage():
        assert shop.paste(FIX).unit("db", "prod")["cause"] == "outdated-clone"
        assert shop.paste("nyl reconcile -e prod --local --approve db").unit("db", "prod")["cause"] == "outdated-clone"
        shop.git("bundle", "create", shop.tmp / "orders.bundle", "HEAD")
        (fix,) = (each["fix"] for each in shop.paste(ADD_COMMIT).diagnostics if each.get("unit") == "db")
        assert shop.follow(fix).code == 0
    shop.publish()
    assert shop.after_next_merge() == ("v1", "large")


@pytest.mark.long
def test_an_outdated_clone_undoes_neither_an_update_nor_a_script(shop):
    page = {"script": f"cat pages/* > '{shop.tmp}/site'", "idempotent": True, "files": ["pages/*", "scripts/site.sh"]}
    shop.unit("site", **page).write("pages/home", "home\n").release()
    shop.paste("git pull\n" + STATUS)
    shop.write("stacks/a/main.tf", MODULE.replace("SIZE", "large")).write("pages/new", "new\n").release()
    (shop.laptop / ORDERS).write_text('resource "terraform_data" "orders" {}\n')
    (shop.laptop / "pages/home").write_text("edited\n")
    shop.paste("git add .\ngit commit -m Fix")
    deployed = stacks.tfstate(shop, "prod").read_text()
    with shop.outage():
        for command in ("plan", "reconcile"):
            report = shop.paste(f"nyl {command} -e prod --local")
            assert [report.unit(name, "prod")["cause"] for name in ("db", "site")] == ["outdated-clone", "local-run"]
    assert (stacks.tfstate(shop, "prod").read_text(), (shop.tmp / "site").read_text()) == (deployed, "home\nnew\n")


@pytest.mark.long
def test_a_plan_predicts_that_a_script_waits_after_its_module(shop):
    shop.unit("site", idempotent=True, dependsOn=["db"]).release()
    shop.paste("git pull\n" + STATUS)
    shop.enlarge()
    with (shop.laptop / "scripts/site.sh").open("a") as script:
        script.write("# fixed\n")
    shop.paste("git commit -am Fix")
    with shop.outage():
        plan = shop.nyl("plan", "-e", "prod", "--local", cwd=shop.laptop, exits=2).stdout
        report = shop.paste("nyl reconcile -e prod --local")
    assert (report.unit("db", "prod")["result"], report.unit("site", "prod")["cause"]) == ("executed", "local-run")
    assert "requires --approve in a --local run" in plan


@pytest.mark.long
def test_the_printed_steps_keep_uncommitted_changes(shop):
    shop.web("v2").release()
    shop.paste(FORCE)
    shop.enlarge()
    shop.publish()
    assert "large" in (shop.laptop / "stacks/a/main.tf").read_text()
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_recover_names_its_unit_after_a_partial_rollback(shop):
    shop.web("v2").add_orders().release()
    shop.paste(FORCE + PUBLISH + "git pull\nnyl reconcile -e prod --source v1 --no-destroy --unit web")
    recovered = shop.nyl("recover", "-e", "prod", "--unit", "web", "--retry", "--reason", "outage")
    assert "--unit web` to continue it" in recovered.stderr


@pytest.mark.long
def test_a_revert_keeps_both_a_rollback_and_a_later_fix(shop):
    shop.web("v2").release()
    with shop.outage():
        shop.paste(FORCE)
        shop.enlarge()
        shop.paste(FIX)
    _, imports = (warning["fix"] for warning in shop.paste(PUBLISH).diagnostics)
    update, reconcile = imports.split("merge a fix or a revert")
    shop.follow(update)
    shop.paste("git revert --no-edit HEAD^\ngit push")
    final = shop.follow(reconcile)
    assert (final.code, final.unit("db", "prod")["result"]) == (0, "current")
    assert shop.after_next_merge() == ("v1", "large")


@pytest.mark.long
def test_a_clone_with_a_current_state_and_an_outdated_branch_deletes_nothing(shop):
    shop.add_orders().release()
    shop.enlarge()
    shop.paste(STATUS + "git commit -am Enlarge")
    with shop.outage():
        for command in ("plan", "reconcile", "reconcile"):
            chosen = shop.paste(f"nyl {command} -e prod --local --source main")
            assert chosen.unit("db", "prod")["cause"] == "outdated-clone"
    assert stacks.resource_ids(shop, "prod") == shop.released


@pytest.mark.long
def test_an_outdated_branch_deploys_a_fix_that_declares_the_newer_resource_again(shop):
    shop.add_orders().release()
    shop.enlarge()
    (shop.laptop / ORDERS).write_text((shop.project / ORDERS).read_text())
    shop.paste(STATUS + "git add .\ngit commit -m Enlarge")
    with shop.outage():
        assert shop.paste("nyl reconcile -e prod --local --source HEAD").unit("db", "prod")["result"] == "executed"
    assert stacks.resource_ids(shop, "prod") == shop.released


@pytest.mark.long
def test_a_clone_deploys_a_fix_after_a_rebase_onto_the_commit_that_nyl_fetched(shop):
    shop.add_orders().release()
    shop.enlarge()
    shop.paste(STATUS + "git commit -am Enlarge")
    with shop.outage():
        for command in ("plan", "reconcile"):
            (error,) = shop.report(command, "-e", "prod", "--local", cwd=shop.laptop, exits=1).diagnostics
            assert error["code"] == "NYL-SOURCE-SUPERSEDED"
        shop.paste(error["fix"].split("`")[1])
        assert shop.paste("nyl reconcile -e prod --local").code == 0
    assert stacks.resource_ids(shop, "prod") == shop.released


@pytest.mark.long
def test_an_outdated_clone_still_stops_after_an_interrupted_plan(shop):
    shop.add_orders().release()
    wrapper = shop.tmp / "interrupting/tofu"
    wrapper.parent.mkdir()
    interrupt = f'{tofu()} "$@"; kill -TERM $PPID; exec sleep 60'
    wrapper.write_text(f'#!/bin/sh\ncase " $* " in *" plan "*) {interrupt};; esac\nexec {tofu()} "$@"\n')
    wrapper.chmod(0o755)
    shop.enlarge()
    shop.paste("git commit -am Enlarge")
    path = f"{wrapper.parent}:{os.defpath}"
    shop.reconcile("-e", "prod", "--local", cwd=shop.laptop, environ={"PATH": path}, exits=4)
    assert shop.paste("nyl reconcile -e prod --local").unit("db", "prod")["cause"] == "outdated-clone"


@pytest.mark.long
def test_a_current_clone_deletes_a_resource_with_consent_and_without_a_digest(shop):
    shop.add_orders().release()
    shop.paste(f"git pull\ngit rm {ORDERS}")
    with shop.outage():
        assert shop.paste(FIX).unit("db", "prod")["cause"] == "unconfirmed"
        assert shop.paste("nyl reconcile -e prod --local --yes").code == 0
    assert len(stacks.resource_ids(shop, "prod")) == 1


@pytest.mark.long
def test_a_job_repeats_the_rollback_if_the_state_is_protected(shop):
    shop.web("v2").release()
    rule = shop.origin / "hooks/pre-receive"
    rule.parent.mkdir(exist_ok=True)
    rule.write_text("#!/bin/sh\nexit 1\n")
    rule.chmod(0o755)
    shop.paste("git pull\n" + ROLL_BACK)
    assert shop.version() == "v1"
    assert "#protected-state-branches" in shop.nyl("state", "publish", "-e", "prod", cwd=shop.laptop, exits=1).stderr
    assert "#protected-state-branches" in shop.nyl("reconcile", "-e", "prod", "--source", "HEAD^", exits=1).stderr
    rule.unlink()
    shop.reconcile("-e", "prod", "--source", "HEAD^", "--no-destroy")
    shop.paste(RESET)
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_a_terminal_rolls_back_if_only_actions_is_down(shop):
    shop.web("v2").release()
    shop.paste(WITHOUT_ACTIONS)
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
@pytest.mark.parametrize("is_outdated", [False, True])
def test_a_promoted_environment_rolls_back(tmp_path, is_outdated):
    shop = Shop(tmp_path, is_promoted=True)
    shop.web("v2").release()
    if not is_outdated:
        shop.paste("git pull")
    with shop.outage():
        shop.paste(FORCE if is_outdated else ROLL_BACK)
        assert shop.version() == "v1"
    shop.publish()
    promoted = shop.paste(PROMOTE)
    assert (promoted.code, "NYL-ENVIRONMENT-PAUSED" in promoted.codes) == (0, False)
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_a_promoted_environment_keeps_a_rollback_that_a_plain_run_followed(tmp_path):
    shop = Shop(tmp_path, is_promoted=True)
    shop.web("v2").release()
    with shop.outage():
        shop.paste(FORCE + FORCE.replace("--source v1", ""))
    _, imports = (warning["fix"] for warning in shop.paste(PUBLISH).diagnostics)
    update, reconcile = imports.split("promote a fix")
    shop.follow(update)
    assert shop.paste(PROMOTE.splitlines()[0]).code == 0
    assert shop.follow(reconcile).code == 0
    assert shop.after_next_merge() == ("v1", "small")


@pytest.mark.long
def test_a_promoted_revert_keeps_both_a_rollback_and_a_hotfix(tmp_path):
    shop = Shop(tmp_path, is_promoted=True)
    shop.web("v2").release()
    with shop.outage():
        shop.paste(FORCE + "git switch -c hotfix v1")
        shop.enlarge()
        shop.paste(FIX.replace("--local", "--local --source hotfix"))
    push, *imports = (warning["fix"] for warning in shop.paste(PUBLISH).diagnostics)
    assert "revert any release that you rolled back" in push
    for fix in (push.replace("<branch>", "hotfix"), *imports):
        shop.follow(fix)
        assert shop.version() == "v1"
    shop.paste("git switch main\ngit pull\ngit revert --no-edit HEAD\ngit merge --no-edit hotfix\ngit push")
    assert shop.paste("nyl reconcile -e dev\nnyl promote release\nnyl reconcile -e prod").code == 0
    assert "NYL-ENVIRONMENT-PAUSED" not in shop.paste(STATUS).codes
    assert shop.after_next_merge() == ("v1", "large")
