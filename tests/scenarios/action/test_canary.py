"""Secrets of a project that goes through every operation of a job: afterwards none of them is anywhere."""

import json
from collections.abc import Iterator

import pytest

from nyl.core.canonical import digest_bytes, keyed_digest
from nyl.project.scaffold.existing_workflows import secret_variables
from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import push
from tests.support.actions.steps import StepsRun
from tests.support.secrets import ENV, LEAKING, MEMBER, SECRETS, SENSITIVE, canaries, leaking, written
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.worlds.declarations import command, from_unit, resource
from tests.support.worlds.world import World

ENDS = {
    "good": f"""printf '{{"password": "%s%s"}}' {SENSITIVE[:8]} {SENSITIVE[8:]} > "$NYL_OUTPUTS" """,
    "leaky": """printf '{"told": "%s"}' "$WORD" > "$NYL_OUTPUTS" """,
    "failing": 'set -x; : "$PGPASSWORD" "$HOOK"; printf %s "$PEM$ACCOUNT" >&2; exit 3',
    "uncertain": "kill -9 $$",
}
OUTPUTS = {"good": {"password": {"type": "string", "sensitive": True}}, "leaky": {"told": {"type": "string"}}}


@pytest.fixture
def is_forked() -> bool:
    """A fork skips the interpreter's start-up and shutdown, which could also print a secret."""
    return False


@pytest.fixture
def server() -> Iterator[GitHubServer]:
    with serve_github() as served:
        yield served


def test_no_secret_is_anywhere_after_the_operations_of_a_project(
    world: World, runner: Runners, server: GitHubServer
) -> None:
    job = runner(push(secretive(world)), api=server.address, machine=SECRETS)
    seen: list[str] = []

    def run(command: str, **inputs: str) -> StepsRun:
        job.event = push(world.git("rev-parse", "HEAD"))
        server.pulls = [Pull(head_sha=job.event.sha, merge_sha=job.event.sha)]
        done = job.run_action(token=TOKEN, command=command, environment="dev", comment="always", **inputs)
        seen.extend((done.text, done.step("run").summary, json.dumps(dict(done.outputs))))
        return done

    digests = json.loads(run("plan").outputs["digests"])
    approve = "\n".join(f"{unit}={digest}" for unit, digest in digests.items())
    assert len(digests) == len(ENDS), seen[0]
    assert run("reconcile", approve=approve, args=f"--unit-log-dir={world.tmp / 'logs'}").outputs["exit-code"] == "4"
    run("verify")
    world.remove("units/good.yaml").commit("Remove")
    run("reconcile", approve="good", allow_teardown="true")

    assert "| good  " not in run("status").text
    assert len(server.comments) == 4
    everything = [*(each.encode() for each in (*seen, *server.bodies)), *written(world.tmp)]
    assert sum(b"***" in each for each in everything) > len(seen) / 2
    assert not [canary for canary in canaries() if any(canary in each for each in everything)]


def test_no_secret_is_in_a_preview_or_a_plan_error(world: World, runner: Runners, server: GitHubServer) -> None:
    leaking(world).unit("producer")
    world.unit("previewed", env=ENV, plan=LEAKING, dependsOn=["producer"])
    world.unit("broken", env=ENV, plan=["sh", "-c", "python3 tell.py >&2; exit 1"])
    sha = world.initialise().git("rev-parse", "HEAD")
    server.pulls = [Pull(head_sha=sha)]
    job = runner(push(sha), api=server.address, machine=SECRETS)
    run = job.run_action(token=TOKEN, environment="dev", comment="always")
    [comment] = server.comments
    assert "provisional preview, planned change" in comment.body
    assert "(1 not planned)" in comment.body
    outputs = [run.text.encode(), comment.body.encode(), *written(world.tmp)]
    assert not [canary for canary in canaries() if any(canary in output for output in outputs)]


def test_a_github_secret_changes_no_result_or_digest(world: World) -> None:
    shared = {"SUBSCRIPTION": "0b1f6471-1bf0-4dda", "PGPASSWORD": "postgres", "PORT": "543", "APP": "billing"}
    script = """printf '{"id": "/%s/postgres.internal"}' "$SUBSCRIPTION" > "$NYL_OUTPUTS" """
    plan = ["sh", "-c", "echo $SUBSCRIPTION $PGPASSWORD $PORT $APP"]
    env = {"passthrough": list(shared)}
    world.environment().unit("billing-db", script=script, plan=plan, env=env, outputs={"id": {"type": "string"}})
    world.write("nyl.toml", '[github]\nsecrets = ["SUBSCRIPTION", "PORT", "APP"]\n').initialise()
    world.environ |= shared

    planned = world.plan().json["environments"]["dev"]["units"]["billing-db"]
    assert planned["changes"].strip() == "*** *** 543 billing"
    printed = digest_bytes(f"{' '.join(shared.values())}\n".encode())
    assert planned["changeDigest"] == keyed_digest(printed, planned["executionKey"])

    done = world.reconcile(f"--report=markdown:{world.tmp}/result.md")
    assert done.json["environments"]["dev"]["units"]["billing-db"]["outputs"] == {
        "id": "/0b1f6471-1bf0-4dda/postgres.internal"
    }
    result = (world.tmp / "result.md").read_text()
    assert "contains the value of SUBSCRIPTION" in result
    assert "cannot mask variable PORT" in result
    world.plan(f"--report=json:{world.tmp}/plan.json")
    assert "0b1f6471" not in result + (world.tmp / "plan.json").read_text()


def test_every_report_shows_a_github_secrets_settings_and_hides_its_tokens_end(world: World) -> None:
    world.environ["LOGIN"] = f"replicas: 1\ntoken: {'a' * 100}{'z' * 32}\n"
    world.environment().unit("web", plan=f"echo replicas: 10 ...{'z' * 32}")
    world.write("nyl.toml", '[github]\nsecrets = ["LOGIN"]\n').initialise()
    files = [world.tmp / "markdown", world.tmp / "json"]
    printed = world.nyl("plan", "-e", "dev", *(f"--report={file.name}:{file}" for file in files))
    for text in (printed.stdout, *(file.read_text() for file in files)):
        assert "replicas: 10 ...***" in text


def test_a_secret_in_an_output_reaches_its_consumers_but_no_report_of_any_job(world: World) -> None:
    account, gate = "210987654321", {"ACCOUNT": "210987654321"}
    script = """printf '{"arn": "arn:%s:db", "id": %s}' "$ACCOUNT" "$ACCOUNT" > "$NYL_OUTPUTS" """
    producer = {"outputs": {"arn": {"type": "string"}, "id": {"type": "integer"}}, "env": {"passthrough": [*gate]}}
    plan = ["sh", "-c", 'echo "account $(echo $ARN | cut -d: -f2)"']
    consumer = {"env": {"values": {"ARN": from_unit("db", "arn")}}, "plan": plan, "fingerprint": ["printenv", "ARN"]}
    world.environment().unit("db", script=script, **producer).write("nyl.toml", '[github]\nsecrets = ["ACCOUNT"]\n')
    world.initialise().reconcile(f"--report=json:{world.tmp}/first.json", environ=gate)
    world.unit("db", script=f"{script}; true", **producer)
    world.unit("app", script=f"echo $ARN > {world.tmp}/received", **consumer).commit()

    files = {name: world.tmp / f"{name}.json" for name in ("first", "plan", "status", "result")}
    world.plan("--preview", f"--report=json:{files['plan']}", environ={"ACCOUNT": "read-only"})
    world.nyl("status", "-e", "dev", f"--report=json:{files['status']}", exits=None)
    world.reconcile(f"--plan={files['plan']}", f"--report=json:{files['result']}", environ=gate)

    assert (world.tmp / "received").read_text() == f"arn:{account}:db\n"
    assert "account ***" in files["plan"].read_text()
    assert '"arn": "arn:***:db"' in files["status"].read_text()
    assert [name for name, file in files.items() if account in file.read_text()] == []


def test_a_github_secret_is_masked_in_nyls_own_progress_and_results(world: World) -> None:
    world.environment().unit("app", files=["data/**"]).write("nyl.toml", '[github]\nsecrets = ["ACCOUNT"]\n')
    world.write("data/readme", "").initialise().reconcile()
    world.write("data/210987654321.txt", "").commit()
    for name in ("plan", "reconcile"):
        done = world.nyl(name, "-e", "dev", environ={"ACCOUNT": "210987654321"})
        assert "data/***.txt" in done.stdout + done.stderr
        assert "210987654321" not in done.stdout + done.stderr


def test_a_copied_secret_stays_masked_in_another_environment_after_its_rotation(world: World) -> None:
    old, new = "210987654321", "345678901234"
    for name in ("staging", "production"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    build = {"labels": {"in": "staging"}, "env": {"passthrough": ["ACCOUNT"]}}
    world.unit("build", writes={"image": "$ACCOUNT.ecr/app:1"}, **build)
    sources = {"app": from_unit("build", "image", "staging"), "job": {"fromPromotion": {"path": "p", "value": "image"}}}
    for name, image in sources.items():
        steps = {"verify": ["sh", "-c", 'echo "expected $0"; exit 2', image], "teardown": ["echo", image]}
        world.write(f"units/{name}.yaml", command(name, ["echo", image], {"in": "production"}, **steps))
    values = {"image": {"select": {"unit": "build", "output": "image"}}}
    path = {"from": {"environment": "staging"}, "to": {"environment": "production"}, "values": values}
    world.write("p.yaml", resource("gitops.nyl/v1", "PromotionPath", "p", path))
    world.write("nyl.toml", '[github]\nsecrets = ["ACCOUNT"]\n').initialise("staging", "production")
    world.reconcile("-e", "staging", environ={"ACCOUNT": old})
    calls = [world.nyl("promote", "p"), world.nyl("reconcile", "-e", "production")]

    world.unit("build", writes={"image": "$ACCOUNT.ecr/app:2"}, **build).commit()
    world.reconcile("-e", "staging", environ={"ACCOUNT": new})
    calls.append(world.nyl("promote", "p"))
    calls += [world.nyl(name, "-e", "production", exits=None) for name in ("verify", "plan", "reconcile")]

    for text in (call.stdout + call.stderr for call in calls):
        assert "***.ecr/app:" in text
        assert old not in text
        assert new not in text
    assert world.nyl("get", "output", "-e", "staging", "build/image").stdout == f"{new}.ecr/app:2\n"
    refs = world.git("for-each-ref", cwd=world.origin)
    world.reconcile("-e", "production", environ={"ACCOUNT": "another-secret"})
    assert world.git("for-each-ref", cwd=world.origin) == refs


def test_a_pull_request_cannot_unmask_a_secret_of_the_running_workflow(world: World) -> None:
    fingerprint = ["sh", "-c", 'echo "denied: $LOGIN" >&2; exit 1']
    leaking(world).unit("app", env={"passthrough": ["LOGIN"]}, fingerprint=fingerprint).initialise()
    running = {"GITHUB_WORKFLOW_SHA": world.git("rev-parse", "HEAD")}
    world.remove(".github/workflows/ci.yml").commit()
    failed = json.dumps(world.plan(environ=SECRETS | running, exits=1).json)
    assert "***" in failed
    assert MEMBER not in failed


@pytest.mark.parametrize(
    ("value", "is_secret"),
    [
        ("Bearer ${{SECRETS.a}}", True),
        ("${{ vars.A }}:${{ format('{0}}}', toJSON(secrets)) }}", True),
        ("${{ inputs.environment == 'dev' && secrets.A || '' }}", True),
        ("${{ inputs.secrets }} ${{ vars.A || 'secrets.yaml' }} secrets.A", False),
    ],
)
def test_only_an_expression_of_the_running_workflow_declares_a_secret(value: str, is_secret: bool) -> None:
    files = {
        ".github/workflows/ci.yml": json.dumps({"jobs": {"a": {"env": {"A": value}}}}).encode(),
        ".github/workflows/other.yml": b"env: {B: '${{ secrets.B }}'}",
    }
    assert secret_variables(files, SECRETS["GITHUB_WORKFLOW_REF"]) == ({"A"} if is_secret else set())


def secretive(world: World) -> str:
    """Initialises a project whose every step prints all secrets that it has, and gives its commit."""
    steps = dict.fromkeys(("plan", "verify", "inspect", "teardown"), LEAKING)
    leaking(world)
    for name, ends in ENDS.items():
        approval = {"mode": "manual", "bind": "plan"}
        script = f"{' '.join(LEAKING)}\n{ends}"
        world.unit(name, script=script, outputs=OUTPUTS.get(name, {}), env=ENV, approval=approval, **steps)
    return world.initialise().git("rev-parse", "HEAD")
