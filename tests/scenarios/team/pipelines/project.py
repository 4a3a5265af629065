"""A repository that two teams share with their platform."""

import re
from pathlib import Path

from tests.scenarios.team.changes import ENVIRONMENT, declare_root, docs, write_volume
from tests.scenarios.team.pipelines.records import ENVIRONMENTS, PIPELINES, PLATFORM, PLATFORM_PRODUCTION, STAGES, TEAMS
from tests.scenarios.team.project import DeployedProject, read_resources
from tests.scenarios.team.records import Commit, Snapshot
from tests.support.worlds.declarations import resource

CHANGES = {
    "docs": 2,
    "release:both": 1.5,
    "release:platform": 1,
    "failing:platform": 0.3,
    **{
        f"{kind}:{team}": weight
        for kind, weight in {"release": 3, "remove": 1.5, "failing": 1, "flawed": 0.5, "breaking": 0.4}.items()
        for team in TEAMS
    },
}
"""How often a random history makes each change."""

# A version fails in only one environment, so production would accept one that has bypassed its staging.
_DEPLOY = """\
version=$(cat "versions/$3")
case "$version ${NETWORK:-}" in *"$2-failing"*) exit 1 ;; esac
echo "$version" > "$1/$2/$3"
echo "${NETWORK:-$version}" > "$1/$2/platform"
"""


class SharedProject(DeployedProject):
    reviewed = (PLATFORM_PRODUCTION, "payments-production")

    def __init__(self, directory: Path, *, is_promoted: bool, release: Path | None = None) -> None:
        self.promoted = (PLATFORM_PRODUCTION,) if is_promoted else ()
        """The environments that no merge deploys."""
        super().__init__(directory, "promoted-platform" if is_promoted else "pipelines", release)

    def read_commit(self, sha: str, subject: str) -> Commit:
        text = self.world.git("grep", "", sha, "--", "versions", "*/volume_*.tf")
        versions = re.findall(r"versions/(\w+):(.+)", text)
        volumes = re.findall(r'(volume_\w+)\.tf:.*value = "(.+)"', text)
        return Commit(sha, subject, dict(versions + volumes), self.tip if self.commits else None)

    def commit(self, parent: str, change: str, number: int, subject: str) -> str:
        self.world.git("checkout", "--force", "--detach", parent)
        match change.split(":"):
            case ["docs"]:
                docs(self.world, number)
            case ["release", "both"]:
                for team in TEAMS:
                    self._release_version(team, f"v{number}")
            case ["release", pipeline]:
                self._release_version(pipeline, f"v{number}")
            case ["failing", pipeline]:
                self._release_version(pipeline, f"v{number}-{pipeline}-staging-failing")
            case ["flawed", team]:
                self._release_version(team, f"v{number}-{team}-production-failing")
            case ["breaking", team]:
                self._release_version(PLATFORM, f"v{number}-{team}-staging-failing")
            case ["remove", team]:
                if volumes := sorted(self.world.root.glob(f"{team}-store/volume_*.tf")):
                    volumes[-1].unlink()
        return self.world.commit(subject, push=False)

    def snapshot(self, environment: str) -> Snapshot:
        cloud = self.cloud / environment
        return read_resources(cloud, [cloud / pipeline for pipeline in PIPELINES])

    def _release_version(self, pipeline: str, version: str) -> None:
        self.world.write(f"versions/{pipeline}", f"{version}\n")

    def _declare(self) -> None:
        stages = '[github]\nstages = ["*-staging", "*-production"]\n'
        pipelines = "".join(f'{name} = "{name}-*"\n' for name in PIPELINES)
        self.world.write("nyl.toml", f"{stages}[github.pipelines]\n{pipelines}")
        self._declare_pipeline(PLATFORM, writes={"id": "$version"})
        if self.promoted:
            path = {"from": {"environment": "platform-staging"}, "to": {"environment": PLATFORM_PRODUCTION}}
            self.world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", PLATFORM, path))
        network = {"fromUnit": {"environment": "platform-{{ values.stage }}", "unit": PLATFORM, "output": "id"}}
        for team in TEAMS:
            self._declare_pipeline(team, env={"values": {"NETWORK": network}})
            declare_root(self.world, f"{team}-store", {"team": team})
            for number in range(4):
                write_volume(self.world, f"{team}-store", f"volume_{team}_{number}", "type0")

    def _declare_pipeline(self, name: str, **spec: object) -> None:
        labels = {"team": name}
        for stage in STAGES:
            environment = f"{name}-{stage}"
            source = {"source": {"fromPromotion": {"path": name}}} if environment in self.promoted else {}
            self.world.environment(environment, unitSelector={"matchLabels": labels}, values={"stage": stage}, **source)
        self._release_version(name, "v0")
        arguments = [str(self.cloud), ENVIRONMENT, name]
        files = [f"versions/{name}", f"scripts/{name}.sh"]
        self.world.unit(name, script=_DEPLOY, arguments=arguments, labels=labels, files=files, idempotent=True, **spec)

    def _deploy(self) -> None:
        self.push_with_workflows()
        self.nyl("state", "init", "--all")
        for environment in ENVIRONMENTS:
            (self.cloud / environment).mkdir(parents=True)
            if environment in self.promoted:
                self.nyl("promote", PLATFORM)
            self.nyl("reconcile", "-e", environment)
