"""Release `app`, and deploy it or roll it back with `nyl-operate`."""

import re

from tests.support.worlds import pipeline

FORM = {"operation": "rollback", "environment": "production", "reason": "It's `down` $(again)"}


def deploy(github, revision, environment="production", operation="deploy", **form):
    form |= {"operation": operation, "environment": environment, "revision": revision, "reason": "Test"}
    return github.dispatch("nyl-operate", **form)


def release(world, version, **spec):
    """Declare a version of `app`. The version `bad` fails in production."""
    script = f'echo {version} > {world.tmp}/live-$1; [ "{version}-$1" != bad-production ]'
    return world.unit("app", script=script, arguments=["{{ environment.metadata.name }}"], **spec)


def live(world):
    return (world.tmp / "live-production").read_text().strip()


def start(world, *environments):
    world.nyl("init", "--github")
    world.initialise(*environments)
    return world.git("rev-parse", "HEAD")


def plan_only(github, workflow, **form):
    """Start a run that must change nothing, and return whether it passed."""
    state = github.world.state_refs()
    passed = github.dispatch(workflow, **form, **{"plan-only": "true"})
    assert (github.gates, github.world.state_refs()) == ([], state)
    return passed


def roll_back(github, environment="production", **form):
    first_job = len(github.jobs)
    passed = github.dispatch("nyl-operate", **(FORM | form | {"environment": environment}))
    reports = "".join(step.summary for job in github.jobs[first_job:] for step in job.steps)
    assert not re.search("operation: deploy|nyl (reconcile|rollback) -e", reports), reports
    return passed


def ship(world, version, *options):
    commit = release(world, version).commit(version)
    world.reconcile("-e", "production", *options)
    return commit


def first_release(world, *options, **spec):
    good = start(release(world.environment("production"), "v1", **spec), "production")
    world.reconcile("-e", "production", *options)
    return good


def promote(world, version):
    commit = pipeline.release(world, version)
    pipeline.promote(world, "--revision", commit, "--reason", "Release")
    world.reconcile("-e", "staging")
    return commit
