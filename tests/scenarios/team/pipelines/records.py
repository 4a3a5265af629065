"""The environments of two teams and their platform, and the facts that their oracle receives.

Each pipeline has a version under its own name, as in `{"platform": "v1", "search": "v2", "volume_search_1": "type0"}`.
A team's environment also contains the version that it has read from the platform.
"""

from dataclasses import dataclass

from tests.scenarios.team.records import Commit, Resources, Snapshot

PLATFORM = "platform"
PLATFORM_PRODUCTION = "platform-production"
TEAMS = ("payments", "search")
PIPELINES = (PLATFORM, *TEAMS)
STAGES = ("staging", "production")
ENVIRONMENTS = tuple(f"{pipeline}-{stage}" for stage in STAGES for pipeline in PIPELINES)


def pipeline_of(environment: str) -> str:
    return environment.partition("-")[0]


def environments_of(pipeline: str) -> list[str]:
    return [f"{pipeline}-{stage}" for stage in STAGES]


def declared_for(pipeline: str, commit: Commit) -> Resources:
    return {name: value for name, value in commit.resources.items() if name == PLATFORM or pipeline in name}


def affects(commit: Commit, pipeline: str) -> bool:
    return declared_for(pipeline, commit) != declared_for(pipeline, commit.parent)


@dataclass(frozen=True)
class Change:
    """A job's change to an environment."""

    run: int
    environment: str
    after: Snapshot
    is_rollback: bool = False
    approved: str = ""
    """The plan that a person approved for this job, as its reviewer or with a form."""
