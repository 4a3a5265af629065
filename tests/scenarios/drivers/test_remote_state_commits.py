"""Real OpenTofu roots stay up to date as commits change their remote states."""

import json
import os
import random
import subprocess

import pytest

from tests.support import tools
from tests.support.worlds.previews import NAME, down, template, up
from tests.support.worlds.remote_states import declare_root, state_path, write_root
from tests.support.worlds.terragrunt import environments

DNS, ZONE, APP, DB = ROOTS = ("shared/dns", "shared/zone", "dev/app", "dev/db")
BOTH = ("-e", "dev", "-e", "shared")
UNREAD_OUTPUT = 'output "unread" { value = 1 }\n'
COMMITS = [
    {APP: [DB]},
    {DB: []},
    {APP: [DB, DNS]},
    {DNS: []},
    {DNS: [ZONE], ZONE: []},
    {ZONE: []},
    {APP: [ZONE]},
    {DB: []},
    {DB: [APP], ZONE: []},
    {APP: []},
    {ZONE: []},
    {APP: [DB], DB: [DNS]},
    {ZONE: []},
    {DNS: [], ZONE: [DNS]},
    {DB: [ZONE]},
    {DNS: []},
    {DB: [], DNS: [APP]},
    {DB: []},
    {APP: [], DNS: [], ZONE: []},
    {DB: []},
]
"""Each commit gives some roots a new value, and sets the roots that they read."""
FAILURE = """
resource "terraform_data" "fail" {
  depends_on = [terraform_data.server]
  lifecycle {
    precondition {
      condition     = timestamp() == terraform_data.server.id
      error_message = "The apply fails."
    }
  }
}
"""
"""A failed provisioner would leave a tainted resource, whose deletion runs the readers anyway."""


@pytest.fixture
def world(world):
    world.environ["PATH"] = f"{tools.tofu().parent}{os.pathsep}{world.environ['PATH']}"
    return environments(world, "dev", "shared").write(".gitignore", ".terraform/\n.nyl/\n")


def tofu(world, root, *arguments):
    result = subprocess.run([tools.tofu(), *arguments], cwd=world.root / root, env=world.environ, capture_output=True)
    assert result.returncode == 0, (root, result.stdout, result.stderr)


def executed(world, *arguments):
    report = world.reconcile(*arguments)
    names = [name for name in ("dev", "shared") if name in arguments]
    return {f"{name}/{unit}" for name in names for unit, each in report.verdicts(name).items() if each == "executed"}


@pytest.mark.long
def test_every_plan_is_empty_after_each_of_twenty_commits(world):
    for root in ROOTS:
        tofu(declare_root(world, root), root, "init")
    assert executed(world.initialise("dev", "shared"), *BOTH) == set(ROOTS)
    reads = {}
    for number, changes in enumerate(COMMITS):
        reads |= changes
        for root, producers in changes.items():
            write_root(world, root, *producers, value=f"c{number}")
        world.commit()
        expected = set(changes)
        for _ in ROOTS:
            expected |= {root for root, producers in reads.items() if expected.intersection(producers)}

        assert executed(world, *BOTH) == expected, number
        for root in ROOTS:
            tofu(world, root, "plan", "-detailed-exitcode")


@pytest.mark.long
def test_a_unit_waits_only_for_the_producers_that_the_command_deploys(world):
    for root in (DNS, DB):
        tofu(declare_root(world, root), root, "init")
        tofu(world, root, "apply", "-auto-approve")
    declare_root(world, APP, DB, DNS).initialise("dev")

    assert world.plan("-e", "dev", "--unit", "app", "--preview").unit("app")["changes"]
    assert executed(world, "-e", "dev", "--unit", "app") == {APP}
    assert executed(world, "-e", "dev") == {DB, APP}

    world.nyl("state", "init", "-e", "shared")
    assert executed(world, "-e", "shared") == {DNS}
    assert executed(world, "-e", "dev") == {APP}


def test_a_held_or_removed_producer_neither_blocks_nor_runs_its_reader(world):
    declare_root(declare_root(world, DB, deletionPolicy="Retain"), APP, DB).initialise("dev").reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "maintenance")
    write_root(world, APP, DB, value="v2").commit()
    assert world.reconcile(exits=(0, 2)).verdicts() == {"app": "executed", "db": "held"}

    world.nyl("resume", "-e", "dev", "--unit", "db")
    world.remove(f"units/{DB}.yaml").commit()
    assert executed(world, "-e", "dev") == set()


@pytest.mark.long
@pytest.mark.parametrize("producer", [DB, DNS])
def test_a_removed_producer_stays_until_its_state_is_no_longer_read(world, producer):
    declare_root(declare_root(world, producer), APP, producer).initialise("dev", "shared").reconcile(*BOTH)
    write_root(world, APP, producer, value="v2").remove(f"units/{producer}.yaml").commit()
    world.reconcile(*BOTH, "--allow-teardown", exits=2)
    write_root(world, APP, extra='output "broken" { value = var.missing }').commit()
    world.reconcile(*BOTH, "--allow-teardown", exits=3)
    assert json.loads(state_path(world, producer).read_text())["resources"]

    write_root(world, APP).commit()
    world.reconcile(*BOTH, "--allow-teardown")
    assert not json.loads(state_path(world, producer).read_text())["resources"]


@pytest.mark.long
def test_a_new_link_runs_the_reader_only_if_it_missed_an_execution(world):
    unlinked = {"dependsOn": [{"unit": "db", "rerun": False}]}
    declare_root(declare_root(world, DB), APP, DB, **unlinked).initialise("dev").reconcile()
    declare_root(world, APP, DB).commit()
    assert executed(world, "-e", "dev") == set()

    declare_root(write_root(world, DB, value="v2"), APP, DB, **unlinked).commit()
    assert executed(world, "-e", "dev") == {DB}
    declare_root(world, APP, DB).commit()
    assert executed(world, "-e", "dev") == {APP}


@pytest.mark.long
def test_a_reviewed_plan_covers_the_readers_of_a_changed_root(world):
    declare_root(declare_root(declare_root(world, DNS), DB, DNS), APP, DB).initialise("dev", "shared").reconcile(*BOTH)
    plan = world.tmp / "plan.json"
    for extra, expected in ((UNREAD_OUTPUT, {DNS, DB}), (UNREAD_OUTPUT + "# a comment", {DNS})):
        write_root(world, DNS, extra=extra).commit()
        report = world.plan(*BOTH, "--preview")
        plan.write_text(report.stdout)
        assert report.unit("db", "dev")["preview"]["unchanged"] == (DB not in expected)
        assert executed(world, *BOTH, "--plan", plan) == expected


def reviewed(world, *arguments):
    """Plan, and return the arguments that apply that plan."""
    file = world.tmp / "plan.json"
    file.write_text(world.plan(*arguments, "--preview").stdout)
    return (*arguments, "--plan", file)


def server(generation):
    return f'resource "terraform_data" "server" {{ triggers_replace = {generation} }}\n'


@pytest.mark.long
def test_a_replacement_reaches_indirect_readers_through_a_root_without_changes(world):
    declare_root(declare_root(declare_root(world, DNS, extra=server(1)), DB, DNS), APP, DB)
    world.initialise("dev", "shared").reconcile(*BOTH)
    write_root(world, DNS, extra=server(2)).commit()
    assert executed(world, "-e", "shared") == {DNS}
    assert not world.plan("-e", "dev", "--preview").unit("app")["preview"]["unchanged"]
    assert executed(world, "-e", "dev") == {DB, APP}


def cidrs(entries, name="cidrs"):
    return f'{server(1)}output "{name}" {{ value = {{ {entries} }} }}\n'


def deploy_reader_with_fallback(world):
    office = 'try(data.terraform_remote_state.r0.outputs.cidrs.office, "0.0.0.0/0")'
    declare_root(world, APP, DB, extra=f'resource "terraform_data" "rule" {{ input = {office} }}')
    declare_root(world, DB, extra=cidrs('office = "a"')).initialise("dev").reconcile()


def test_a_reviewed_plan_covers_a_new_value_but_not_the_fallback_for_a_removed_key(world):
    deploy_reader_with_fallback(world)
    write_root(world, DB, extra=cidrs('office = "b", vpn = "c"')).commit()
    assert executed(world, *reviewed(world, "-e", "dev")) == {DB, APP}

    write_root(world, DB, extra=cidrs('hq = "b", vpn = "c"')).commit()
    assert world.reconcile(*reviewed(world, "-e", "dev"), exits=2).verdicts()["app"] == "awaiting-approval"


@pytest.mark.long
@pytest.mark.parametrize("renamed", [cidrs('hq = "a"'), cidrs('office = "a"', "ranges")], ids=["key", "output"])
def test_a_repeated_job_applies_no_fallback_for_a_rename_in_its_failed_apply(world, renamed):
    deploy_reader_with_fallback(world)
    repaired = world.tmp / "repaired"
    failure = FAILURE.replace("server.id", f'server.id || fileexists("{repaired}")')
    write_root(world, DB, extra=renamed + failure).commit()
    arguments = reviewed(world, "-e", "dev")
    world.reconcile(*arguments, exits=3)
    outputs = json.loads(state_path(world, DB).read_text())["outputs"]
    assert "office" not in outputs.get("cidrs", {}).get("value", {})

    repaired.touch()
    assert world.reconcile(*arguments, exits=2).verdicts() == {"db": "executed", "app": "awaiting-approval"}
    assert "0.0.0.0/0" not in state_path(world, APP).read_text()


@pytest.mark.long
def test_a_plan_announces_that_an_earlier_removal_stops_an_indirect_reader(world):
    office = 'office = try(data.terraform_remote_state.r0.outputs.cidrs.office, "0.0.0.0/0")'
    deploy_reader_with_fallback(world)
    declare_root(world, "dev/net", extra=cidrs('office = "a"'))
    write_root(world, DB, "dev/net", extra=cidrs(office)).commit()
    world.reconcile()
    write_root(world, "dev/net", extra=cidrs('hq = "a"')).commit()
    world.reconcile("-e", "dev", "--unit", "net")

    plan = world.nyl("plan", "-e", "dev", exits=2).stdout
    assert "`net` may have lost an output or a key: with a saved plan" in plan
    assert world.reconcile(*reviewed(world, "-e", "dev"), exits=2).verdicts()["app"] == "awaiting-approval"


IPS = "data.terraform_remote_state.r0.outputs.ips"


def fleet(*names):
    resource = f'resource "terraform_data" "web" {{ for_each = toset({json.dumps(names)}) }}\n'
    return resource + 'output "ips" { value = { for name, _ in terraform_data.web : name => "ip-${name}" } }\n'


@pytest.mark.parametrize("change", ["merge", pytest.param("rollback", marks=pytest.mark.long)])
def test_a_reader_follows_a_scale_down_in_the_same_run(world, change):
    declare_root(world, APP, DB, extra=f'resource "terraform_data" "record" {{ input = values({IPS}) }}')
    declare_root(world, DB, extra=fleet("a", "b")).initialise("dev")
    smaller = world.git("rev-parse", "HEAD")
    write_root(world, DB, extra=fleet("a", "b", "c")).commit()
    world.reconcile()
    arguments = ["-e", "dev"]
    if change == "rollback":
        arguments += ["--source", smaller]
    else:
        write_root(world, DB, extra=fleet("a", "b")).commit()

    plan = world.nyl("plan", *arguments, exits=2).stdout
    assert "`db` removes a key from output `ips`: updates follow" in plan
    assert executed(world, *reviewed(world, *arguments)) == {DB, APP}
    assert "ip-c" not in state_path(world, APP).read_text()


def test_a_readers_unseen_deletion_waits_after_a_scale_down(world):
    declare_root(world, APP, DB, extra=f'resource "terraform_data" "record" {{ for_each = {IPS} }}')
    declare_root(world, DB, extra=fleet("a", "b")).initialise("dev").reconcile()
    write_root(world, DB, extra=fleet("a")).commit()
    before = state_path(world, APP).read_text()

    report = world.reconcile(*reviewed(world, "-e", "dev"), exits=2)

    assert report.verdicts() == {"db": "executed", "app": "awaiting-approval"}
    assert state_path(world, APP).read_text() == before


@pytest.mark.long
def test_a_reader_that_looks_up_servers_runs_after_one_is_deleted(world):
    servers = world.tmp / "servers"
    template = f"""
        resource "terraform_data" "server" {{
          for_each = toset(%s)
          provisioner "local-exec" {{ command = "mkdir -p {servers}; touch {servers}/${{each.key}}" }}
          provisioner "local-exec" {{
            when    = destroy
            command = "rm {servers}/${{each.key}}"
          }}
        }}
        """
    declare_root(world, APP, DB, extra=f'output "servers" {{ value = fileset("{servers}", "*") }}')
    declare_root(world, DB, extra=template % '["a"]').initialise("dev").reconcile()
    for names in ('["a", "b"]', '["b"]'):
        write_root(world, DB, extra=template % names).commit()
        world.reconcile()
    assert json.loads(state_path(world, APP).read_text())["outputs"]["servers"]["value"] == ["b"]


def write_chained(world, address, producer, tag, public, secret, generation, fails=False):
    """Write a root that stores the outputs of `producer`, and creates a role on the server of each root before it.

    A server is a directory, which a new `generation` replaces with an empty one. A failing apply does that too, and
    writes its outputs. Roles notice a replacement in the server's log, because a real provider would be much slower.
    """
    read = "data.terraform_remote_state.r0.outputs"
    path = world.tmp / address
    extra = f'''
        locals {{ servers = {f"{read}.servers" if producer else "[]"} }}
        resource "terraform_data" "tag" {{ input = ["{tag}", {f"{read}.secret" if producer else "null"}] }}
        resource "terraform_data" "server" {{
          triggers_replace = {generation}
          provisioner "local-exec" {{ command = "rm -rf {path}; mkdir -p {path}; echo >> {path}.log" }}
        }}
        resource "terraform_data" "role" {{
          count = length(join("", [for server in local.servers : file("${{server}}.log")]))
          provisioner "local-exec" {{ command = join(";", formatlist("touch %s/{path.name}", local.servers)) }}
        }}
        output "servers" {{ value = concat(local.servers, ["{path}"]) }}
        output "secret" {{
          value     = "{secret}"
          sensitive = true
        }}
        '''
    if fails:
        extra += FAILURE
    write_root(world, address, *filter(None, [producer]), value=public, extra=extra)


@pytest.mark.long
def test_readers_run_only_for_new_outputs_and_replacements_in_twenty_random_commits(world):
    chain = {"dev/net": None, DB: "dev/net", APP: DB}
    reach = {"tag": 1, "secret": 2, "public": 3, "generation": 3}
    values = {root: dict.fromkeys(reach, 0) for root in chain}
    for root, producer in chain.items():
        write_chained(declare_root(world, root), root, producer, **values[root])
        tofu(world, root, "init")
    world.initialise("dev").reconcile()
    choose = random.Random(int(os.environ.get("SEED", 8)))
    failed = None
    for number in range(1, 21):
        root, name = choose.choice(list(chain)), choose.choice(list(reach))
        values[root][name] = number
        fails = failed is None and choose.random() < 0.25
        for each, producer in chain.items():
            write_chained(world, each, producer, **values[each], fails=fails and each == root)
        world.commit()
        arguments = reviewed(world, "-e", "dev")
        if fails:
            world.reconcile(*arguments, exits=3)
            failed = root
            continue

        ran = executed(world, *arguments)
        below = list(chain)[list(chain).index(root) :]
        assert failed or ran == set(below[: reach[name]]), number
        assert all((world.tmp / "dev" / role).exists() for role in ("net/db", "net/app", "db/app")), number
        for each in chain:
            tofu(world, each, "plan", "-detailed-exitcode")
        failed = None


def test_a_reader_runs_after_its_producer_adopts_a_manual_apply(world):
    declare_root(declare_root(world, DB), APP, DB).initialise("dev").reconcile()
    tofu(write_root(world, DB, value="v2"), DB, "init")
    tofu(world, DB, "apply", "-auto-approve")
    world.commit()
    assert executed(world, "-e", "dev") == {DB, APP}


def test_the_printed_command_deploys_a_reader_whose_producer_waits(world):
    declare_root(declare_root(declare_root(world, DB), APP, DB), "dev/web", DB).initialise("dev").reconcile()
    write_root(declare_root(world, DB, value="v2", approval="manual"), APP, DB, value="v2").commit()
    [warning] = [each for each in world.reconcile(exits=2).diagnostics if each.get("unit") != "db"]
    assert warning["fix"].endswith("run `nyl reconcile -e dev --unit app`")
    assert executed(world, "-e", "dev", "--unit", "app") == {APP}


@pytest.mark.long
def test_a_preview_reads_another_environment_and_removes_readers_first(world):
    tofu(declare_root(world, DNS), DNS, "init")
    tofu(world, DNS, "apply", "-auto-approve")
    for name, producer in (("db", DNS), ("web", "pr-7/db")):
        backend = {"path": str(state_path(world, f"{NAME}/{name}"))}
        declare_root(world, f"review/{name}", producer, backend=backend)
    template(world, unitSelector={"matchLabels": {"environment": "review"}}).commit()
    assert up(world).verdicts("pr-7") == {"db": "executed", "web": "executed"}
    down(world)
    assert not json.loads(state_path(world, "pr-7/db").read_text())["resources"]


def test_a_new_link_keeps_the_results_of_tests(world):
    declare_root(world, DNS).initialise("dev", "shared").reconcile("-e", "shared")
    checked = [{"name": "checked", "from": "external"}]
    declare_root(declare_root(world, DNS, enabled=False), APP, DNS, attestations=checked).commit()
    world.reconcile()
    world.nyl("attest", "-e", "dev", "--unit", "app", "--name", "checked", "--result", "pass")
    observed = world.git("rev-parse", f"{world.state()}:observed", cwd=world.origin)

    declare_root(world, DNS).commit()

    assert executed(world, "-e", "dev") == set()
    assert world.git("rev-parse", f"{world.state()}:observed", cwd=world.origin) == observed
