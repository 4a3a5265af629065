"""dev builds images, and the generated workflows promote them through staging to prod."""

import re

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.declarations import from_artifact, resource

FORM = re.compile(r"\[`([\w-]+)`\]\(\S+\) workflow with ((?:(?:, )?`\w+: [^`]+`)+)")
KEPT = "NYL-PROMOTION-KEPT"
STAGES = ("dev", "staging", "prod")
PROTECTED = ["main", "hotfix/*"]


def declare(world, *services):
    """Declare an image and a deployment for each service. A deployment writes its image to a file."""
    images = {name: from_artifact(f"{name}-image", "image", "/reference") for name in services}
    world.environment("dev", protectedRefs=PROTECTED, values=images)
    built = {name: images[name]["fromUnit"] for name in services}
    deployed = {name: {"unit": name, "input": "/env/values/IMAGE"} for name in services}
    for source, target, selectors in (("dev", "staging", built), ("staging", "prod", deployed)):
        values = {name: {"select": selector} for name, selector in selectors.items()}
        path = {"from": {"environment": source}, "to": {"environment": target}, "values": values}
        world.write(f"to-{target}.yaml", resource("gitops.nyl/v1", "PromotionPath", f"to-{target}", path))
        world.environment(
            target,
            protectedRefs=PROTECTED,
            unitSelector={"matchLabels": {"role": "deploy"}},
            source={"fromPromotion": {"path": f"to-{target}"}},
            values={name: {"fromPromotion": {"value": name}} for name in services},
        )
    for name in services:
        image = {
            "context": {"path": name},
            "repository": f"{image_registry().address}/promoted/{name}",
            "builder": {"tool": "buildah"},
            "env": {"passthrough": sorted(buildah_environment())},
        }
        world.write(f"units/{name}-image.yaml", resource("units.gitops.nyl/v1", "OciImage", f"{name}-image", image))
        world.write(f"{name}/Dockerfile", "FROM scratch\nCOPY main /\n")
        script = f'echo "$IMAGE" > {world.tmp}/live-$NYL_ENVIRONMENT-{name}'
        env = {"values": {"IMAGE": f"{{{{ values.{name} | native }}}}"}}
        world.unit(name, labels={"role": "deploy"}, script=script, env=env, idempotent=True)
    return world


def digest(world, environment, service="api"):
    return (world.tmp / f"live-{environment}-{service}").read_text().strip().partition("@")[2]


def program(world, service="api"):
    """Return the program in the image that prod runs."""
    return image_registry().files(f"promoted/{service}", digest(world, "prod", service))["main"].decode()


def summaries(jobs):
    return ["".join(step.summary for step in job.steps) for job in jobs]


def ship(github):
    github.world.commit(push=False)
    assert github.merge(), github.log
    for stage in STAGES[1:]:
        assert github.dispatch("nyl-promote", path=f"to-{stage}"), github.log


def operate(github, operation, passes=True, **form):
    """Run an operation in prod, and return the summaries of its two jobs."""
    passed = github.dispatch("nyl-operate", operation=operation, environment="prod", reason="Crash", **form)
    assert passed is passes, github.log
    return summaries(github.jobs[-2:])


@pytest.mark.long
def test_a_hotfix_reaches_prod_by_following_the_summary_after_a_new_service_was_rolled_back(world):
    declare(world, "api").write("api/main", "v1").nyl("init", "--github")
    world.initialise(*STAGES)
    with serve_git_host(world) as host:
        github = Hosting(host, machine=buildah_environment())
        ship(github)
        good, first = world.git("rev-parse", "HEAD"), digest(world, "dev")
        assert (digest(world, "prod"), program(world)) == (first, "v1")

        declare(world, "api", "mail").write("api/main", "v2").write("mail/main", "mail")
        ship(github)
        assert [digest(world, "prod", name) for name in ("api", "mail")] == [
            digest(world, "dev", name) for name in ("api", "mail")
        ]
        assert (program(world), program(world, "mail")) == ("v2", "mail")

        assert KEPT not in "".join(operate(github, "rollback"))
        assert digest(world, "prod") == first

        world.git("switch", "-qc", "hotfix/crash", good)
        world.write("api/main", "fixed").commit(branch="hotfix/crash")
        planned, applied = operate(github, "deploy", passes=False, revision="hotfix/crash")
        assert all("1 build of the hotfix not deployed" in each for each in (planned, applied))
        assert digest(world, "prod") == first
        [warning] = [line for line in applied.splitlines() if KEPT in line]
        assert f"> [!CAUTION]\n{warning}" in planned
        assert "`nyl " not in warning

        forms = FORM.findall(warning.replace("<text>", "Fix the crash"))
        assert [workflow for workflow, _ in forms] == ["nyl-operate", "nyl-promote", "nyl-promote"]
        first_job = len(github.jobs)
        for workflow, inputs in forms:
            assert github.dispatch(workflow, **dict(re.findall(r"`(\w+): ([^`]+)`", inputs))), github.log
        assert (digest(world, "prod"), program(world)) == (digest(world, "dev"), "fixed")
        assert KEPT not in "".join(summaries(github.jobs[first_job:]))
