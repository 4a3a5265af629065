"""Builds that need a current Docker. pytest collects this file only for `scripts/soak images`."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from scripts.soaking.releases import installed
from tests.support.manual import ROOT, code_block
from tests.support.process.processes import Invocation, run_nyl
from tests.support.servers.base_image import push_shell_image
from tests.support.servers.docker_engine import STORE, DockerEngine, docker_engine
from tests.support.servers.image_registry import image_registry, started
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

GUIDE = "docs/guide/images.md"
NAME = "{{ environment.metadata.name }}"
DOCKERFILE = "FROM {registry}/shell\nWORKDIR /app\nRUN head -c 16 /dev/urandom > dependencies\nCOPY main .\n"
needs_containerd = pytest.mark.only_if(STORE == "containerd", reason="the classic image store lacks this feature")


class Shop(World):
    """A project with the image `web`, whose dependencies differ each time that they are installed."""

    def __init__(self, tmp: Path, engine: DockerEngine) -> None:
        super().__init__(tmp)
        self.environ |= engine.environ
        self.registry = image_registry()
        self.name = tmp.name.replace("_", "").lower()
        self.repository = f"{self.registry.address}/{self.name}"
        self.environment().write("web/Dockerfile", DOCKERFILE.format(registry=self.registry.address))

    def image(self, **spec: Any) -> World:
        defaults = {"context": {"path": "web"}, "repository": self.repository, "env": {"optional": ["DOCKER_*"]}}
        unit = resource("units.gitops.nyl/v1", "OciImage", "web", defaults | spec, {"role": "build"})
        return self.write("units/web.yaml", unit)

    def change(self, text: str) -> str:
        """Commit a new source file, with a later date than the previous commit's."""
        self.environ["GIT_COMMITTER_DATE"] = f"{int(self.git('log', '-1', '--format=%ct')) + 1} +0000"
        return self.write("web/main", text).commit()

    def deploy(self, environment: str = "dev", *options: str) -> str:
        self.reconcile("-e", environment, *options)
        query = ("get", "artifact", "web/image", "--pointer", "/digest", "--allow-stale")
        return self.nyl(*query, "-e", environment).stdout.strip()

    def run_version(self, version: str, *arguments: str) -> Invocation:
        """Run a command with an earlier release of nyl."""
        program = installed(version) / ".venv/bin/nyl"
        return run_nyl(program, arguments, cwd=self.project, environ=self.environ, exits=(0,))

    def release(self, text: str) -> list[str]:
        """Deploy a new source file to `dev`, and return the image's layers."""
        self.change(text)
        return [layer["digest"] for layer in self.registry.manifest(self.name, self.deploy())["layers"]]


@pytest.fixture(scope="module")
def engine() -> Iterator[DockerEngine]:
    with docker_engine() as running:
        version, _, status = running.docker("info", "--format", "{{.ServerVersion}} {{.DriverStatus}}").partition(".")
        assert int(version) >= 28
        assert ("containerd" in status) is (STORE == "containerd")
        push_shell_image(running, f"{image_registry().address}/shell")
        yield running


@pytest.fixture
def shop(tmp_path: Path, engine: DockerEngine) -> Shop:
    return Shop(tmp_path, engine)


def test_a_source_change_keeps_the_cached_layers(shop: Shop) -> None:
    shop.image().initialise()
    first = shop.release("one")
    second = shop.release("two")
    assert set(second) - set(first) == {second[-1]}


@needs_containerd
def test_an_empty_engine_uses_the_guides_registry_cache(shop: Shop) -> None:
    recipe = code_block(GUIDE, "spec:\n  cache:").replace("registry.example.com/web", shop.repository)
    shop.image(**yaml.safe_load(recipe)["spec"]).initialise()
    first = shop.release("one")
    with docker_engine() as empty:
        shop.environ |= empty.environ
        second = shop.release("two")
    assert set(second) - set(first) == {second[-1]}


@needs_containerd
def test_two_platforms_build_with_a_named_context(shop: Shop) -> None:
    shop.write("web/Dockerfile", "FROM scratch\nCOPY --from=lib file /\n").write("lib/file", "shared")
    shop.image(platforms=["linux/amd64", "linux/arm64"], contexts={"lib": {"path": "lib"}}).initialise()
    images = shop.registry.manifest(shop.name, shop.deploy())["manifests"]
    assert [shop.registry.files(shop.name, image["digest"]) for image in images] == [{"file": b"shared"}] * 2


def test_a_requested_date_is_the_images(shop: Shop) -> None:
    shop.image(buildArgs={"SOURCE_DATE_EPOCH": 60}).write("web/main", "dated").initialise()
    digest = shop.deploy()
    assert shop.registry.config(shop.name, digest)["created"] == "1970-01-01T00:01:00Z"
    if STORE == "containerd":
        assert shop.registry.file_dates(shop.name, digest) == {60}


def test_the_context_is_the_one_that_docker_sends(shop: Shop, engine: DockerEngine) -> None:
    paths = "log/.gitkeep log/old/1 tmp/1 var/a/b/1 docs/api/a.md vendor/a/1 vendor/b/kept vendor/c/d/a.md"
    for path in paths.split():
        shop.write(f"web/{path}", "")
    shop.write("web/.dockerignore", "log/*\ntmp\nvar/**\nvendor\n!**/kept\n!vendor/c\n**/*.md\n")
    shop.image().write("web/Dockerfile", "FROM scratch\nCOPY . /\n").initialise()
    shop.write("copy/Dockerfile", f"FROM {shop.repository}@{shop.deploy()}\n")

    def contents(context: str) -> set[Path]:
        output = shop.tmp / context
        engine.docker("buildx", "build", "--output", output, shop.project / context)
        return {path.relative_to(output) for path in output.rglob("*")}

    assert contents("copy") == contents("web") > {Path("log")}


def test_the_guides_list_limits_the_inputs_and_the_commit_is_not_one(shop: Shop) -> None:
    ignore_file = "services/api/Dockerfile.dockerignore"
    shop.write("services/api/Dockerfile", f"FROM scratch\nCOPY libs /\n{code_block(GUIDE, 'ARG')}")
    shop.write("libs/shared/code", "").write("libs/shared/dev.env", "")
    shop.image(context={"path": "."}, dockerfile="services/api/Dockerfile").initialise()
    assert shop.reconcile().stderr.count(ignore_file) == 1
    commit = shop.write(ignore_file, code_block(GUIDE, "*")).commit()
    assert f"create {ignore_file}" not in shop.reconcile().stderr
    shop.write("README.md", "edited").commit()
    digest = shop.deploy()
    assert list(shop.registry.config(shop.name, digest)["config"]["Labels"].values()) == [commit]
    assert list(shop.registry.files(shop.name, digest)) == ["shared/code"]


def test_latest_stops_neither_a_rollback_nor_the_fix(shop: Shop, engine: DockerEngine) -> None:
    def release(*options: str) -> str:
        digest = shop.deploy("dev")
        engine.docker("system", "prune", "--all", "--force")
        assert shop.deploy("prod", *options) == digest == shop.registry.digest(shop.name, "latest")
        return digest

    shop.image(tags=["latest", NAME]).environment("prod").initialise("dev", "prod")
    good = shop.change("v1")
    first = release()
    shop.change("v2")
    release()
    shop.release("v3")
    assert shop.deploy("prod", "--source", good) == first == shop.registry.digest(shop.name, "latest")
    shop.change("fix")
    assert release("--end-rollback") != first


def test_the_recipes_copy_keeps_the_digest_and_rolls_back(shop: Shop) -> None:
    other = started(shop.tmp / "other-registry")
    recipe = (ROOT / "examples/recipes/copy.yaml").read_text("utf-8").replace("prod.example.com", other.address)
    shop.write("units/copy.yaml", recipe.replace("{name: copy}", "{name: copy, labels: {role: copy}}"))
    values = {"image": {"select": {"unit": "web", "artifact": "image", "pointer": "/reference"}}}
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "values": values}
    shop.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    source = {"fromPromotion": {"path": "release"}}
    shop.environment("prod", unitSelector={"matchLabels": {"role": "copy"}}, source=source)
    shop.image().environment(unitSelector={"matchLabels": {"role": "build"}}).initialise("dev", "prod")

    def promote(digest: str, *options: str) -> None:
        shop.nyl("promote", "release", *options)
        shop.reconcile("-e", "prod")
        assert shop.nyl("get", "output", "copy/image", "-e", "prod").stdout.strip() == f"{other.address}/web@{digest}"
        assert other.files("web", digest) == shop.registry.files(shop.name, digest)

    good = shop.change("v1")
    first = shop.deploy()
    promote(first)
    shop.change("v2")
    promote(shop.deploy())
    promote(first, "--revision", good, "--reason", "Roll back")


@pytest.mark.only_if(STORE == "classic", reason="0.6.0 cannot build with the containerd image store of Docker 28")
def test_an_upgrade_builds_nothing_and_a_rollback_deploys_the_earlier_digest(shop: Shop, engine: DockerEngine) -> None:
    def run_release(*arguments: str) -> None:
        engine.docker("system", "prune", "--all", "--force")
        shop.run_version("0.6.0", *arguments)

    shop.image(tags=[NAME]).environment("prod").commit()
    run_release("state", "init", "--all")
    earlier: dict[str, str] = {}
    for version in ("v1", "v2"):
        shop.git("tag", version, shop.change(version))
        for environment in ("dev", "prod"):
            run_release("reconcile", "-e", environment)
            earlier.setdefault(environment, shop.registry.digest(shop.name, environment))
    assert earlier["dev"] != earlier["prod"]

    shop.environ["DOCKER_HOST"] = f"unix://{shop.tmp}/missing"  # any build fails
    for environment, digest in earlier.items():
        assert shop.reconcile("-e", environment).verdicts(environment) == {"web": "current"}
        assert shop.deploy(environment, "--source", "v1") == digest == shop.registry.digest(shop.name, environment)


def test_0_7_0_shares_a_state_with_earlier_tags(shop: Shop) -> None:
    def reconcile_with_0_7_0() -> set[str]:
        return set(shop.run_version("0.7.0", "reconcile", "-e", "dev", "-o", "json").verdicts().values())

    shop.unit("deploy", values={"image": {"fromUnit": {"unit": "web", "artifact": "image", "pointer": "/reference"}}})
    shop.image(tags=["1.0"]).write("web/main", "v1").commit()
    shop.run_version("0.7.0", "state", "init", "--all")
    assert reconcile_with_0_7_0() == {"executed"}
    assert shop.reconcile().verdicts() == {"web": "current", "deploy": "current"}

    shop.image(tags=["1.1"])
    shop.release("v2")
    query = ("get", "artifact", "web/image", "-e", "dev", "--pointer", "/earlierTags/0")
    assert shop.run_version("0.7.0", *query).stdout.strip() == "1.0"
    assert reconcile_with_0_7_0() == {"current"}
    shop.change("v3")
    assert reconcile_with_0_7_0() == {"executed"}
