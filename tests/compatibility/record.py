"""Record the compatibility fixture of a release, with a virtual environment that contains that release.

    scripts/tools --system
    .venv/bin/python -m tests.compatibility.record 0.13.0 RELEASE_VENV

For a new release, first add its commit to tests/support/versions.py, and a scenario for each new kind of stored data.
Also run record_projects.py.

Record again only to cover more cases, and never with unreleased code: users have the data that the release wrote.
"""

import hashlib
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.compatibility import record_ownership, record_unfinished
from tests.compatibility.declarations import PASS_SMOKE, declare_environment, declare_unit
from tests.compatibility.fields import document_fields, schema_fields
from tests.compatibility.recording import posted_comment, recording
from tests.compatibility.snapshot import FIXTURE, save, since, use_fixed_url
from tests.support.actions.events import pull_request, push
from tests.support.faults.crashes import until
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.servers.github_bodies import Pull
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.servers.state_server import StateServer, state_server
from tests.support.worlds.declarations import from_artifact, from_unit, resource
from tests.support.worlds.policies import policy
from tests.support.worlds.previews import NAME, PREVIEWED, service, template
from tests.support.worlds.world import World

MODULE = """\
terraform {
  backend "http" {}
}
variable "name" {}
variable "size" { default = 1 }
resource "terraform_data" "this" { input = "${var.name}-${var.size}" }
output "id" { value = terraform_data.this.output }
"""
SENSITIVE_MODULE = """\
terraform {
  backend "http" { address = "${var.server}/${var.name}" }
}
variable "server" {}
variable "name" {}
variable "value" {}
resource "terraform_data" "public" { input = var.value }
resource "terraform_data" "hidden" { input = sensitive("password-${var.value}") }
output "known" { value = "${var.name}-${var.value}" }
output "computed" { value = terraform_data.public.output }
"""
"""The state server's address comes from `TF_VAR_server`, so tests can serve the recorded states on any port."""
REPLACED_MODULE = """\
terraform {
  backend "http" { address = "${var.server}/${var.name}" }
}
variable "server" {}
variable "name" {}
variable "value" {}
resource "terraform_data" "disk" { triggers_replace = var.value }
"""
TERRAGRUNT = """\
include "root" { path = find_in_parent_folders("root.hcl") }
terraform { source = "../../wrapped" }
inputs = { name = "wrapped" }
"""
SCHEMAS = (
    "AppProjectDefinition ApplicationGroup ArgoCDInstance Cluster Command DeploymentTarget Environment "
    "EnvironmentGroup GitRepository HelmChart KubernetesPublication Kustomize OciImage OpenTofu Policy PromotionPath "
    "Release RemoteManifest Terraform OperationReport PlanReport ReconcileReport StatusReport TeardownReport "
    "ValidateReport VerifyReport EnvironmentTemplate"
)
REPORTS = (
    "status -e lifecycle",
    "status -e doubtful",
    "status -e checked",
    "status -e live",
    "status -e unknown",
    "plan -e reapplied",
    "history -e checked",
    "get environments",
    "get units -e lifecycle",
    "get unit build -e staging",
    "get outputs -e staging",
    "get states -e testing",
    "lease show -e staging",
    "state check -e staging",
    "status -e attempted",
    "status -e twinned",
    "status -e outdated",
    "status -e pr-7",
    "status -e patched",
    "get unit orders -e claiming",
    "status -e trial",
)
"""Commands that write no state and need no deployment tool."""
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {value: '%s'}\n"


def main(release: str, venv: Path) -> None:
    fixture, python, scripts = FIXTURE / release, venv / "bin/python", Path(__file__).parent
    subprocess.run([python, "-I", scripts / "record_documents.py", fixture / "documents"], check=True)
    with recording(release, venv) as world, chart_server(world.tmp) as charts, state_server() as states:
        world.environ |= charts.environ | buildah_environment()
        for environment in ("dev", "lifecycle", "killed"):
            declare_environment(world, environment)
        world.initialise("dev", "lifecycle", "killed")
        record_tree(world, charts)
        record_kinds(world, states)
        record_lifecycles(world)
        record_killed_run(world)
        keys = {unit: each["executionKey"] for unit, each in world.plan().environment()["units"].items()}
        (fixture / "execution-keys.json").write_text(json.dumps(keys, indent=2) + "\n")
        if release in since("0.1.0+fc6d777"):
            record_promotion(world)
            record_teardowns(world)
            record_plan(world, states, fixture)
        if release in since("0.2.0"):
            record_reapply(world, release)
            record_uncertain_unit(world)
            record_rejections(world)
            record_policies(world)
            record_saved_run(world, fixture)
        if release in since("0.3.0"):
            record_unfinished.record(world)
            record_result_comment(world, fixture)
            record_previews(world, fixture)
            record_terragrunt(world, states, fixture)
        if release in since("0.4.0"):
            record_ownership.record(world)
            record_failed_push(world)
        if release in since("0.2.0"):
            # The plan comment applies only to the last commit.
            record_destructions(world, states, fixture)
        if release in since("0.13.0"):
            subprocess.run([python, "-I", scripts / "record_surface.py", fixture / "surface.json"], check=True)
            record_interface(world, release)
        save(world, release)
        record_workflows(world, release)
        if release in since("0.12.0"):
            record_new_settings(world, fixture)


def record_new_settings(world: World, fixture: Path) -> None:
    """Keep the `nyl.toml` of a new project."""
    project = world.tmp / "new"
    world.nyl("init", "--empty", project)
    shutil.copy(project / "nyl.toml", fixture / "new-project.toml")


def record_workflows(world: World, release: str) -> None:
    """Keep the generated workflows and setup action."""
    fixture = FIXTURE / release
    github = world.root / ".github"
    world.nyl("init", "--github")
    shutil.copytree(github / "workflows", fixture / "workflows", dirs_exist_ok=True)
    if release in since("0.5.0"):
        shutil.copytree(github / "actions/nyl-setup", fixture / "actions/nyl-setup", dirs_exist_ok=True)


def record_tree(world: World, charts: ChartServer) -> None:
    """Vendor a chart and a manifest, and publish the target `static` without a unit."""
    charts.add_chart("web", "1.0.0", {"templates/web.yaml": CONFIG_MAP % ("web", "{{ .Values.image }}")})
    charts.files["/extra.yaml"] = manifest = (CONFIG_MAP % ("extra", "vendored")).encode()
    chart = {"repository": charts.url, "name": "web", "version": "1.0.0"}
    specs = {
        "Release": {"inputs": {"image": {"type": "string"}}},
        "HelmChart": {"chart": chart, "values": {"image": "{{ inputs.image }}"}},
        "RemoteManifest": {
            "url": f"{charts.url}/extra.yaml",
            "digest": f"sha256:{hashlib.sha256(manifest).hexdigest()}",
        },
    }
    release = "---\n".join(resource("k8s.nyl/v1", kind, "web", spec) for kind, spec in specs.items())
    world.write("applications/shop/web.yaml", release.replace("metadata:\n", "metadata:\n  namespace: shop\n", 1))
    world.write(
        "applications/shop/_application-group.yaml", resource("k8s.gitops.nyl/v1", "ApplicationGroup", "shop", {})
    )
    declare_target(world, "static", {"value": "web:1"})
    world.write("nyl.toml", '[vendor]\nmode = "required"\n').nyl("vendor")
    world.commit("Vendor a chart and a manifest")
    world.nyl("publish-tree", "--target", "static")


def record_kinds(world: World, states: StateServer) -> None:
    """Deploy and verify one unit of every built-in kind in `dev`."""
    outputs = {"id": {"type": "string"}}
    world.write("network/main.tf", MODULE).write("network/README.md", "Part of the execution key.\n")
    network = {"source": {"path": "network"}, "backend": states.backend("network"), "variables": {"name": "net"}}
    declare_unit(world, "Terraform", "network", network | {"outputs": outputs})
    world.write("database/main.tf", MODULE + 'module "shared" { source = "../shared" }\n')
    world.write("shared/main.tf", 'output "port" { value = 5432 }\n').write("dev.tfvars", "size = 2\n")
    database = {
        "source": {"path": "database"},
        "files": ["database/**", "shared/**"],
        "varFiles": ["dev.tfvars"],
        "backend": states.backend("database"),
        "variables": {"name": from_unit("network", "id")},
    }
    declare_unit(world, "OpenTofu", "database", database | {"outputs": outputs})
    world.write("web/Dockerfile", "FROM scratch\nCOPY index.html /\n").write("web/index.html", "Hello\n")
    image = {
        "context": {"path": "web"},
        "repository": f"{image_registry().address}/web",
        "tags": ["dev"],
        "builder": {"tool": "buildah"},
        "env": {"passthrough": sorted(buildah_environment())},
    }
    declare_unit(world, "OciImage", "image", image)
    seed = {"values": {"database": from_unit("database", "id")}, "fingerprint": ["echo", "1"], "verify": ["true"]}
    world.unit("seed", labels={"in": "dev"}, writes={"rows": 3}, **seed)
    declare_target(world, "dev", from_artifact("image", "image", "/reference"))
    declare_unit(
        world, "KubernetesPublication", "manifests", {"target": "dev", "mode": "publish", "dependsOn": ["seed"]}
    )
    world.commit("Declare every unit kind")
    world.reconcile()
    world.nyl("verify", "-e", "dev")


def record_lifecycles(world: World) -> None:
    """Leave a held, a retained and a failed unit and a pending teardown in `lifecycle`."""
    labels = {"in": "lifecycle"}
    world.unit("held", labels=labels).unit("failed", labels=labels, script="exit 1")
    world.unit("retained", labels=labels, deletionPolicy="Retain")
    world.unit("pending", labels=labels, teardown={"command": ["./scripts/pending.sh"]})
    world.commit("Declare the lifecycle units")
    world.reconcile("-e", "lifecycle", exits=3)
    world.nyl("hold", "-e", "lifecycle", "--unit", "held", "--reason", "Change freeze")
    world.unit("held", labels=labels, script="true").remove("units/retained.yaml").remove("units/pending.yaml")
    world.commit("Change the held unit and remove two units")
    world.reconcile("-e", "lifecycle", exits=3)


def record_killed_run(world: World) -> None:
    """Leave a lease, a run record, a checkpoint and a hold signal in `killed`."""
    labels = {"in": "killed"}
    hold_and_kill = (
        'cd "$HOME/../work"\nnyl hold -e killed --unit signalled --reason Incident || true\nkill -KILL $PPID'
    )
    world.unit("finished", labels=labels, writes={"result": "kept"})
    world.unit("interrupted", labels=labels, dependsOn=["finished"], script=hold_and_kill)
    world.unit("signalled", labels=labels, dependsOn=["interrupted"])
    world.commit("Declare the units of the killed run")
    world.reconcile("-e", "killed", exits=-9)


def record_promotion(world: World) -> None:
    """Rename a unit in `staging`, attest it, and promote its commit and one output to `production`."""
    labels = declare_environment(world, "staging", attestations=["qa"])
    path = {
        "from": {"environment": "staging"},
        "to": {"environment": "production"},
        "evidence": "attested",
        "values": {"version": {"select": {"unit": "build", "output": "version"}}},
    }
    tested = {"script": PASS_SMOKE, "attestations": [{"name": "smoke"}], "teardown": ["./scripts/compile.sh"]}
    world.unit("compile", labels=labels, writes={"version": "1.0"}, **tested)
    world.initialise("staging").reconcile("-e", "staging")
    declaration = (world.project / "units/compile.yaml").read_text().replace("name: compile", "name: build")
    world.remove("units/compile.yaml").write("units/build.yaml", declaration + "  movedFrom: compile\n")
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    source = {"fromPromotion": {"path": "release"}}
    declare_environment(world, "production", source=source)
    world.unit("rollout", labels={"in": "production"}, values={"version": {"fromPromotion": {"value": "version"}}})
    world.initialise("production").reconcile("-e", "staging")
    world.nyl("attest", "-e", "staging", "--name", "qa", "--result", "pass")
    world.nyl("promote", "release")
    world.reconcile("-e", "production")


def record_teardowns(world: World) -> None:
    """Leave a teardown that started and failed, and one that is not allowed yet, in `leaving`."""
    labels = declare_environment(world, "leaving")
    outage = '[ ! -e "$HOME/outage" ]'
    for name in ("started", "waiting"):
        teardown = {"command": [f"./scripts/{name}.sh"], "idempotent": True}
        world.unit(name, labels=labels, script=outage, teardown=teardown)
    world.unit("remaining", labels=labels).initialise("leaving").reconcile("-e", "leaving")
    world.remove("units/started.yaml").remove("units/waiting.yaml").commit("Remove two units")
    (world.tmp / "home/outage").touch()
    world.reconcile("-e", "leaving", "--allow-teardown-of", "started", exits=3)


def record_plan(world: World, states: StateServer, fixture: Path) -> None:
    """Deploy three OpenTofu units in `reviewed`, then save their states and the plan of a change to the producer.

    The plan shows the change to `previewed`. It shows none for `assumed`, whose input is known only after the apply.
    """
    world.environ["TF_VAR_server"] = states.backend("reviewed")["address"]
    declare_environment(world, "reviewed")
    world.write("sensitive/main.tf", SENSITIVE_MODULE)

    def declare(name: str, value: Any) -> None:
        outputs = {"known": {"type": "string"}, "computed": {"type": "string"}}
        declare_unit(world, "OpenTofu", name, served_spec("sensitive", name, value) | {"outputs": outputs}, "reviewed")

    declare("producer", "1")
    declare("previewed", from_unit("producer", "known"))
    declare("assumed", from_unit("producer", "computed"))
    world.initialise("reviewed").reconcile("-e", "reviewed")
    declare("producer", "2")
    world.commit("Change the producer")
    use_fixed_url(world)
    (fixture / "plan.json").write_text(world.plan("-e", "reviewed", "--preview").stdout)
    (fixture / "tfstate").mkdir(exist_ok=True)
    for name in ("producer", "previewed", "assumed"):
        (fixture / "tfstate" / f"{name}.json").write_bytes(states.states[f"/reviewed/{name}"])


def record_reapply(world: World, release: str) -> None:
    """In `reapplied`, run a producer again after its `rerun` consumers, attest a unit, and leave a pending teardown."""
    labels = declare_environment(world, "reapplied")
    rerun = {"unit": "schema", "rerun": True}
    world.unit("schema", labels=labels, idempotent=True)
    world.unit("consumer", labels=labels, dependsOn=[rerun])
    attestations = [{"name": "smoke"}, {"name": "review", "from": "external"}]
    world.unit("tested", labels=labels, script=PASS_SMOKE, attestations=attestations)
    world.unit("gated", labels=labels, dependsOn=[{"unit": "tested", "evidence": "attested"}])
    world.unit("removed", labels=labels, teardown=["./scripts/removed.sh"])
    downstream = declare_environment(world, "downstream")
    world.unit("follower", labels=downstream, dependsOn=[rerun | {"environment": "reapplied"}])
    world.initialise("reapplied", "downstream").reconcile("-e", "reapplied", exits=2)
    world.nyl("attest", "-e", "reapplied", "--unit", "tested", "--name", "review", "--result", "pass")
    world.reconcile("-e", "reapplied", "-e", "downstream")
    world.forget().reconcile("-e", "reapplied", "--unit", "schema", "--reapply", "--reason", "Restored a backup")
    world.remove("units/removed.yaml").commit("Remove a deployed unit")
    world.reconcile("-e", "reapplied", exits=2)
    # Since 0.3.0, a reapply also reruns the consumers. `follower` has yet to run.
    assert world.ran() == (["schema", "consumer"] if release in since("0.3.0") else ["schema"])


def record_uncertain_unit(world: World) -> None:
    """Import a killed run in `doubtful`, which records its unit as uncertain."""
    labels = declare_environment(world, "doubtful")
    world.unit("uncertain", labels=labels, script='[ ! -e "$HOME/crash" ] || kill -KILL $PPID')
    (world.tmp / "home/crash").touch()
    world.initialise("doubtful").reconcile("-e", "doubtful", exits=-9)
    world.nyl("lease", "break", "-e", "doubtful", "--reason", "The runner was killed")
    world.reconcile("-e", "doubtful", exits=4)


def record_rejections(world: World) -> None:
    """Reject three tagged commits on the path from `testing` to `live`, each in a different way."""
    labels = declare_environment(world, "testing", attestations=["qa"])
    live = declare_environment(world, "live", source={"fromPromotion": {"path": "launch"}})
    path = {"from": {"environment": "testing"}, "to": {"environment": "live"}, "evidence": "attested"}
    world.write("launch.yaml", resource("gitops.nyl/v1", "PromotionPath", "launch", path))
    world.unit("candidate", labels=labels).unit("site", labels=live).initialise("testing", "live")

    def deploy(tag: str, result: str) -> str:
        world.unit("candidate", labels=labels, arguments=[tag])
        world.unit("site", labels=live, arguments=[tag], idempotent=True)
        commit = world.commit(f"Release {tag}")
        world.git("push", "-q", "origin", f"HEAD:refs/tags/{tag}")
        world.reconcile("-e", "testing")
        world.nyl("attest", "-e", "testing", "--name", "qa", "--result", result)
        return commit

    def promote(*arguments: str) -> None:
        world.nyl("promote", "launch", *arguments)
        world.reconcile("-e", "live")

    stable = deploy("stable", "pass")
    promote()
    deploy("rolled-back", "pass")
    promote()
    promote("--revision", stable, "--reason", "Slow")
    deploy("failed", "fail")
    superseded = deploy("failed-later", "pass")
    deploy("fixed", "pass")
    world.nyl("attest", "-e", "testing", "--name", "qa", "--result", "fail", "--expect-revision", superseded)


def record_policies(world: World) -> None:
    """Leave an allowed, a denied and a waived OpenTofu unit in `checked`."""
    labels = {"in": "checked"}
    world.environment("checked", labels, unitSelector={"matchLabels": labels})
    world.write("disk/main.tf", REPLACED_MODULE)
    for name in ("allowed", "denied", "waived"):
        declare_unit(world, "OpenTofu", name, served_spec("disk", name, "1"), "checked")
    for enforcement, unit in (("deny", "denied"), ("approval", "waived")):
        spec = {"command": f'[ "$NYL_UNIT" != {unit} ]', "enforcement": enforcement}
        policy(world, enforcement, environmentSelector={"matchLabels": labels}, **spec)
    world.initialise("checked")
    digest = world.plan("-e", "checked", exits=3).environment("checked")["units"]["waived"]["changeDigest"]
    world.reconcile("-e", "checked", "--approve", f"waived={digest}", exits=3)


def record_saved_run(world: World, fixture: Path) -> None:
    """Cancel a run in `offline` while the remote rejects its result, and keep the file that it saves."""
    labels = declare_environment(world, "offline")
    world.unit("account", labels=labels, writes={"id": "acct-4711"}, script='touch "$HOME/offline"')
    world.initialise("offline")
    hook = world.origin / "hooks/pre-receive"
    hook.write_text('#!/bin/sh\n[ ! -e "$HOME/offline" ]\n')
    hook.chmod(0o755)
    process = world.start("reconcile", "-e", "offline")
    until(lambda: bool(world.git("for-each-ref", "refs/nyl-saved")))
    process.terminate()
    process.communicate()
    hook.unlink()
    (file,) = world.root.glob(".git/nyl/saved-runs/offline/*.json")
    shutil.move(file, fixture / "saved-run.json")


def record_destructions(world: World, states: StateServer, fixture: Path) -> None:
    """Merge a pull request with a replacement in `replacing` and a teardown in `removing`.

    Keep its comment, each environment's plan, and the report of a run that stopped before the replacement.
    """
    declare_environment(world, "replacing")
    labels = declare_environment(world, "removing")
    declare_unit(world, "OpenTofu", "disk", served_spec("disk", "disk", "1"), "replacing")
    world.unit("obsolete", labels=labels, teardown=["./scripts/obsolete.sh"]).unit("kept", labels=labels)
    world.initialise("replacing", "removing").reconcile("-e", "replacing", "-e", "removing")
    declare_unit(world, "OpenTofu", "disk", served_spec("disk", "disk", "2"), "replacing")
    world.remove("units/obsolete.yaml").commit("Replace a disk and remove a unit", push=False)
    head, base = world.git("rev-parse", "HEAD", "HEAD^").split()
    event = pull_request(head, head=head, base=base)
    comment = posted_comment(world, event, Pull(head_sha=head), environment="replacing removing", comment_key="plan")
    (fixture / "comment.md").write_text(comment)
    # Merging first would mark both changes as already pending.
    world.git("push", "-q", "origin", "HEAD:main")
    (fixture / "tfstate/disk.json").write_bytes(states.states["/reviewed/disk"])
    unseen = world.tmp / "unseen.json"
    unseen.write_text('{"environments": {}}')
    (fixture / "shown").mkdir(exist_ok=True)
    for environment in ("replacing", "removing"):
        plan = world.plan("-e", environment)
        (fixture / f"shown/{environment}-plan.json").write_text(plan.stdout)
        stopped = world.reconcile("-e", environment, "--allow-teardown", "--shown", unseen, exits=2)
        if environment == "replacing":
            (fixture / "shown/replacing-stopped.json").write_text(stopped.stdout)


def record_result_comment(world: World, fixture: Path) -> None:
    """Merge a unit that fails in `commented`, and keep the comment with the unit's output."""
    labels = declare_environment(world, "commented")
    world.unit("broken", labels=labels, script="echo The quota is exhausted >&2; exit 1").initialise("commented")
    merged = world.git("rev-parse", "HEAD")
    request = Pull(head_sha=merged, state="closed", merge_sha=merged)
    inputs = {"command": "reconcile", "environment": "commented", "comment": "always"}
    (fixture / "result-comment.md").write_text(posted_comment(world, push(merged), request, fails=True, **inputs))


def record_previews(world: World, fixture: Path) -> None:
    """Deploy `pr-7` from a pull request and keep its comment, and leave a failed unit in `pr-8`.

    Only the previews' refs keep their commits. The `ttl` is the longest possible, so that they do not expire.
    """
    base = template(world, ttl="9999d").commit("Declare a template for previews")
    world.git("switch", "-q", "--detach")
    head = service(world, "storefront", claims=None).commit("Add a storefront", branch="storefront")
    event = pull_request(head, head=head, base=base, branch="storefront")
    (fixture / "preview-comment.md").write_text(posted_comment(world, event, Pull(head_sha=head), command="preview"))
    service(world, "storefront", script="exit 1", claims=None).commit("Break the storefront", push=False)
    world.nyl("preview", "up", "pr-8", exits=3)
    world.git("push", "-q", "origin", ":storefront")
    world.git("switch", "-q", "main")


def record_failed_push(world: World) -> None:
    """Deploy the preview `trial`, and then fail a push whose `storefront` creates and tears down another resource.

    The unit `search` has a claim, and is the same in both pushes.
    """
    world.git("switch", "-q", "--detach")
    service(world, "storefront", claims=None)
    service(world, "search", claims=[f"search/{NAME}"]).commit("Add a storefront with a search", push=False)
    world.nyl("preview", "up", "trial")
    queue = '"$HOME/../$1.queue"'
    teardown = ["sh", "-ec", f"rm -f {queue}", "sh", NAME]
    world.unit("storefront", labels=PREVIEWED, script=f"touch {queue}; exit 1", arguments=[NAME], teardown=teardown)
    world.commit("Switch to a queue", push=False)
    world.nyl("preview", "up", "trial", exits=3)
    world.git("switch", "-q", "main")


def record_terragrunt(world: World, states: StateServer, fixture: Path) -> None:
    """Deploy a Terragrunt unit in `wrapped`, and save its state."""
    declare_environment(world, "wrapped")
    world.write("wrapped/main.tf", SENSITIVE_MODULE).write("live/wrapped/terragrunt.hcl", TERRAGRUNT)
    world.write("live/root.hcl", 'inputs = { value = "1" }\n')
    spec = {
        "source": {"path": "live/wrapped"},
        "terragrunt": True,
        "env": {"passthrough": ["TF_VAR_server"]},
        "outputs": {"known": {"type": "string"}},
    }
    declare_unit(world, "OpenTofu", "wrapped", spec, "wrapped")
    world.initialise("wrapped").reconcile("-e", "wrapped")
    (fixture / "tfstate/wrapped.json").write_bytes(states.states["/reviewed/wrapped"])


def record_interface(world: World, release: str) -> None:
    """Keep the schemas' fields, the reports' exit codes and keys, and the installed hook."""
    fixture = FIXTURE / release
    schemas = {kind: sorted(schema_fields(world.nyl("schema", kind).json)) for kind in SCHEMAS.split()}
    (fixture / "schemas.json").write_text(json.dumps(schemas, indent=1) + "\n")
    reports = {}
    for command in REPORTS:
        report = world.report(*command.split(), exits=None)
        reports[command] = {"exitCode": report.code, "keys": sorted(set(document_fields(report.json)))}
    (fixture / "reports.json").write_text(json.dumps(reports, indent=1) + "\n")
    world.nyl("hooks", "install")
    hook = (world.root / ".git/hooks/pre-push").read_text()
    (fixture / "pre-push").write_text(re.sub(r"^(python|package)=.*", r"\1=@\1@", hook, flags=re.MULTILINE))


def served_spec(module: str, name: str, value: Any) -> dict[str, Any]:
    """Return the spec of a unit whose state is on the server in `TF_VAR_server`."""
    return {
        "source": {"path": module},
        "env": {"passthrough": ["TF_VAR_server"]},
        "variables": {"name": name, "value": value},
    }


def declare_target(world: World, name: str, image: dict[str, Any]) -> None:
    specs = {
        "Cluster": {"destination": {"name": name}, "kubernetes": {"kubeVersion": "v1.32.0"}},
        "DeploymentTarget": {"publication": {"revision": "deploy"}, "releaseInputs": {"shop/web": {"image": image}}},
    }
    documents = [resource("k8s.gitops.nyl/v1", kind, name, spec) for kind, spec in specs.items()]
    world.write(f"kubernetes/{name}.yaml", "---\n".join(documents))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
