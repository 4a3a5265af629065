"""A late job must not deploy a tag that `main` has withdrawn from `source.revision`."""

import pytest

from tests.support.process.git_processes import GitRecorder


@pytest.fixture
def tagged(world):
    """An environment that runs the tag `v1`, and the newer tag `v2`."""
    world.environment().initialise()
    for tag in ("v1", "v2"):
        world.unit("app", arguments=[tag], idempotent=True).commit()
        world.git("tag", "-am", "Release", tag)
        world.git("push", "-q", "origin", tag)
    follow(world, "v1")
    world.reconcile()
    return world.forget()


def follow(world, tag):
    world.environment(source={"revision": tag}).commit()


@pytest.mark.parametrize("options", [(), ("--depth=1",)])
def test_a_late_job_keeps_the_tag_that_main_returned_to(tagged, options):
    follow(tagged, "v2")
    late = tagged.clone("late", *options)
    follow(tagged, "v1")

    stopped = tagged.nyl("reconcile", "-e", "dev", cwd=late, exits=None)

    assert ("NYL-SOURCE-SUPERSEDED" in stopped.stderr, tagged.ran()) == (True, [])
    tagged.git("pull", "-q", cwd=late)
    tagged.reconcile(cwd=late)


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_release_of_the_next_tag_needs_no_further_round_trip(tagged, is_behind):
    follow(tagged, "v2")
    job = tagged.clone("job", "--depth=1")
    if is_behind:
        tagged.write("README.md", "").commit()
    recorder = GitRecorder.install(job / ".git" / "recorder")

    tagged.reconcile(cwd=job, environ=recorder.environ(tagged.environ["PATH"]))

    assert (tagged.ran(), len(recorder.round_trips())) == (["app"], 8)
