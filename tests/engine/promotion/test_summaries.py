"""A promotion's summaries replace the history before it, and change no decision."""

import random
from contextlib import suppress
from itertools import pairwise

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states.timeline import Timeline
from nyl.engine.rules.promotions.versions import RolledBack, Version, goes_back, records_of
from nyl.project.resources import ValueSelector
from nyl.state.model.commit_message import SOURCE_COMMIT
from nyl.state.model.paths import FileRole
from tests.engine.promotion.histories import MemoryStages, Pipeline, hour, unit


class GraphStages(MemoryStages):
    """Reads ancestry from `ancestors`. A commit without an entry has been rewritten, and is unknown."""

    ancestors: dict[str, set[str]]
    main: str

    def contains(self, tip, commit):
        return tip == commit or commit in self.ancestors.get(tip, ())

    def goes_back(self, commit, promoted):
        return goes_back(commit, promoted, self.contains, lambda: [self.main])


class WholeLogStages(GraphStages):
    """The reference, which reads every result and every record."""

    def _summary(self, *_arguments):
        return None

    def history(self, path):
        target = self.log(path.to_environment).states
        found = (record for revision in target.desired for record in target.promotions_at(revision).values())
        records = {record.sequence: record for record in found}
        return records_of(path, records.values(), self.workspace.worktree.promotion_paths)

    def records_to_restore(self, path):
        unused = {each.record.sequence for each in self.log(path.to_environment).promotions() if each.is_unused}
        return sorted(self.history(path), key=lambda record: record.sequence in unused)

    def _rollbacks(self, path, version):
        is_commit_accepted = False
        for record, before in pairwise(self.history(path)):
            promoted, left = Version.of(record), Version.of(before)
            if promoted == version:
                return
            if record.rollback and left.commit == promoted.commit:
                is_rejected = left == version
            else:
                is_commit_accepted |= promoted.commit == version.commit
                is_rejected = record.rollback and left.commit == version.commit and not is_commit_accepted
            if is_rejected:
                yield RolledBack(path.to_environment, record.sequence, version.commit, record.requested["reason"])
                return


class Team:
    """Merges, tests, promotes and rolls back at random. Each promotion is decided with and without summaries."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.pipeline = Pipeline()
        self.pipeline.staging.attestations = ("qa",)
        self.pipeline.declare(values={"size": ValueSelector("web", input="/size")})
        self.ancestors = {"c00": set()}
        self.main = "c00"
        self.size = 0
        self.deploy("c00")

    def step(self):
        weights = {
            self.merge: 6,
            self.branch: 2,
            self.redeploy: 2,
            self.attest: 7,
            self.announce: 2,
            self.promote: 9,
            self.deliver: 5,
            self.rewrite: 0.4,
            self.rename: 0.3,
        }
        self.random.choices(list(weights), list(weights.values()))[0]()

    def chance(self, probability):
        return self.random.random() < probability

    def recent(self):
        return self.random.choice(list(self.ancestors)[-6:])

    def commit(self, *parents):
        name = f"c{len(self.ancestors):02}"
        self.ancestors[name] = set(parents).union(*(self.ancestors[parent] for parent in parents))
        return name

    def deploy(self, commit, environment="dev"):
        self.size += self.chance(0.5)
        web = unit(size=self.size)
        getattr(self.pipeline, environment).deploy(commit, web=replace(web, resolved_spec={"size": self.size}))

    def merge(self):
        self.main = self.commit(self.main, *([self.recent()] if self.chance(0.2) else []))
        self.deploy(self.main)

    def branch(self):
        self.deploy(self.commit(self.recent()), "staging" if self.chance(0.2) else "dev")

    def redeploy(self):
        self.deploy(self.recent())

    def deliver(self):
        environment = self.random.choice(["staging", "staging", "prod"])
        if records := getattr(self.pipeline, environment).snapshot.promotions.values():
            self.deploy(max(records, key=lambda record: record.sequence).source_commit, environment)

    def stage(self):
        return self.pipeline.dev if self.chance(0.7) else self.pipeline.staging

    def attest(self):
        if (history := self.stage()).snapshot.settled:
            history.attest("fail" if self.chance(0.4) else "pass")

    def announce(self):
        history = self.stage()
        summary = {"attestation": {"name": "qa", "at": hour(history.hours + 1).iso()}}
        history.write("attest", observed={}, summary=summary, trailers={SOURCE_COMMIT: self.recent()})

    def rewrite(self):
        history = self.stage()
        history.rewrite(squashes=history is self.pipeline.dev and self.chance(0.5))

    def rename(self):
        old = self.pipeline.sources["prod"]
        new = self.pipeline.sources["prod"] = "release" if old == "to-prod" else "to-prod"
        self.pipeline.paths[new] = replace(self.pipeline.paths.pop(old), name=new)

    def promote(self):
        path = self.pipeline.sources["staging" if self.chance(0.65) else "prod"]
        options = {}
        if self.chance(0.6):
            options = {"revision": self.recent(), "reason": "why", "allows_rejected": self.chance(0.3)}
        if options and self.chance(0.3):
            states = list(self.pipeline.search(path).states)[:4]
            options |= {"revision": None, "state_revision": self.random.choice(states).desired_commit} if states else {}
        assert self.findings(GraphStages, path, options) == self.findings(WholeLogStages, path, options)
        self.use(GraphStages)
        with suppress(NylError):
            self.pipeline.promote(path, summarizes=self.chance(0.8), **options)

    def use(self, stages):
        self.pipeline.stages_type = type("Stages", (stages,), {"ancestors": self.ancestors, "main": self.main})

    def findings(self, stages, path, options):
        self.use(stages)
        search = self.pipeline.search(path, **options)
        states = list(search.source_versions)[:3]
        records = list(search.histories.history(search.path))[:2]
        return (
            search.restored,
            [{_without_commit(each, state) for each in search.rejections(state)} for state in states],
            [search.later_rejections(record) for record in records],
        )


def _without_commit(rejection, state):
    """A failure of a state's own receipts is reported with either the state's commit or the tested one."""
    stored = state.results.get("", {}).get("qa")
    is_own = stored and getattr(rejection, "at", None) == stored.at
    return replace(rejection, commit="") if is_own else rejection


@pytest.mark.parametrize("seed", range(20))
def test_summaries_decide_as_the_whole_history_does(seed):
    team = Team(seed)
    for _ in range(70):
        team.step()


def with_fixed_failures(count):
    """Return a pipeline that has promoted `count` versions, each of which fixed a failure."""
    pipeline = Pipeline()
    for number in range(count):
        pipeline.dev.deploy(f"v{number:02}a").attest("fail").deploy(f"v{number:02}b").attest("pass")
        pipeline.promote()
        pipeline.staging.deploy(f"v{number:02}b")
    return pipeline


def test_a_fixed_failure_is_not_stored():
    (summary,) = with_fixed_failures(3).staging.snapshot.promotions["to-staging"].failure_summaries
    assert [(each.name, each.results) for each in summary.attestations] == [("qa", ())]


@pytest.mark.parametrize("options", [{}, {"revision": "v12"}, {"revision": "v10b", "reason": "outage"}])
def test_the_history_before_the_last_promotions_is_not_needed(options):
    pipeline = with_fixed_failures(12)
    pipeline.dev.deploy("v12")
    for history in (pipeline.dev, pipeline.staging):
        for commit in history.desired[:-6] + history.observed[:-9]:
            commit.trailers = None
    assert pipeline.promote(**options).sequence == 13


def test_a_rollback_to_a_version_of_an_earlier_release_needs_no_old_history():
    pipeline = Pipeline()
    for number in range(12):
        pipeline.dev.deploy(f"v{number:02}a").attest("fail").deploy(f"v{number:02}b").attest("pass")
    for version, summarizes in (("v12", False), ("v13", True)):
        pipeline.dev.deploy(version)
        pipeline.promote(summarizes=summarizes)
        pipeline.staging.deploy(version)
    for commit in pipeline.dev.desired[:-6] + pipeline.dev.observed[:-9]:
        commit.trailers = None
    assert pipeline.promote(revision="v12", reason="outage").rollback


def test_a_squash_of_the_target_keeps_its_rejected_versions():
    pipeline = Pipeline().release("v1", "v2")
    pipeline.promote(revision="v1", reason="outage")
    pipeline.staging.rewrite(squashes=True)
    with pytest.raises(NylError, match="staging was rolled back from commit v2"):
        pipeline.promote(revision="v2", reason="again")


def test_a_history_that_failed_to_load_does_not_look_complete(monkeypatch):
    def unavailable(*_arguments):
        yield from ()
        raise NylError(Code.REMOTE_UNAVAILABLE, "No access.", "")

    monkeypatch.setattr("nyl.engine.prepare.states.timeline._revisions", unavailable)
    timeline = Timeline(None, "", FileRole.OBSERVED)
    for _ in range(2):
        with pytest.raises(NylError, match="No access"):
            list(timeline)
