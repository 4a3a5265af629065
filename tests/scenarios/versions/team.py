"""A team that releases, promotes, holds, breaks, rolls back and renames the shop's services at random.

nyl may refuse a step, such as a promotion from a stage that has failed. The team then knows only what it has asked for,
and what the services run.
"""

from itertools import chain, islice
from random import Random

from tests.scenarios.versions.services import PATH, STAGES, Shop

_ANY_OUTCOME = (0, 1, 2, 3)
_RELEASED = ("api", "mailer", "cron", "queue", "build")
STEPS = (
    *("release", "ship", "deploy", "promote", "pin", "paste", "resume") * 2,
    *("edit_readme", "rename", "deploy_unit", "hold", "fail", "roll_back", "roll_back_unit"),
)
"""A history plays each of these before it repeats one."""


class Team:
    """Plays the steps. Sets and mappings are by environment and service."""

    def __init__(self, shop: Shop, seed: int):
        self.shop = shop
        self.random = Random(seed)
        self.trace = []
        self.held = set()
        self.restored = set()
        """The services that a rollback has run, and that nothing has deployed or resumed since."""
        self.shown = {}
        """The commits that the table has shown, by environment, service and the release that ran then."""

    def play(self, count):
        """Ship two commits, so that there is a release to roll back. Then play `count` steps, and yield after each."""
        self._deploy_everywhere()
        self.ship()
        steps = chain.from_iterable(self.random.sample(STEPS, len(STEPS)) for _ in range(count))
        for step in islice(steps, count):
            self.trace.append(f"# {step}")
            getattr(self, step)()
            yield step

    # Commits. `dev` deploys most of them at once.

    def release(self):
        self.shop.release(self.random.choice(_RELEASED))
        self._merged()

    def edit_readme(self):
        self.shop.edit_readme()
        self._merged()

    def pin(self):
        self.shop.pin(*self.random.sample(STAGES, self.random.randint(1, len(STAGES))))
        self._note_commit()
        self._deploy_everywhere()

    def rename(self):
        self.shop.rename(self.random.choice(("api", "cron", "queue", "web")))
        self._merged()

    def _merged(self):
        self._note_commit()
        if self.random.random() < 0.7:
            self._reconcile("dev")

    def _note_commit(self):
        commit = self.shop.commits[-1]
        self.trace.append(f"commit {commit.id[:8]} {commit.title}")

    # Deployments

    def deploy(self):
        self._reconcile("staging")

    def deploy_unit(self):
        """Release two services, and deploy only one of them."""
        services = self.random.sample(_RELEASED, 2)
        for service in services:
            self.shop.release(service)
            self._note_commit()
        self._reconcile(self.random.choice(("dev", "staging")), "--unit", self.shop.names[services[0]])

    def ship(self):
        for service in self.random.sample(_RELEASED, 2):
            self.shop.release(service)
            self._note_commit()
        self._deploy_everywhere()

    def _deploy_everywhere(self):
        self._reconcile("dev")
        self._reconcile("staging")
        self.promote()

    def promote(self):
        report = self._nyl("promote", PATH)
        if "NYL-PROMOTE-ROLLBACK" in report.codes:
            report = self._nyl("promote", PATH, "--revision", self.shop.commits[-1].id, "--reason", "Fixed")
        if report.code == 0:
            self._reconcile("production")

    def fail(self):
        """Ship a release as far as a stage in which it cannot start."""
        stage = self.random.choice(STAGES)
        service = self.random.choice([service for service in _RELEASED if (stage, service) in self.shop.releases])
        breaker = self.shop.breaker(stage, service)
        self.shop.release(service)
        self._note_commit()
        self.trace.append(f"break {service} in {stage}")
        breaker.touch()
        self._reconcile("dev")
        if stage != "dev":
            self._reconcile("staging")
        if stage == "production":
            self.promote()
        breaker.unlink()

    def _reconcile(self, stage, *options):
        before = self.shop.deployments()
        report = self._nyl("reconcile", "-e", stage, "--yes", *options)
        # With --unit, the pause would remain, and the deployment would be a hotfix.
        if "NYL-ENVIRONMENT-PAUSED" in report.codes and self.random.random() < 0.7 and not options:
            self._nyl("reconcile", "-e", stage, "--yes", "--end-rollback")
        self.restored -= self._deployed_since(before)

    # Incidents

    def hold(self):
        stage, service = self._deployed_service()
        if self._nyl("hold", "-e", stage, "--unit", self._unit(stage, service), "--reason", "Audit").code == 0:
            self.held.add((stage, service))

    def resume(self):
        for stage, service in sorted(self.held):
            if self._nyl("resume", "-e", stage, "--unit", self._unit(stage, service), "--end-rollback").code == 0:
                self.held.remove((stage, service))
                self.restored.discard((stage, service))

    def roll_back(self):
        self._roll_back(self.random.choice(STAGES))

    def roll_back_unit(self):
        self._roll_back_unit(*self._deployed_service())

    def paste(self):
        """Roll a service back to a commit that the table has shown. nyl restores that release, or refuses."""
        running = self.shop.running()
        earlier = [key for key in self.shown if key[2] < running[key[:2]]]
        if not earlier:
            return
        stage, service, release = self.random.choice([key for key in earlier if key[1] == "worker"] or earlier)
        report = self._roll_back_unit(stage, service, "--revision", self.shown[stage, service, release])
        assert "no successful deployment" not in str(report.json), "\n".join(self.trace)
        assert report.code != 0 or self.shop.running()[stage, service] == release, "\n".join(self.trace)

    def _roll_back_unit(self, stage, service, *options):
        restored = set(self.restored)
        report = self._roll_back(stage, "--unit", self._unit(stage, service), *options)
        if report.code == 0:
            self.held.add((stage, service))
        # `web` follows its builder to the earlier image, but is not rolled back itself.
        self.restored &= restored | {(stage, service)}
        return report

    def _roll_back(self, stage, *options):
        before = self.shop.deployments()
        report = self._nyl("rollback", "-e", stage, "--yes", "--reason", "Bug", *options)
        self.restored |= self._deployed_since(before)
        return report

    def _deployed_service(self):
        """Choose a service, if possible one that has had a release."""
        running = self.shop.running()
        return self.random.choice([key for key in running if running[key]] or list(running))

    def _unit(self, stage, service):
        units = self.shop.nyl("get", "units", "-e", stage).stdout.split()
        return self.shop.names[service] if self.shop.names[service] in units else service

    def _deployed_since(self, before):
        return {key for key, releases in self.shop.deployments().items() if releases != before.get(key)}

    def _nyl(self, *arguments):
        report = self.shop.report(*arguments, exits=_ANY_OUTCOME)
        self.trace.append(f"nyl {' '.join(arguments)}  # exits {report.code} {' '.join(sorted(report.codes))}")
        return report
