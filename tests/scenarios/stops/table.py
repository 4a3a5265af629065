"""A situation for every cause of a stop. Each starts with the disk `db` deployed in zone a."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from nyl.engine.model.stops import Cause
from tests.scenarios.stops.project import Project
from tests.support.tools import tofu
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.policies import policy
from tests.support.worlds.stacks import stack, tfstate

Step = Callable[[Project], object]
PLAN = "plan -e {environment}"
STATUS = "status -e {environment}"
RECONCILE = "reconcile -e {environment}"
TEARDOWN = "teardown -e dev --unit db"


@dataclass(frozen=True)
class Row:
    """A stop, and how to get out of it."""

    cause: Cause
    build: Step
    variant: str = ""
    command: str = RECONCILE
    """The command whose fix is followed."""
    agreeing: tuple[str, ...] = (PLAN, STATUS)
    """The other commands that know the facts."""
    in_workflows: bool = True
    """False if no workflow meets the stop or has a fix for it, or if another row's fix names the same workflows."""
    workflow: str = ""
    """The generated workflow that meets the stop. By default, a step with the Action runs `command`."""
    form: Mapping[str, str] = field(default_factory=dict)
    environment: str = "dev"
    unit: str = "db"
    waits_for: str = ""
    """The unit whose fix applies, if it is another one."""
    manual_step: Step = lambda project: None
    alternative: int = 0
    """Which of the fix's alternatives to take."""
    destroys: tuple[str, ...] = ("db",)
    requested: tuple[str, ...] = ()
    """The units whose teardown was requested or started before the stop."""
    is_quick: bool = False

    @property
    def name(self) -> str:
        return "-".join(filter(None, (self.cause, self.variant)))


def replacing(**spec: Any) -> Step:
    return lambda project: project.disk(zone="b", **spec).commit()


def without_bystander(project: Project) -> Project:
    """--allow-teardown applies to every leaving unit."""
    return project.bystander()


def script_needs_approval(project: Project) -> None:
    project.unit("job", approval="manual").commit()


def script_has_older_version(project: Project) -> None:
    project.unit("job", arguments=["1"], forwardOnly=None).deploy().git("tag", "v1")
    project.git("push", "-q", "--tags")
    project.unit("job", arguments=["2"], forwardOnly=None).deploy()


def teardown_needs_approval(project: Project) -> None:
    project.disk(approval="manual").deploy("--approve=db")


def producer_changes_approved_inputs(project: Project) -> None:
    """`zones` is current when `db` is approved, and changes its output when it is reapplied."""
    zone = f"$(cat '{project.disks}/zone')"
    project.move("a", "zone")
    project.unit("zones", writes={"zone": zone})
    project.disk(zone=from_unit("zones", "zone")).deploy()
    project.move("b", "zone")
    project.disk(values={"zone": from_unit("zones", "zone"), "size": 2}, approval="manual").commit()


def drifted(project: Project, **spec: Any) -> None:
    project.disk(**spec).deploy()
    project.move("c")
    project.nyl("verify", "-e", "dev", "--unit=db", exits=None)


def repaired(project: Project) -> None:
    project.nyl("hold", "-e", "dev", "--unit=db", "--reason=repair")
    project.nyl("exec", "-e", "dev", "--unit=db", "--", "sh", "-c", f"printf c > '{project.disks}/db'")
    project.nyl("resume", "-e", "dev", "--unit=db")


def changed_after_the_plan(project: Project) -> None:
    """`cache` would be replaced by any run without the plan."""
    project.disk("cache").deploy().disk(values={"zone": "a", "size": 2}).commit()
    (project.tmp / "plan.json").write_text(project.plan().stdout)
    project.move("c")
    project.disk("cache", "b").commit()


def nothing_shown(project: Project) -> None:
    (project.tmp / "plan.json").write_text('{"environments": {}}')
    project.commit()


def unseen_replacements(project: Project) -> None:
    nothing_shown(project.disk("cache").deploy().disk(zone="b").disk("cache", "b"))


def cache_replaced(kind: str) -> Step:
    return lambda project: project.disk("cache", kind=kind).deploy().disk("cache", "b", kind=kind).commit()


def resource_removed(project: Project) -> None:
    """This disk is a Terraform resource that logs its deletion."""
    tofu()
    header = 'terraform {\n  backend "local" {}\n}\n'
    log = f"echo terraform_data.disk >> '{project.disks}/destroyed'"
    provisioner = f'provisioner "local-exec" {{\n    when = destroy\n    command = "{log}"\n  }}'
    module = (
        header
        + f'variable "disks" {{}}\nresource "terraform_data" "disk" {{\n  count = var.disks\n  {provisioner}\n}}\n'
    )
    project.write("stacks/a/main.tf", module)
    stack(project, "stack", variables={"disks": 1}).deploy()
    stack(project, "stack", variables={"disks": 0}).commit()


def resource_removed_in_outdated_clone(project: Project) -> None:
    resource_removed(project)
    apply_elsewhere(project)


def resource_added_in_outdated_clone(project: Project) -> None:
    resource_removed(project)
    stack(project, "stack", variables={"disks": 2}).commit()
    apply_elsewhere(project)


def apply_elsewhere(project: Project) -> None:
    """Give Terraform's state a later serial, as after an apply that this clone has not fetched."""
    file = tfstate(project, "a")
    state = json.loads(file.read_text())
    file.write_text(json.dumps(state | {"serial": state["serial"] + 1}))


def checked_by(enforcement: str) -> Step:
    def build(project: Project) -> None:
        policy(project, command='! grep -q "zone b" "$NYL_PLAN"', enforcement=enforcement)
        project.disk(zone="b").commit()

    return build


def behind_the_tip(project: Project) -> None:
    older = project.disk(zone="b", approval="manual").commit()
    project.disk(zone="c", approval="manual").commit()
    project.git("reset", "--hard", older)
    project.git("branch", "--set-upstream-to=origin/main")


def faulty(fault: str) -> Step:
    return lambda project: (
        project.fault(fault)
        .disk(zone="b", unsafe=True, approval="manual")
        .deploy("--approve=db", exits=3 if fault == "failed" else 4)
    )


def teardown_failed(project: Project) -> None:
    project.disk(unsafe=True).deploy().fault("failed")


def repair(project: Project) -> None:
    project.fault("")


def held(project: Project) -> None:
    project.nyl("hold", "-e", "dev", "--unit=db", "--reason=incident")
    project.disk(zone="b", approval="manual").commit()


def producer_needs_approval(project: Project) -> None:
    project.disk(zone="b", approval="manual").disk("app", from_unit("db", "zone")).commit()


def unattested(project: Project) -> None:
    project.disk(attestations=[{"name": "review", "from": "external"}])
    project.disk("app", dependsOn=[{"unit": "db", "attestations": ["review"]}]).commit()


def with_production(project: Project, path: dict[str, Any], **environment: Any) -> Project:
    """Add an environment that the path `release` leads to. Its disk is `app`."""
    ends = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    project.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", ends | path))
    project.environment(unitSelector={"matchLabels": {"in": "dev"}}).disk(labels={"in": "dev"})
    project.bystander({"in": "dev"})
    return project.environment("prod", unitSelector={"matchLabels": {"in": "prod"}}, **environment)


def unpromoted(project: Project) -> None:
    with_production(project, {"values": {"zone": {"select": {"unit": "db", "output": "zone"}}}})
    project.disk("app", {"fromPromotion": {"value": "zone"}}, {"in": "prod"}).initialise("prod").reconcile()


def promotion_failed(project: Project) -> None:
    """A newer commit qualifies too, and the fix must not promote it."""
    with_production(project, {}, source={"fromPromotion": {"path": "release"}})
    project.disk("app", "a", {"in": "prod"}).fault("failed", "app").initialise("prod").reconcile()
    project.nyl("promote", "release")
    project.disk("app", "b", {"in": "prod"}).deploy(exits=0)


def kind_changed(project: Project) -> None:
    without_bystander(project).unit("db").commit()


def stopped_early(project: Project) -> None:
    project.unit("app", script=f"test -e '{project.tmp}/fixed'", idempotent=True).disk("web").commit()


def fingerprint_fails(project: Project) -> None:
    project.unit("job", fingerprint=["cat", str(project.tmp / "fixed")]).commit()


def fix_the_error(project: Project) -> None:
    (project.tmp / "fixed").touch()


def script_was_renamed(project: Project) -> None:
    def declare(name: str) -> None:
        spec = {"command": ["true"], "teardown": ["rm", str(project.disks / "db")]}
        project.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "Command", name, spec))

    declare("job")
    project.deploy().drop("job")
    declare("task")
    project.deploy()


def script_never_succeeded(project: Project) -> None:
    project.unit("job", script="false", teardown=["true"]).deploy(exits=3).drop("job").commit()


def declared_script_never_succeeded(project: Project) -> None:
    without_bystander(project).unit("job", script="false", teardown=["true"]).deploy(exits=3)


def teardown_cancelled(project: Project) -> None:
    project.fault("cancelled").nyl(*TEARDOWN.split(), exits=4)
    project.fault("")


def used_by_a_tombstone(project: Project) -> None:
    without_bystander(project).disk("app", from_unit("db", "zone"), deletionPolicy="Retain").deploy(exits=0)
    project.drop("app").deploy(exits=0)


def leaving_with_consumer(project: Project, **consumer: Any) -> Project:
    without_bystander(project).disk("app", from_unit("db", "zone"), **consumer).deploy("--approve-all", exits=0)
    project.drop("db", "app").commit()
    return project


def consumer_waits(project: Project) -> None:
    leaving_with_consumer(project).fault("waiting", "app").reconcile("--allow-teardown", exits=2)


def incomplete(project: Project) -> None:
    project.disk("archive", kind="SnapshottedDisk").deploy()


def used_after_leaving(project: Project) -> None:
    used_by_a_tombstone(project)
    project.drop("db").commit()


def script_left(project: Project) -> None:
    project.unit("job", teardown=["true"]).deploy().drop("job").commit()


ALLOWING = f"{RECONCILE} --allow-teardown"
PLAN_TEARDOWN = "plan -e dev --teardown --unit db"
OTHER_DIGEST = "db=sha256:" + "0" * 64

ROWS = (
    Row(Cause.APPROVAL, replacing(approval="manual"), workflow="nyl-reconcile", is_quick=True),
    Row(Cause.APPROVAL, script_needs_approval, "script", unit="job", destroys=()),
    Row(Cause.APPROVAL, teardown_needs_approval, "teardown", TEARDOWN, (PLAN_TEARDOWN, STATUS, RECONCILE), False),
    Row(
        Cause.DESTRUCTIVE,
        replacing(approval={"mode": "manual", "when": "destructive"}),
        agreeing=(PLAN,),
        is_quick=True,
    ),
    Row(
        Cause.DIGEST_REQUIRED,
        replacing(approval={"mode": "manual", "bind": "plan", "requireDigest": True}),
        command=f"{RECONCILE} --approve db",
        agreeing=(),
    ),
    Row(
        Cause.INPUTS_DIFFER,
        producer_changes_approved_inputs,
        command=f"{RECONCILE} --unit zones --unit db --reapply --reason test --approve zones --approve db",
        agreeing=(),
    ),
    Row(Cause.PLAN_DIFFERS, replacing(approval="manual"), "", f"{RECONCILE} --approve {OTHER_DIGEST}", ()),
    Row(Cause.LOCAL_RUN, replacing(unsafe=True), "", f"{RECONCILE} --local", (f"{PLAN} --local",), in_workflows=False),
    Row(Cause.LOCAL_RUN, replacing(), "safe", f"{RECONCILE} --local", (f"{PLAN} --local",), in_workflows=False),
    Row(Cause.UNSAFE_RERUN, lambda project: drifted(project, unsafe=True), workflow="nyl-reconcile"),
    Row(
        Cause.OLDER_SCRIPT,
        script_has_older_version,
        command=f"{RECONCILE} --source v1",
        agreeing=(f"{PLAN} --source v1",),
        in_workflows=False,
        unit="job",
        destroys=(),
    ),
    Row(Cause.REPAIRED, repaired),
    Row(Cause.OUTSIDE_PLAN, changed_after_the_plan, "", f"{RECONCILE} --plan ../plan.json", ()),
    Row(
        Cause.UNSEEN,
        unseen_replacements,
        command=f"{RECONCILE} --shown ../plan.json",
        agreeing=(),
        workflow="nyl-reconcile",
        is_quick=True,
    ),
    Row(
        Cause.UNSEEN,
        lambda project: nothing_shown(project.drop("db")),
        "teardown",
        command=f"{ALLOWING} --shown ../plan.json",
        agreeing=(),
        workflow="nyl-approve",
        form={"environment": "dev", "teardown": "true"},
    ),
    Row(
        Cause.NO_DESTROY,
        resource_removed,
        command=f"{RECONCILE} --no-destroy",
        agreeing=(),
        unit="stack",
        destroys=("terraform_data.disk",),
    ),
    Row(Cause.NO_DESTROY, replacing(), "driver", f"{RECONCILE} --no-destroy", (), is_quick=True),
    Row(
        Cause.NO_DESTROY,
        cache_replaced("UncheckedDisk"),
        "driver-without-digests",
        command=f"{RECONCILE} --no-destroy",
        agreeing=(),
        unit="cache",
        destroys=("cache",),
    ),
    Row(
        Cause.NO_DESTROY,
        cache_replaced("UnlistedDisk"),
        "driver-without-resources",
        command=f"{RECONCILE} --no-destroy",
        agreeing=(),
        in_workflows=False,
        unit="cache",
        destroys=("cache",),
    ),
    Row(Cause.UNCONFIRMED, replacing(), agreeing=(), in_workflows=False, is_quick=True),
    Row(
        Cause.OUTDATED_CLONE,
        resource_removed_in_outdated_clone,
        command=f"{RECONCILE} --local",
        agreeing=(f"{PLAN} --local",),
        in_workflows=False,
        unit="stack",
        destroys=("terraform_data.disk",),
    ),
    Row(
        Cause.OUTDATED_CLONE,
        resource_added_in_outdated_clone,
        "no-deletion",
        command=f"{RECONCILE} --local",
        agreeing=(f"{PLAN} --local",),
        in_workflows=False,
        unit="stack",
        destroys=(),
    ),
    Row(Cause.POLICY_WAIVER, checked_by("approval"), command=f"{RECONCILE} --yes", agreeing=(PLAN,)),
    Row(Cause.NEWER_COMMIT, behind_the_tip, "", f"{RECONCILE} --approve db", (PLAN,), in_workflows=False),
    Row(
        Cause.POLICY_DENIED,
        checked_by("deny"),
        agreeing=(PLAN,),
        manual_step=lambda project: project.disk(values={"zone": "a", "size": 2}).commit(),
        destroys=(),
    ),
    Row(Cause.FAILED, faulty("failed"), in_workflows=False, manual_step=repair, is_quick=True),
    Row(
        Cause.FAILED,
        teardown_failed,
        "teardown",
        command=TEARDOWN,
        agreeing=(PLAN, STATUS, RECONCILE),
        in_workflows=False,
        manual_step=repair,
        requested=("db",),
    ),
    Row(
        Cause.FAILED,
        promotion_failed,
        "promoted",
        agreeing=(),
        environment="prod",
        unit="app",
        manual_step=lambda project: project.fault("", "app"),
        destroys=(),
    ),
    Row(Cause.UNCERTAIN, faulty("uncertain"), manual_step=repair),
    Row(Cause.HELD, held, is_quick=True),
    Row(Cause.DRIFTED, lambda project: drifted(project.environment(driftRepair="manual"), approval="manual")),
    Row(Cause.PRODUCER, producer_needs_approval, unit="app", waits_for="db"),
    Row(Cause.ATTESTATION, unattested, unit="app", destroys=()),
    Row(Cause.PROMOTION, unpromoted, environment="prod", unit="app", destroys=()),
    Row(
        Cause.FORMER_INCARNATION,
        kind_changed,
        "",
        f"{RECONCILE} --unit db",
        (f"{PLAN} --unit db",),
        destroys=(),
    ),
    Row(
        Cause.RUN_STOPPED,
        stopped_early,
        command=f"{RECONCILE} --fail-fast --concurrency 1",
        agreeing=(),
        unit="web",
        waits_for="app",
        manual_step=fix_the_error,
        destroys=(),
    ),
    Row(
        Cause.ERROR,
        fingerprint_fails,
        agreeing=(PLAN,),
        unit="job",
        manual_step=fix_the_error,
        destroys=(),
    ),
    Row(
        Cause.TEARDOWN_NOT_ALLOWED,
        lambda project: without_bystander(project).drop("db").commit(),
        workflow="nyl-reconcile",
        is_quick=True,
    ),
    Row(Cause.TEARDOWN_NOT_ALLOWED, script_left, "script", agreeing=(), in_workflows=False, unit="job", destroys=()),
    Row(Cause.SHARED_RESOURCES, script_was_renamed, unit="job", destroys=()),
    Row(Cause.NEVER_SUCCEEDED, script_never_succeeded, unit="job", destroys=()),
    Row(
        Cause.NEVER_SUCCEEDED,
        declared_script_never_succeeded,
        "all",
        command="teardown -e dev --all --concurrency 1",  # `db` and `old` could otherwise finish in either order
        agreeing=("plan -e dev --teardown --all", PLAN, STATUS),
        in_workflows=False,
        unit="job",
        destroys=("db", "old"),
        requested=("db", "old"),
    ),
    Row(Cause.INTERRUPTED, teardown_cancelled, "abandoned", destroys=()),
    Row(Cause.INTERRUPTED, teardown_cancelled, "finished", alternative=1, requested=("db",)),
    Row(Cause.IN_USE, used_by_a_tombstone, "", TEARDOWN, (PLAN_TEARDOWN,), in_workflows=False, requested=("db",)),
    Row(Cause.IN_USE, used_after_leaving, "overridden", ALLOWING, (), alternative=1, in_workflows=False),
    Row(
        Cause.LEAVING_CONSUMER,
        lambda project: leaving_with_consumer(project, approval="manual"),
        command=ALLOWING,
        agreeing=(),
        waits_for="app",
        destroys=("app", "db"),
    ),
    Row(Cause.TEARDOWN_WAIT, consumer_waits, alternative=1, destroys=("app", "db"), requested=("app",)),
    Row(
        Cause.INCOMPLETE_TEARDOWN,
        incomplete,
        command="teardown -e dev --unit archive",
        agreeing=("plan -e dev --teardown --unit archive",),
        unit="archive",
        alternative=1,
        in_workflows=False,
        destroys=("archive",),
        requested=("archive",),
    ),
)
