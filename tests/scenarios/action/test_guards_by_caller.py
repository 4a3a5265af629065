"""Each default guard stops every caller, keeps what it protects, and prints a step that continues.

`TABLE` has a row for each guard and a column for each caller. A cell names what a person does after the stop.
The project's `nyl.toml` is empty.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

import pytest
import yaml

from tests.scenarios.action.own_workflows import CHECKOUT, OwnWorkflow, step
from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ACTION
from tests.support.actions.summaries import STEP, summary
from tests.support.process.terminals import in_shell
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import stacks
from tests.support.worlds.copies import copied
from tests.support.worlds.world import World

YES, NO = "y\n", "n\n"
LIVE = '"${HOME%/*}/live-$NYL_ENVIRONMENT"'
"""The file that `web` deploys. Its path is derived from HOME, so it is also correct in a copy of the world."""


# Guards


def live(world, environment="dev"):
    file = world.tmp / f"live-{environment}"
    return file.read_text().strip() if file.exists() else None


def resources(world):
    return len(stacks.resource_ids(world, "a"))


def release(world, version, **spec):
    return world.unit("web", script=f"echo {version} > {LIVE}", idempotent=True, **spec)


def smoke_test(world, result):
    script = f"""echo '{{"works": "{result}"}}' > "$NYL_ATTESTATIONS" """
    return world.unit("smoke", script=script, attestations=[{"name": "works"}], idempotent=True)


def edit_readme(world):
    world.write("README.md", "An edit\n").commit()
    return world


def rolled_back(world):
    release(world.environment(), "v1").initialise().reconcile()
    release(world, "broken").commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--yes")
    return edit_readme(world)


def unmerged_hotfix(world):
    release(world.environment(protectedRefs=["main", "hotfix"]), "v1").initialise().reconcile()
    world.git("switch", "-c", "hotfix")
    release(world, "fixed").commit(branch="hotfix")
    world.git("switch", "main")
    world.reconcile("--source", "hotfix")
    return edit_readme(world)


def interrupted_teardown(world):
    script = f'if rm "${{HOME%/*}}/ctrl-c"; then kill -INT $PPID; exec sleep 60; fi; rm {LIVE}'
    release(world.environment(), "v1", teardown={"command": script, "idempotent": True}).initialise().reconcile()
    world.write("../ctrl-c", "").nyl("teardown", "-e", "dev", "--unit", "web", exits=4)
    return edit_readme(world)


def failing_test(world):
    return smoke_test(release(world.environment().environment("prod"), "v1"), "fail").initialise("dev", "prod")


def pushed_deletion(directory):
    """Build a new world each time, because the unit names its Terraform state by an absolute path."""
    tools.tofu()
    world = World(directory).environment()
    stacks.stack(stacks.module(world, "a", count=2), "db").initialise().reconcile()
    stacks.module(world, "a", count=1).commit()
    return world


def failed_script(world):
    """The script fails because someone else's file exists, and its teardown would delete that file."""
    world.environment().write("../live-dev", "theirs")
    world.unit("web", script=f"test ! -e {LIVE} || exit 1", teardown=f"rm {LIVE}").initialise().reconcile(exits=3)
    return world


def outdated_clone(world):
    release(world.environment(), "v1").initialise().reconcile()
    release(world, "theirs").commit()
    world.reconcile(cwd=world.clone("colleague"))
    world.git("reset", "--hard", "HEAD^")
    release(world, "mine").commit(push=False)
    return world


def copy_of(build):
    return partial(copied, build=build)


@dataclass(frozen=True)
class Guard:
    """`protected` returns `kept` after the stop, and `result` once the person has continued."""

    arrange: Callable[[Path], World]
    says: str
    kept: object
    result: object
    protected: Callable[[World], object] = live
    line: str = "reconcile -e dev"
    exits: int = 2
    question: str = ""
    """What a terminal asks instead of printing `says`."""
    fix: Callable[[World], object] = lambda world: None
    """What the person changes before continuing."""


PAUSE = Guard(
    copy_of(rolled_back),
    says="Its deployments are paused to keep that rollback",
    question="Deploy despite the rollback?",
    kept="v1",
    fix=lambda world: release(world, "fixed").commit(),
    result="fixed",
)
HOTFIX = Guard(copy_of(unmerged_hotfix), says="To keep the hotfix, this run made no changes", kept="fixed", result="v1")
INTERRUPTION = Guard(copy_of(interrupted_teardown), says="no reconcile continues it", kept="v1", result=None)
FAILED_TEST = Guard(
    copy_of(failing_test),
    line="reconcile -e dev && reconcile -e prod",
    exits=3,
    says="attestation works of unit smoke failed",
    protected=partial(live, environment="prod"),
    kept=None,
    fix=lambda world: smoke_test(world, "pass").commit(),
    result="v1",
)
LOSS = Guard(
    pushed_deletion,
    says="it would delete terraform_data.a[1]",
    question="db: delete terraform_data.a[1] Apply these changes?",
    protected=resources,
    kept=2,
    result=1,
)
FAILED_SCRIPT = Guard(
    copy_of(failed_script),
    line="teardown -e dev --all",
    says="may name resources that are not its own",
    kept="theirs",
    result="theirs",
)
OUTDATED_CLONE = Guard(
    copy_of(outdated_clone),
    line="reconcile -e dev --local",
    says="it could undo a deployment that this clone has not seen",
    kept="theirs",
    result="mine",
)


# Callers. Each runs a line such as `reconcile -e dev`, checks the exit code, and returns the output.


def terminal(github, line, exits=0, answer=None):
    """The person confirms every teardown."""
    answers = [answer] if answer else [YES] * line.startswith("teardown")
    return in_shell(github.world, f"$NYL {line.replace('&&', '&& $NYL')}", *answers, exits=exits).words


def other_ci(github, line, exits=0):
    """A job has a new clone, except that `--local` needs the workspace of an earlier job."""
    world = github.world
    workspace = world.project if "--local" in line else world.clone(mkdtemp(prefix="job-", dir=world.tmp))
    for command in line.split("&&"):
        call = world.nyl(*command.split(), cwd=workspace, environ={"CI": "true"}, exits=None)
        if call.code:
            break
    assert call.code == exits, call.stderr
    return call.stderr


def handwritten(github, line, exits=0, **inputs):
    """The workflow has one step for each command."""
    steps = [CHECKOUT]
    for command, _, environment, *options in map(str.split, line.split("&&")):
        arguments = {"args": "\n".join(options)} if options else {}
        steps.append(step(command, environment=environment, **arguments, **inputs) | {"id": f"{command}-{environment}"})
    workflow = {"on": {"push": {}}, "jobs": {"deploy": {"permissions": {"contents": "write"}, "steps": steps}}}
    github.world.write(".github/workflows/deploy.yml", yaml.safe_dump(workflow))
    return push(github, exits)


def generated(github, line, exits=0):
    """A push reconciles every environment, in stages."""
    assert line.startswith("reconcile")
    if not (github.world.root / ".github").exists():
        github.world.nyl("init", "--github")
    return push(github, exits)


def push(github, exits):
    github.world.commit(push=False)
    first = len(github.jobs)
    passed, jobs = github.merge(), github.jobs[first:]
    log = "\n".join(job.text for job in jobs)
    assert (passed, max(each.code for job in jobs for each in job.steps)) == (exits == 0, exits), log
    return log


# Ways to continue


@dataclass(frozen=True)
class Stop:
    github: Hosting
    caller: Callable[..., str]
    line: str
    output: str

    def run_printed(self, start):
        """Run the printed command with this start, and return it. After a workflow's stop, use a terminal."""
        [line] = set(re.findall(rf"`nyl ({start}[^`]*)`", self.output))
        (other_ci if self.caller is other_ci else terminal)(self.github, line)
        return line


def yes(stop):
    terminal(stop.github, stop.line, answer=YES)


def repeat(stop):
    stop.caller(stop.github, stop.line)


def add_flag(stop):
    assert set(stop.run_printed("reconcile").split()) > set(stop.line.split())


def add_input(stop):
    [approval] = set(re.findall(r"with the action's `approve: ([^`]+)`", stop.output))
    handwritten(stop.github, stop.line, approve=approval)


def tear_down(stop):
    stop.run_printed("teardown")


def forget(stop):
    stop.run_printed("state forget")
    stop.run_printed(stop.line)


def start_printed_workflow(stop, containing):
    printed = STEP.finditer(summary(stop.github).replace("<text>", "checked"))
    [(workflow, _, form)] = {each.groups() for each in printed if containing in each[0]}
    assert stop.github.dispatch(workflow, **dict(re.findall(r"`(\w+): ([^`]+)`", form))), stop.github.log


def nyl_approve(stop):
    start_printed_workflow(stop, "nyl-approve")


def nyl_operate(stop):
    start_printed_workflow(stop, "`operation: teardown`")


CALLERS = (terminal, other_ci, handwritten, generated)
# None marks a caller that does not meet the guard. The generated workflows tear down only named units. A job on
# GitHub has a new clone, so none is outdated.
TABLE = {
    "pause": (PAUSE, yes, add_flag, add_flag, nyl_approve),
    "unmerged hotfix": (HOTFIX, add_flag, add_flag, add_flag, nyl_approve),
    "interrupted teardown": (INTERRUPTION, tear_down, tear_down, tear_down, nyl_operate),
    "failed test": (FAILED_TEST, repeat, repeat, repeat, repeat),
    "unseen loss": (LOSS, yes, add_flag, add_input, nyl_approve),
    "script that never succeeded": (FAILED_SCRIPT, forget, forget, forget, None),
    "outdated clone": (OUTDATED_CLONE, add_flag, add_flag, None, None),
}


def cells():
    """Leave one cell of each row unmarked: another CI, which is the fastest caller, or else the terminal."""
    for name, (guard, *remedies) in TABLE.items():
        row = {caller: remedy for caller, remedy in zip(CALLERS, remedies, strict=True) if remedy}
        unmarked = other_ci if other_ci in row else terminal
        for caller, remedy in row.items():
            marks = () if caller is unmarked else pytest.mark.long
            yield pytest.param(guard, caller, remedy, id=f"{name}-{caller.__name__}", marks=marks)


@pytest.mark.parametrize(("guard", "caller", "remedy"), list(cells()))
def test_a_guard_stops_the_caller_until_a_person_continues(tmp_path, guard, caller, remedy):
    world = guard.arrange(tmp_path)
    with serve_git_host(world) as host:
        github = (OwnWorkflow if caller is handwritten else Hosting)(host, actions={"OWNER/nyl": ACTION})
        is_asked = caller is terminal and guard.question

        output = caller(github, guard.line, guard.exits, **({"answer": NO} if is_asked else {}))

        assert (guard.question if is_asked else guard.says) in output
        assert guard.protected(world) == guard.kept

        guard.fix(world)
        remedy(Stop(github, caller, guard.line, output))

    assert guard.protected(world) == guard.result
