"""A shop whose fake services record the release that they run, and a team that operates it.

`dev` and `staging` follow the main branch, and `production` is promoted from `staging`. All units are declared in one
YAML file. Each service receives its release, a number that only grows, in another way:

    api, mailer   an image's tag in the unit's own document
    cron          a field of that document whose name does not suggest a version
    queue         a file
    web           the output of `build`, with another digest in `dev` than in `staging`, which promotes it
    worker        a tag that each environment pins

The scripts append each release that they deploy to `live/ENVIRONMENT/SERVICE`. Nothing here reads nyl's state.
"""

from dataclasses import dataclass

from tests.support.worlds.declarations import command, from_unit, resource, shell
from tests.support.worlds.world import World

STAGES = ("dev", "staging", "production")
SERVICES = ("api", "mailer", "cron", "queue", "build", "web", "worker")
PATH = "release"

_DEPLOY = """
    record="${HOME%/*}/live/$NYL_ENVIRONMENT/$SERVICE"
    release=${IMAGE:-${MINUTE:-$(cat "$SERVICE.txt")}}
    release=${release%@*}
    release=${release##*.}
    if [ -e "$record.broken" ]; then
        touch "$record.failed"
        exit 7
    fi
    rm -f "$record.failed"
    echo "$release" >> "$record"
    if [ "$SERVICE" = build ]; then
        digest=$(echo "$NYL_ENVIRONMENT $release" | git hash-object --stdin)
        echo "{\\"image\\": \\"registry.example/web:1.$release@sha256:$digest\\"}" > "$NYL_OUTPUTS"
    fi
"""


@dataclass(frozen=True)
class Commit:
    """A commit on the main branch. `releases` has each service's release by environment and service."""

    id: str
    title: str
    releases: dict[tuple[str, str], int]
    names: dict[str, str]
    """Each service's unit."""
    edited: frozenset[str]
    """The services whose document, files or environment the commit has changed."""


class Shop(World):
    """The project, its commits and its services."""

    def open(self):
        self.releases = {(stage, service): 0 for stage in STAGES for service in SERVICES}
        del self.releases["production", "build"]
        self.names = {service: service for service in SERVICES}
        self.commits = []
        for stage in STAGES:
            (self.tmp / "live" / stage).mkdir(parents=True)
        values = {"image": {"select": {"unit": "build", "output": "image"}}}
        path = {"from": {"environment": "staging"}, "to": {"environment": "production"}, "values": values}
        self.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", PATH, path))
        self.write("nyl.toml", '[github]\nstages = ["dev", "staging"]\n').write("deploy.sh", shell(_DEPLOY))
        self._merge("Open the shop", SERVICES)
        self.nyl("state", "init", "--all")
        return self

    # Commits

    def release(self, service):
        """Release a service for all stages. A release of `build` is also one of `web`."""
        edited = ("build", "web") if service == "build" else (service,)
        number = self.releases["dev", service] + 1
        self.releases |= {key: number for key in self.releases if key[1] in edited}
        self._merge(f"{service}: release {number}", edited)

    def pin(self, *stages):
        """In one commit, pin a new `worker` in `dev`, and the previous stage's old tag in a later one."""
        before = dict(self.releases)
        for stage in stages:
            earlier = STAGES[max(STAGES.index(stage) - 1, 0)]
            self.releases[stage, "worker"] = before[earlier, "worker"] + (stage == "dev")
        self._merge(f"worker: pin in {', '.join(stages)}", SERVICES)

    def rename(self, service):
        self.names[service] = f"shop-{service}"
        self._merge(f"Rename {service}", (service,))

    def edit_readme(self):
        self.write("README.md", f"Edition {len(self.commits)}\n")
        self._merge("Fix a typo in the README", ())

    def _merge(self, title, edited):
        for stage in STAGES:
            self._declare_environment(stage)
        for service in ("queue", "build"):
            self.write(f"{service}.txt", f"{self.releases['dev', service]}\n")
        self.write("units.yaml", "---\n".join(map(self._document, SERVICES)))
        self.commits.append(Commit(self.commit(title), title, dict(self.releases), dict(self.names), frozenset(edited)))

    def _declare_environment(self, stage):
        values = {"worker": f"1.{self.releases[stage, 'worker']}", "web": from_unit("build", "image")}
        if stage != "production":
            self.environment(stage, values=values)
            return
        values["web"] = {"fromPromotion": {"path": PATH, "value": "image"}}
        selector = {"matchLabels": {"role": "service"}}
        self.environment(stage, values=values, unitSelector=selector, source={"fromPromotion": {"path": PATH}})

    def _document(self, service):
        number = self.releases["dev", service]
        values = {"SERVICE": service, "HOST": service + ".{{ environment.metadata.name }}.example"}
        spec = {"files": ["deploy.sh"], "idempotent": True, "env": {"values": values}}
        match service:
            case "api" | "mailer":
                values["IMAGE"] = "{{ environment.metadata.name }}" + f".example/{service}:1.{number}"
            case "cron":
                values["MINUTE"] = str(number)
            case "queue":
                spec["files"].append("queue.txt")
            case "build":
                spec["files"].append("build.txt")
                spec["outputs"] = {"image": {"type": "string"}}
            case "web":
                values["IMAGE"] = "{{ values.web | native }}"
            case "worker":
                values["IMAGE"] = "registry.example/worker:{{ values.worker }}"
        if self.names[service] != service:
            spec["movedFrom"] = service
        labels = {"role": "builder" if service == "build" else "service"}
        return command(self.names[service], ["./deploy.sh"], labels, **spec)

    # Services

    def deployments(self):
        """Return the releases that each service has really deployed, by environment and service."""
        files = {key: self._file(*key, "") for key in self.releases}
        return {key: list(map(int, file.read_text().split())) for key, file in files.items() if file.exists()}

    def running(self):
        """Return the release that each service really runs."""
        return {key: releases[-1] for key, releases in self.deployments().items()}

    def has_failed(self, stage, service):
        """Return whether a service's last attempt has failed."""
        return self._file(stage, service, ".failed").exists()

    def breaker(self, stage, service):
        """Return the file that makes a service's deployments fail while it exists."""
        return self._file(stage, service, ".broken")

    def _file(self, stage, service, suffix):
        return self.tmp / "live" / stage / f"{service}{suffix}"
