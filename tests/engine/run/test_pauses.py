"""The facts from which a reconcile starts, obeys or ends a pause."""


def test_a_job_does_not_repeat_a_removal_that_was_rolled_back(world):
    world.environment().unit("db", teardown=["true"]).unit("app").initialise()
    with_db = world.git("rev-parse", "HEAD")
    world.remove("units/db.yaml").commit()
    world.reconcile()
    world.reconcile("--source", with_db)
    job = world.reconcile("--obey-pause", "--allow-teardown", exits=2)
    assert "NYL-ENVIRONMENT-PAUSED" in job.stdout
