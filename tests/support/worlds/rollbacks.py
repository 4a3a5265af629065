"""Projects whose scripts record their version, for the tests of rollbacks."""

from tests.support.worlds import pipeline
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

REFUSED = "NYL-ROLLBACK-REFUSED"
SOURCES = {"branch": {"revision": "main"}, "promotion": {"fromPromotion": {"path": pipeline.PATH}}}
HELD = "NYL-UNIT-HELD"
MAILER = ("--unit", "mailer")
WAITS = (0, 2)
"""The exit codes of a run in which only a held unit waits."""


class Site(World):
    """Each script writes its version to a file, and fails in prod for the version `bad`."""

    def script(self, name, version, after="", **spec):
        script = f"echo $1 > '{self.tmp}/{name}-'$NYL_ENVIRONMENT\ntest $1-$NYL_ENVIRONMENT != bad-prod\n{after}"
        return self.unit(name, script=script, arguments=[version], **spec)

    def release(self, *options, exits=0):
        commit = self.commit()
        if (self.project / "path.yaml").exists():
            self.reconcile("--approve-all")
            pipeline.promote(self, "--revision", commit, "--reason", "release")
        self.reconcile("-e", "prod", *options, exits=exits)
        return commit

    def live(self, *units):
        return " ".join((self.tmp / f"{unit}-prod").read_text().strip() for unit in units or ["web"])

    def roll_back(self, *options, **settings):
        return self.report("rollback", "-e", "prod", "--yes", *options, **settings)

    def refusal(self, *options):
        before = self.state_refs()
        report = self.roll_back(*options, exits=2)
        assert (report.diagnostics[-1]["code"], self.state_refs()) == (REFUSED, before)
        return report.diagnostics[-1]


class Services(Site):
    def services(self, **versions):
        for name, version in versions.items():
            self.script(name, version, idempotent=True)
        return self

    def declare(self, source="branch"):
        self.environment("prod", source=SOURCES[source]).environment("dev")
        if source == "promotion":
            pipeline.declare_path(self, to={"environment": "prod"}, values={})
        self.initialise("dev", "prod").release()
        return self

    def reads_image(self, name, **spec):
        script = f"grep -o 'image-v[0-9]' \"$NYL_INPUTS\" >> '{self.tmp}/{name}-'$NYL_ENVIRONMENT"
        return self.unit(name, script=script, values={"image": from_unit("build", "image")}, **spec)

    def build(self, version):
        return self.unit("build", writes={"image": f"image-{version}"}, idempotent=True)

    def images(self, name):
        return [line.removeprefix("image-") for line in self.live(name).split()]

    def both(self):
        return self.live("mailer", "portal")

    def holds(self):
        return {unit for unit, verdict in self.status().verdicts("prod").items() if verdict == "held"}

    def status(self):
        return self.report("status", "-e", "prod", exits=(0, 2, 3))


def broken(tmp_path, source="branch"):
    """One release has changed both `mailer` and `portal`."""
    world = Services(tmp_path).services(mailer="v1", portal="v1").declare(source)
    world.services(mailer="v2", portal="v2").release()
    return world.forget()


def published(world):
    return world.git("--git-dir", str(world.origin), "grep", "-h", "", "deploy")
