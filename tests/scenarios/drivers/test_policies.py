"""Policies check the plans of real Terraform and OpenTofu units."""

import signal

import pytest
import yaml

from tests.scenarios.drivers.leaks import objects
from tests.support import tools
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.policies import (
    NO_DELETIONS,
    NO_PUBLIC_BUCKETS,
    bucket,
    conftest_policy,
    deployed_acl,
    policy,
)

_REJECTS_PUBLIC = '! grep -q \'"public"\' "$NYL_PLAN"'
_DATA = {"tier": "data"}


@pytest.fixture(params=["Terraform", "OpenTofu"])
def kind(request):
    tools.tool("conftest")
    tools.terraform() if request.param == "Terraform" else tools.tofu()
    return request.param


@pytest.fixture
def dev(world):
    tools.tofu()
    return world.environment()


def results(report, unit="bucket"):
    return [(each["name"], each["result"]) for each in report.unit(unit).get("policies", ())]


def pull_request(world):
    world.commit(branch="proposal")
    return lambda **options: world.plan("--base", "main", **options)


@pytest.mark.long
def test_a_violation_is_not_applied_and_its_fix_needs_no_recovery(dev, kind):
    bucket(conftest_policy(dev), "private", kind).unit("site", dependsOn=["bucket"]).initialise().reconcile()
    commit = bucket(dev, "public", kind).unit("site", dependsOn=["bucket"], script="true").unit("other").commit()

    planned, denied = dev.plan(exits=3), dev.reconcile(exits=3)

    assert planned.codes == denied.codes == {"NYL-POLICY-DENIED"}
    assert "mayRun" not in planned.unit("site")
    [result] = denied.unit("bucket")["policies"]
    assert planned.unit("bucket")["policies"] == [result]
    assert "FAIL - plan.json - buckets - terraform_data.bucket is public" in result["output"]
    assert denied.verdicts() == {"bucket": "failed", "other": "executed", "site": "blocked"}
    assert (denied.unit("bucket")["category"], deployed_acl(dev)) == ("policy", "private")
    summary = yaml.safe_load(dev.message().split("\n\n")[1])
    assert summary["policies"] == {"bucket": [{"name": "security", "commit": commit, "result": "fail"}]}
    assert not any(b"terraform_data.bucket is public" in data for data in objects(dev))
    bucket(dev, "internal", kind).commit()
    assert (results(dev.reconcile()), deployed_acl(dev)) == ([("security", "pass")], "internal")


@pytest.mark.long
def test_only_the_plans_digest_waives_an_approval_policy(dev, kind):
    bucket(conftest_policy(dev, enforcement="approval"), "public", kind).initialise()
    planned = dev.plan(exits=2)
    (dev.tmp / "plan.json").write_text(planned.stdout)
    assert planned.verdicts() == {"bucket": "await-approval"}

    others = (["--approve-all", "--plan", dev.tmp / "plan.json"], ["--approve", f"bucket=sha256:{'0' * 64}"])
    for options in (*others, ["--approve", "bucket"]):
        waiting = dev.reconcile(*options, exits=2)
        assert (waiting.verdicts(), deployed_acl(dev)) == ({"bucket": "awaiting-approval"}, None)

    approval = f"bucket={planned.unit('bucket')['changeDigest']}"
    assert f"--approve {approval}`" in waiting.diagnostics[0]["fix"]
    assert results(dev.reconcile("--approve", approval)) == [("security", "waived")]
    assert deployed_acl(dev) == "public"
    assert '"result":"waived"' in dev.message()


@pytest.mark.long
def test_a_syntax_error_a_missing_program_and_a_timeout_each_stop_the_apply(dev):
    tools.tool("conftest")
    conftest_policy(dev, "package broken\ndeny contains if {\n")
    policy(dev, "missing", command=["no-such-program"])
    policy(dev, "slow", command=["sleep", "60"], timeout="1s")
    policy(dev, "killed", command="kill -9 $$")
    digest = bucket(dev, "private").initialise().plan(exits=3).unit("bucket")["changeDigest"]

    denied = dev.reconcile("--approve", f"bucket={digest}", exits=3)

    assert results(denied) == [(name, "fail") for name in ("killed", "missing", "security", "slow")]
    reasons = ("killed by SIGKILL", "no-such-program could not be started", "rego_parse_error", "timed out after 1s")
    assert all(
        reason in each["output"] for reason, each in zip(reasons, denied.unit("bucket")["policies"], strict=True)
    )
    assert deployed_acl(dev) is None


def test_a_pull_request_cannot_relax_the_rule_that_it_violates(dev):
    tools.tool("conftest")
    selector = {"unitSelector": {"matchLabels": _DATA}}
    base = bucket(conftest_policy(dev, **selector), "private", labels=_DATA).initialise().git("rev-parse", "HEAD")

    relaxed = conftest_policy(bucket(dev, "public", labels=_DATA), NO_DELETIONS, **selector)
    edited = pull_request(relaxed)(exits=3)
    deleted = pull_request(bucket(dev, "public").remove("policies"))(exits=3)

    assert results(edited) == [("security", "fail"), ("security", "pass")]
    assert all(f"Checking policy security from the {each}" in edited.stderr for each in ("base branch", "pull request"))
    assert edited.json["policyChanges"] == {"added": [], "changed": ["security"], "removed": []}
    assert [each["commit"] for each in deleted.unit("bucket")["policies"]] == [base]
    assert deleted.json["policyChanges"]["removed"] == ["security"]


@pytest.mark.long
def test_a_rollback_and_a_teardown_are_checked_with_the_current_rules(dev, kind):
    old = bucket(dev, "public", kind).initialise().git("rev-parse", "HEAD")
    bucket(dev, "private", kind).commit()
    dev.reconcile()
    # Adding the label executes nothing, so the state does not know about it.
    rules = NO_PUBLIC_BUCKETS + NO_DELETIONS.removeprefix("package deletions")
    conftest_policy(bucket(dev, "private", kind, _DATA), rules, unitSelector={"matchLabels": _DATA}).commit()
    assert dev.reconcile().verdicts() == {"bucket": "current"}

    requested = dev.report("teardown", "-e", "dev", "--unit", "bucket", "--reason", "unused", exits=3)
    assert (results(requested), requested.codes) == ([("security", "fail")], {"NYL-POLICY-DENIED"})
    assert dev.reconcile().verdicts() == {"bucket": "current"}, "a denied request does not stay pending"
    assert results(dev.reconcile("--source", old, exits=3)) == [("security", "fail")]
    dev.remove("units").commit()
    assert "unit bucket cannot be torn down: policy security denied" in dev.plan(exits=3).stdout
    assert dev.reconcile("--allow-teardown", "--end-rollback", exits=3).unit("bucket")["category"] == "policy"
    assert deployed_acl(dev) == "private"


def test_an_outdated_checkout_is_checked_with_the_default_branchs_policies(dev):
    old = bucket(dev.environment(source={"revision": "main"}), "private").initialise().git("rev-parse", "HEAD")
    dev.reconcile()
    bucket(policy(dev, command=["false"]), "public").commit()
    dev.git("checkout", "--detach", old)
    for command in (["teardown", "--unit", "bucket", "--reason", "unused"], ["reconcile"]):
        assert results(dev.report(*command, "-e", "dev", exits=3)) == [("security", "fail")]
    assert deployed_acl(dev) == "private"


@pytest.mark.long
@pytest.mark.parametrize("option", ["--local", "--worktree"])
def test_a_clone_that_is_behind_can_relax_a_policy_for_a_local_or_working_tree_run(dev, option):
    bucket(policy(dev.environment(allowUnprotectedSource=True), command=["false"]), "private").initialise()
    dev.unit("newer").commit()
    dev.git("reset", "--hard", "HEAD^")
    dev.git("fetch")
    assert results(dev.reconcile(option, exits=3)) == [("security", "fail")]

    policy(dev, command=["false"], enforcement="warn")
    if option == "--local":
        dev.commit(push=False)
    assert "NYL-POLICY-WARNING" in dev.reconcile(option).codes
    assert deployed_acl(dev) == "private"


def test_a_teardown_is_not_selected_by_the_labels_of_another_kind(dev):
    bucket(dev, "private", labels=_DATA).initialise().reconcile()
    policy(dev, command=["false"], unitSelector={"matchLabels": _DATA}).unit("bucket").commit()
    dev.reconcile("--allow-teardown", exits=3)
    assert deployed_acl(dev) == "private"


def test_a_policy_fails_if_a_submodule_that_may_contain_its_rules_is_unavailable(dev):
    bucket(policy(dev, command=["true"]), "private").initialise()
    dev.git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},rules")
    dev.git("commit", "-m", "Add shared rules")
    assert results(dev.plan("--base", "main", exits=3))[-1] == ("security", "fail")


@pytest.mark.parametrize("kind", [pytest.param("Terraform", marks=pytest.mark.long), "OpenTofu"], indirect=True)
def test_a_rule_that_prints_the_plan_reveals_no_sensitive_value(dev, kind):
    secrets = ('variable-"<s3cret>', "unused-default-s3cret", "child-default-s3cret")
    variable = 'variable "{}" {{\n  sensitive = true\n  default = "{}"\n}}\n'.format
    child = 'module "child" {\n  source = "./child"\n  key = "child-argument-s3cret"\n}\n'
    copy = 'resource "terraform_data" "copy" {\n  input = [var.password, var.acl]\n}\n'
    dev.write("bucket/child/main.tf", variable("key", secrets[2]))
    dev.write("bucket/secret.tf", variable("password", secrets[1]) + child + copy)
    conftest_policy(dev, 'package all\nwarn contains sprintf("%v", [input.resource_changes])\n')
    policy(dev, "json", command='conftest test --all-namespaces --output json "$NYL_PLAN"')
    policy(dev, "raw", command='cat "$NYL_PLAN"')
    env = {"env": {"secrets": {"TF_VAR_password": "password"}}}
    options = {"environ": {"NYL_SECRET_PASSWORD": secrets[0]}}
    bucket(dev, "private", kind, **env).initialise().reconcile(**options)
    bucket(dev, "internal", kind, **env).commit()

    planned = dev.plan("--report", f"markdown:{dev.tmp / 'comment.md'}", **options)
    applied = dev.reconcile("--unit-log-dir", dev.tmp / "logs", **options)

    assert all("internal" in each["output"] for each in applied.unit("bucket")["policies"])
    files = [(dev.tmp / path).read_text() for path in ("comment.md", "logs/dev/bucket.log")]
    assert not any(
        "s3cret" in text for text in (planned.stdout, planned.stderr, applied.stdout, applied.stderr, *files)
    )
    assert not any(b"variable-" in data for data in objects(dev))


def test_the_program_receives_only_its_own_variables_and_files(dev):
    script = 'echo "$NYL_OPERATION $NYL_ENVIRONMENT/$NYL_UNIT $OWN ${UNITS-unset}" $(ls); basename "$NYL_PLAN"'
    policy(dev.write("rules/a", ""), command=script, files=["rules"], env={"values": {"OWN": 1}})
    bucket(dev, "private", env={"values": {"UNITS": "x"}}).initialise()
    executed = dev.reconcile()
    removed = dev.report("teardown", "-e", "dev", "--all", "--reason", "unused")
    outputs = [report.unit("bucket")["policies"][0]["output"] for report in (executed, removed)]
    assert outputs == [f"{operation} dev/bucket 1 unset rules\nplan.json" for operation in ("execute", "teardown")]


def test_a_plan_without_changes_and_a_drift_check_are_not_checked(dev):
    bucket(dev, "public").initialise().reconcile()
    policy(dev, command=["false"]).write("bucket/README.md", "text").commit()
    applied = dev.reconcile()
    assert (applied.verdicts(), results(applied)) == ({"bucket": "executed"}, [])
    dev.nyl("verify", "-e", "dev")


def test_a_warn_policy_reports_its_truncated_output_and_lets_the_unit_run(dev):
    bucket(policy(dev, command="seq 5000; exit 7", enforcement="warn"), "public").initialise()
    for report in (dev.plan(exits=0), dev.reconcile()):
        assert report.codes == {"NYL-POLICY-WARNING"}
        output = report.unit("bucket")["policies"][0]["output"]
        assert (len(output), output[:4], output.splitlines()[-1]) == (8000, "1\n2\n", "(output truncated)")
    assert deployed_acl(dev) == "public"


def test_a_policy_s_own_secrets_are_masked(dev):
    env = {"secrets": {"KEY": "scanner"}, "optional": ["SCANNER_WEBHOOK"]}
    bucket(policy(dev, command='echo "keys: $KEY $SCANNER_WEBHOOK"', env=env), "private").initialise()
    planned = dev.plan(environ={"NYL_SECRET_SCANNER": "canary-one", "SCANNER_WEBHOOK": "canary-two"})
    assert "keys: *** ***" in planned.stdout
    assert "canary" not in planned.stdout + planned.stderr


def test_a_policy_without_its_secret_is_skipped_in_a_plan_and_fails_a_reconcile(dev):
    bucket(policy(dev, command=["true"], env={"secrets": {"TOKEN": "scanner"}}), "private").initialise()
    planned = dev.plan(exits=0)
    assert results(planned) == [("security", "skipped")]
    assert planned.diagnostics[0]["fix"].startswith("set `NYL_SECRET_SCANNER`")
    assert results(dev.reconcile(exits=3)) == [("security", "fail")]


def test_a_failure_on_a_preview_is_a_warning(dev):
    policy(dev, command=_REJECTS_PUBLIC).unit("acl", writes={"value": "public"})
    bucket(dev, "public", dependsOn=["acl"]).initialise()
    previewed = dev.plan("--preview", exits=2)
    assert (results(previewed), previewed.codes) == ([("security", "fail")], {"NYL-POLICY-WARNING"})
    bucket(dev, from_unit("acl", "value")).commit()
    assert dev.reconcile(exits=3).verdicts() == {"acl": "executed", "bucket": "failed"}


def test_an_uncommitted_policy_applies_only_to_the_worktree(dev):
    policy(bucket(dev.environment(allowUnprotectedSource=True), "public").initialise(), command=_REJECTS_PUBLIC)
    assert results(dev.plan(exits=0)) == []
    assert results(dev.plan("--worktree", exits=3)) == [("security", "fail")]


def test_a_pull_request_can_repair_its_base_unless_a_policy_is_unreadable(dev):
    bucket(policy(dev, command=_REJECTS_PUBLIC), "private").initialise()
    dev.write("units/broken.yaml", resource("units.gitops.nyl/v1", "Commmand", "broken", {})).commit()
    assert results(pull_request(dev.remove("units/broken.yaml"))(exits=0)) == [("security", "pass")]
    assert dev.plan("--base", "trunk", exits=1).codes == {"NYL-SOURCE-MISSING"}
    policy(dev, command=_REJECTS_PUBLIC, enforcement="block").commit()
    unreadable = pull_request(dev.remove("policies"))(exits=1)
    assert unreadable.diagnostics[0]["message"].startswith("The policies of commit")


@pytest.mark.long
def test_a_teardown_that_was_killed_during_its_check_is_checked_again(dev):
    bucket(dev, "private", env={"optional": ["TF_CLI_ARGS_plan"]}).initialise().reconcile()
    pid = dev.tmp / "pid"
    policy(dev, command=f"kill -9 $(cat {pid}) && rm {pid}; false").remove("units").commit()
    running = dev.start("reconcile", "-e", "dev", "--allow-teardown")
    pid.write_text(str(running.pid))
    assert running.wait() == -signal.SIGKILL
    dev.nyl("lease", "break", "-e", "dev", "--reason", "runner was killed")
    dev.nyl("recover", "-e", "dev")
    dev.nyl("recover", "-e", "dev", "--unit", "bucket", "--retry", "--reason", "runner was killed")

    unplanned = dev.reconcile(exits=3, environ={"TF_CLI_ARGS_plan": "-no-such-option"})

    assert results(unplanned) == []
    assert [results(dev.reconcile(exits=3)) for _ in range(2)] == [[("security", "fail")]] * 2
    assert deployed_acl(dev) == "private"


def test_a_teardown_that_started_applying_is_finished_without_a_check(dev):
    flag = dev.tmp / "may-destroy"
    provisioner = f'provisioner "local-exec" {{\n    when = destroy\n    command = "test -e {flag}"\n  }}'
    dev.write("bucket/slow.tf", f'resource "terraform_data" "slow" {{\n  {provisioner}\n}}\n')
    bucket(dev, "private").initialise().reconcile()
    dev.remove("units").commit()
    dev.reconcile("--allow-teardown", exits=3)
    flag.touch()
    policy(dev, command=["false"]).commit()
    assert dev.reconcile().verdicts() == {"bucket": "removed"}


@pytest.mark.parametrize(
    ("old", "new", "code", "line"),
    [
        ("deny", "block", "NYL-RESOURCE-INVALID", 6),
        ("gitops.nyl/v1", "gitops.nly/v1", "NYL-RESOURCE-INVALID", 1),
        ("[check]", "[check, {fromUnit: {unit: a, output: b}}]", "NYL-RESOURCE-INVALID", 5),
        ("[check]", '" "', "NYL-RESOURCE-INVALID", 5),
        ("bucket/**", "rules/**", "NYL-SOURCE-INPUT", 7),
        ("[SCANNER_*]", "[AWS_*]", "NYL-ADMISSION-DENIED", 8),
        ("{}", "{matchLabels: {tier: dta}}", "NYL-POLICY-UNUSED", 1),
    ],
)
def test_validate_locates_a_mistake_in_a_policy(world, old, new, code, line):
    text = (
        "apiVersion: gitops.nyl/v1\nkind: Policy\nmetadata: {name: security}\nspec:\n  command: [check]\n"
        "  enforcement: deny\n  files: ['bucket/**']\n  env: {optional: [SCANNER_*]}\n  unitSelector: {}\n"
    )
    world.write("kyverno.yaml", resource("kyverno.io/v1", "Policy", "foreign", {"rules": []}))
    bucket(world.environment(admission={"passthrough": ["SCANNER_*"]}), "private")
    world.write("security.yaml", text.replace(old, new))
    [diagnostic] = world.report("validate", exits=int(code != "NYL-POLICY-UNUSED")).diagnostics
    assert (diagnostic["code"], diagnostic["file"], diagnostic["line"]) == (code, "security.yaml", line)
