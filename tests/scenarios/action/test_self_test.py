"""nyl's own workflow `self-test.yml`, on a simulated GitHub."""

import shutil

import pytest

from tests.support.actions.events import pull_request, push
from tests.support.actions.runner import ACTION
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_faults import read_only
from tests.support.servers.github_server import TOKEN

PROJECT = "tests/self_test"


@pytest.fixture
def host(world):
    shutil.copytree(ACTION / PROJECT, world.root / PROJECT, ignore=shutil.ignore_patterns(".nyl"))
    world.remove("nyl.toml").commit()
    with serve_git_host(world) as host:
        yield host


def self_test(host, event):
    runner = host.runner(event, machine={"PATH": host.world.environ["PATH"]}, is_warm=True)
    host.world.git("checkout", "--detach", event.sha, cwd=runner.workspace)
    return runner.run_job(ACTION / ".github/workflows/self-test.yml", "self-test", token=TOKEN)


def pushed(host):
    return push(host.world.git("rev-parse", "HEAD"))


def proposed(host, **options):
    base = host.world.git("rev-parse", "HEAD")
    head = host.world.write("README.md", "Edited").commit(branch="change")
    host.github.pulls = [Pull(head_sha=head)]
    return pull_request(head, head=head, base=base, **options)


def failed_steps(job):
    return [step.name for step in job.steps if step.outcome == "failure"]


@pytest.mark.long
def test_a_push_creates_a_preview_and_leaves_no_ref(world, host):
    refs = world.refs()

    job = self_test(host, pushed(host))

    assert not job.failed, job.text
    assert "Hello, self-test-" in job.text
    assert "Goodbye, self-test-" in job.text
    assert world.refs() == refs
    assert host.github.comments == []


def test_a_pull_request_gets_one_updated_comment(world, host):
    event = proposed(host)
    refs = world.refs()

    job = self_test(host, event)

    assert not job.failed, job.text
    assert job.text.count("The comment shows this plan.") == 2
    [comment] = host.github.comments
    assert "self-test-updated" in comment.body
    assert "`greeting`" in comment.body
    assert world.refs() == refs


@pytest.mark.parametrize(
    ("update", "step"), [("refs/nyl-previews/*", "Create a preview"), (f"*:{'0' * 40}", "Remove the preview")]
)
def test_a_rejected_ref_fails_the_job(world, host, update, step):
    hook = world.origin / "hooks/update"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f'#!/bin/sh\ncase "$1:$3" in {update}) exit 1 ;; esac\n')
    hook.chmod(0o755)

    assert step in failed_steps(self_test(host, pushed(host)))


@pytest.mark.long
@pytest.mark.parametrize(
    ("method", "step"), [("POST", "Check the posted comment"), ("PATCH", "Check the updated comment")]
)
def test_a_rejected_comment_fails_the_job(host, method, step):
    host.github.fail(read_only(), on=f"{method} /repos")

    assert failed_steps(self_test(host, proposed(host))) == [step]


@pytest.mark.long
def test_an_outdated_run_leaves_the_comment_to_the_newer_one(host):
    event = proposed(host)
    host.github.pulls = [Pull(head_sha="f" * 40)]

    job = self_test(host, event)

    assert not job.failed, job.text
    assert "The comment was not checked" in job.text


@pytest.mark.parametrize("origin", [{"fork": "fork/shop"}, {"author": "dependabot[bot]"}])
def test_forks_and_dependabot_are_skipped(host, origin):
    assert self_test(host, proposed(host, **origin)).steps == []
