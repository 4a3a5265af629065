"""Three teams share `staging` and `prod` for a week, and deploy only through the generated workflows.

Each team owns one service. Every job in `prod` needs the approval of the required reviewer `mona`.
"""

import re

import pytest

from tests.scenarios.action.staged_releases import PROMOTED, release
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource

pytestmark = pytest.mark.long

SERVICES = ("billing", "mailer", "portal")
HELD = ("Mails are empty", "rolled back to commit")
FROZEN = ("prod is frozen until", "Annual audit")
DEPLOY = "To deploy the changes that have waited"


class Teams(Hosting):
    """The teams' actions and what they see. An action returns whether its run passed."""

    def start(self, **prod):
        self.world.environment("staging").environment("prod", **prod)
        self.edit(billing=1, mailer=1, portal=1).nyl("init", "--github")
        self.world.initialise("staging", "prod").reconcile("-e", "staging")

    def edit(self, **versions):
        for name, version in versions.items():
            release(self.world, name, version)
        return self.world

    def review(self, **versions):
        """Open a pull request, and return the comment with its plan."""
        self.edit(**versions)
        assert self.propose(), self.log
        return self.comment

    def ship(self, **versions):
        self.edit(**versions).commit(push=False)
        return self.merge()

    def operate(self, operation, reason, **form):
        return self.dispatch("nyl-operate", operation=operation, environment="prod", reason=reason, **form)

    def follow(self, opening, reason=""):
        """Start the first workflow that the last job's summary names after `opening`."""
        advice = self.summary().partition(opening)[2].replace("<text>", reason)
        workflow, form = re.search(r"\[`([\w-]+)`\]\(\S+\) workflow((?:(?: with|,) `.*?`)*)", advice).groups()
        return self.dispatch(workflow, **dict(re.findall(r"`([\w-]+): (.*?)`", form)))

    @property
    def comment(self):
        return self.api.comments[-1].body

    def summary(self, job=-1):
        return "".join(step.summary for step in self.jobs[job].steps)

    def live(self, environment="prod"):
        """Return the deployed versions of `SERVICES`."""
        return tuple(int((self.world.tmp / f"{name}-{environment}").read_text()) for name in SERVICES)

    def status_stops(self):
        """Return what `nyl status` shows of the stops in prod, after checking that the status page shows the same."""
        page = self.world.tmp / "status.html"
        status = self.world.nyl("status", "-e", "prod", "--report", f"html:{page}", exits=(0, 2))
        attention = page.read_text().partition('id="environments"')[0]  # The recent runs follow, with past reasons.
        assert stops_in(attention) == stops_in(status.stderr)
        return stops_in(attention)

    def history(self):
        """Return the operation and the description of each of prod's changes that has a reviewer, oldest first."""
        rows = (re.split("  +", line) for line in self.world.nyl("history", "-e", "prod").stdout.splitlines())
        described = [f"{row[1]}: {row[-1]}" for row in rows if "approved by" in row[-1]]
        return [re.sub(r"until [\w:-]+", "until END", each) for each in reversed(described)]


def stops_in(text):
    return [stop for stop in (HELD, FROZEN) if all(words in text for words in stop)]


@pytest.fixture
def teams(world):
    with serve_git_host(world) as host:
        yield Teams(host, reviewed=("prod",))


def test_a_week_of_merges(world, teams):
    teams.start()
    world.reconcile("-e", "prod")

    # One release has a broken mailer and a good portal.
    assert (teams.ship(mailer=2, portal=2), teams.live()) == (True, (1, 2, 2)), teams.log
    assert (teams.operate("rollback", "Mails are empty", unit="mailer"), teams.live()) == (True, (1, 1, 2)), teams.log
    assert teams.status_stops() == [HELD]

    # Another team releases meanwhile.
    assert stops_in(teams.review(billing=2)) == [HELD]
    assert (teams.merge(), teams.live()) == (True, (2, 1, 2)), teams.log
    assert "A hold keeps `mailer` from being deployed to `prod`" in teams.comment

    # The fix reaches prod only after the resume.
    assert (teams.ship(mailer=3), teams.live("staging"), teams.live()) == (True, (2, 3, 2), (2, 1, 2)), teams.log
    assert (teams.follow("first merge the fix", "Mails are fixed"), teams.live()) == (True, (2, 1, 2)), teams.log
    assert (teams.follow(DEPLOY), teams.live()) == (True, (2, 3, 2)), teams.log
    assert teams.status_stops() == []

    # A freeze stops a merge, although the reviewer approves its job.
    assert teams.operate("freeze", "Annual audit", until="3d"), teams.log
    assert teams.status_stops() == [FROZEN]
    assert stops_in(teams.review(billing=3)) == [FROZEN]
    assert (teams.merge(), teams.live("staging"), teams.live()) == (False, (3, 3, 2), (2, 3, 2)), teams.log
    assert (teams.gates[-1], stops_in(teams.comment)) == ("prod", [FROZEN])

    # An urgent change and a unit's rollback pass the freeze, without the change that waits.
    assert not teams.ship(portal=3)
    assert "the operation `reapply` deploys only one unit" in teams.summary()
    assert (teams.operate("reapply", "Login is down", unit="portal"), teams.live()) == (True, (2, 3, 3)), teams.log
    assert (teams.operate("rollback", "Mails are empty", unit="mailer"), teams.live()) == (True, (2, 1, 3)), teams.log
    assert teams.status_stops() == [HELD, FROZEN]

    # The end of the freeze deploys nothing, and leaves the hold.
    assert (teams.operate("unfreeze", "Audit passed"), teams.live()) == (True, (2, 1, 3)), teams.log
    assert (teams.follow(DEPLOY), teams.live()) == (True, (3, 1, 3)), teams.log
    assert teams.status_stops() == [HELD]

    assert teams.history() == [
        "reconcile: 2 executed (mailer, portal), 1 current; approved by mona",
        "reconcile: 1 executed (mailer); approved by mona; Mails are empty",
        "reconcile: 1 executed (billing), 1 held (mailer), 1 current; approved by mona",
        "reconcile: 1 held (mailer), 2 current; approved by mona",
        "resume: 1 resumed (mailer); approved by mona; Mails are fixed",
        "reconcile: 1 executed (mailer), 2 current; approved by mona",
        "freeze: frozen until END; approved by mona; Annual audit",
        "reconcile: 1 executed (portal); approved by mona; Login is down",
        "reconcile: 1 executed (mailer); approved by mona; Mails are empty",
        "unfreeze: approved by mona; Audit passed",
        "reconcile: 1 executed (billing), 1 held (mailer), 1 current; approved by mona",
    ]


def test_a_week_of_promotions(world, teams):
    def stage(**versions):
        teams.edit(**versions).commit()
        world.reconcile("-e", "staging")

    def promote():
        return teams.dispatch("nyl-promote", path="release")

    path = {"from": {"environment": "staging"}, "to": {"environment": "prod"}, "evidence": "published"}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    teams.start(source=PROMOTED)
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")

    # One promotion has a broken mailer and a good portal.
    stage(mailer=2, portal=2)
    assert (promote(), teams.live()) == (True, (1, 2, 2)), teams.log
    assert (teams.operate("rollback", "Mails are empty", unit="mailer"), teams.live()) == (True, (1, 1, 2)), teams.log

    # A freeze stops the next promotion before its review. The urgent one passes the freeze, but not the hold.
    assert teams.operate("freeze", "Annual audit", until="3d"), teams.log
    assert teams.status_stops() == [HELD, FROZEN]
    stage(portal=3)
    assert (promote(), teams.gates, stops_in(teams.summary())) == (False, [], [FROZEN]), teams.log
    assert (teams.follow("for an urgent change", "Login is down"), teams.live()) == (True, (1, 1, 3)), teams.log
    assert stops_in(teams.summary(job=-2)) == [HELD, FROZEN]  # the plan that the reviewer approves

    # The fix and another team's release wait for the end of the freeze.
    stage(billing=2, mailer=3)
    assert (promote(), teams.live()) == (False, (1, 1, 3)), teams.log
    assert teams.follow("or end it with", "Audit passed"), teams.log
    assert (teams.follow(DEPLOY), teams.live()) == (True, (2, 1, 3)), teams.log
    assert teams.operate("resume", "Mails are fixed", unit="mailer"), teams.log
    assert (teams.follow(DEPLOY), teams.live()) == (True, (2, 3, 3)), teams.log
    assert teams.status_stops() == []

    assert [change for change in teams.history() if not change.startswith("reconcile: promotion")] == [
        "promote: promotion 2; approved by mona",
        "reconcile: 1 executed (mailer); approved by mona; Mails are empty",
        "freeze: frozen until END; approved by mona; Annual audit",
        "promote: promotion 3; approved by mona; Login is down",
        "unfreeze: approved by mona; Audit passed",
        "promote: promotion 4; approved by mona",
        "resume: 1 resumed (mailer); approved by mona; Mails are fixed",
    ]
