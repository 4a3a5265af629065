"""Build OciImage units with buildx, and run nyl's own image, on a real Docker engine."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.servers.base_image import import_base_image
from tests.support.servers.docker_engine import DockerEngine, docker_engine
from tests.support.servers.image_registry import image_registry
from tests.support.servers.registry_front import registry_front
from tests.support.tools import tofu
from tests.support.worlds.declarations import command, resource, shell
from tests.support.worlds.world import World
from tests.units.images.bench import ImageBench, receipt
from tests.units.images.stub import BUILDX

ROOT = Path(__file__).parents[3]
UNITS = "units.gitops.nyl/v1"
UID = 4321
"""A uid without an account in the image."""
DOCKERFILE = """
FROM {base} AS build
ARG GREETING NYL_BUILD_COMMIT
COPY log /log
RUN test -n "$NYL_BUILD_COMMIT" && rmdir /log
RUN --mount=type=secret,id=token tee /token < /run/secrets/token && echo "$GREETING" > /greeting
FROM scratch AS runtime
COPY --from=build /greeting /token /
COPY main *.md /
FROM scratch
COPY missing /
"""
USES_SSH = """
ssh-keygen -q -t ed25519 -N '' -f ~/key
scp ~/key ~/copy
ssh -G example.invalid | grep -x 'userknownhostsfile /tmp/.ssh/known_hosts.*'
test ! -w /etc/passwd
"""


@pytest.fixture(scope="module")
def engine() -> Iterator[DockerEngine]:
    with docker_engine() as running:
        yield running


@pytest.fixture(scope="module")
def base(engine: DockerEngine) -> str:
    """An image that only the engine has. Its name directs attempts to pull it to the local registry."""
    name = f"{image_registry().address}/python"
    import_base_image(engine, name)
    return name


@pytest.fixture
def image(engine: DockerEngine, tmp_path: Path) -> ImageBench:
    return ImageBench(tmp_path, image_registry().address, variables=engine.environ)


@pytest.mark.long
def test_derived_nyl_image_reconciles_as_a_user_without_an_account(
    engine: DockerEngine, base: str, tmp_path: Path
) -> None:
    build_derived_image(engine, base, tmp_path / "derived")
    world = World(tmp_path, remote=False).environment().write("ssh.sh", shell(USES_SSH))
    world.write("units/ssh.yaml", command("ssh", ["./ssh.sh"], files=["ssh.sh"]))
    world.write("network/main.tf", 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "network" {}\n')
    network = {"source": {"path": "network"}, "backend": {"path": "/tmp/network.tfstate"}}
    world.write("units/network.yaml", resource(UNITS, "OpenTofu", "network", network))
    world.write("units/sum.yaml", resource("checksum.example.com/v1", "Checksum", "sum", {"folder": "network"}))
    world.initialise()
    subprocess.run(["chown", "-R", f"{UID}:{UID}", world.root], check=True)

    line = code_block("docs/integrations/ci.md", "docker run")
    result = subprocess.run(
        ["sh", "-c", f"id() {{ echo {UID}; }}\n{line}"],
        cwd=world.root,
        env=world.environ | engine.environ,
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert re.findall(r"^(\w+) +\w+ +executed", result.stdout, re.MULTILINE) == ["network", "ssh", "sum"]


def test_image_is_rebuilt_only_when_a_file_changes(engine: DockerEngine, base: str, world: World) -> None:
    registry = image_registry()
    secrets = {"NYL_SECRET_USER": "alice", "NYL_SECRET_PASSWORD": "correct-horse", "NYL_SECRET_TOKEN": "hunter22"}
    world.environ |= engine.environ | secrets
    world.environment().write("nyl.toml", '[secrets]\nprovider = "env"\n')
    world.write("web/Dockerfile", DOCKERFILE.format(base=base)).write("web/main", "one")
    world.write("web/kept.md", "kept").write("web/notes.md", "ignored").write("web/log/.gitkeep", "")
    world.write("web/.containerignore", "notes.md\nlog/*\n").write("web/.dockerignore", "*.md\n")

    def build() -> dict[str, bytes]:
        result = world.reconcile()
        assert result.verdicts() == {"web": "executed"}
        assert "hunter22" not in result.stdout + result.stderr
        digest = world.nyl("get", "artifact", "web/image", "-e", "dev", "--pointer", "/digest").stdout.strip()
        assert digest == registry.digest(world.tmp.name, "dev")
        return registry.files(world.tmp.name, digest)

    with registry_front(registry) as front:
        front.users, front.bearer = {"alice": "correct-horse"}, True
        spec = {
            "context": {"path": "web"},
            "repository": f"{front.host}/{world.tmp.name}",
            "target": "runtime",
            "tags": ["dev"],
            "buildArgs": {"GREETING": "two words"},
            "buildSecrets": {"token": "token"},
            "registryAuth": {front.host: {"usernameSecret": "user", "passwordSecret": "password"}},
            "env": {"passthrough": ["DOCKER_HOST", "DOCKER_CONFIG"]},
        }
        world.write("units/web.yaml", resource(UNITS, "OciImage", "web", spec)).initialise()
        files = {"greeting": b"two words\n", "token": b"hunter22", "main": b"one", "kept.md": b"kept"}
        assert build() == files

        front.seen.clear()
        assert world.reconcile().verdicts() == {"web": "current"}
        assert front.seen == []

        world.write("web/main", "two").commit()
        assert build() == files | {"main": b"two"}


@pytest.mark.long
def test_reapplying_pulls_the_base_image(engine: DockerEngine, image: ImageBench) -> None:
    registry = image_registry()
    image.write("version", "old").executed(tags=["base"], **BUILDX)
    engine.docker("pull", f"{image.repository}:base")
    image.write("version", "new").executed(tags=["next"], **BUILDX)
    first = image.write("Dockerfile", f"FROM {image.repository}:base\n").executed(**BUILDX)
    registry.retag(image.name, "base", "next")
    second = image.executed(receipt(first), **BUILDX)
    assert [registry.files(image.name, built["digest"])["version"] for built in (first, second)] == [b"old", b"new"]
    assert not image.context.warnings


def test_reapplying_repeats_cached_steps_on_a_local_base_image(base: str, image: ImageBench) -> None:
    image.write("Dockerfile", f"FROM {base}\nRUN head -c 16 /dev/urandom > /id\nFROM scratch\nCOPY --from=0 /id /\n")
    first = image.executed(**BUILDX)
    second = image.executed(receipt(first), **BUILDX)
    assert len({image_registry().files(image.name, built["digest"])["id"] for built in (first, second)}) == 2
    (warning,) = image.context.warnings
    assert f"{base}:latest could not be pulled" in warning.message


def test_failed_step_is_reported(base: str, image: ImageBench) -> None:
    failed = image.write("Dockerfile", f"FROM {base}\nRUN exit 3\n").failed(**BUILDX)
    assert failed.retryable
    assert re.fullmatch(r"docker buildx build exited with code 1: ERROR: .*exit 3.*exit code: 3", failed.message)


def build_derived_image(engine: DockerEngine, base: str, directory: Path) -> None:
    """Build nyl's Dockerfile and the manual's derived one, with substitutes for the images that they would pull."""
    shutil.copytree(ROOT / "examples/driver-package", directory / "driver")
    shutil.copy(tofu(), directory)

    def build(name: str, dockerfile: str, context: Path) -> None:
        (directory / "Dockerfile").write_text(dockerfile)
        engine.docker("buildx", "build", "--tag", name, "--file", directory / "Dockerfile", context)

    build("nyl", re.sub(r"(?m)^FROM \S+", f"FROM {base}", (ROOT / "Dockerfile").read_text()), ROOT)
    assert engine.docker("run", "--rm", "--entrypoint", "id", "nyl", "-u") == "1001\n"
    build(f"{base}-tofu", "FROM scratch\nCOPY tofu /usr/local/bin/\n", directory)
    derived = code_block("docs/integrations/ci.md", "FROM nyl")
    build("nyl", re.sub(r"--from=\S+", f"--from={base}-tofu", derived), directory)


def code_block(page: str, start: str) -> str:
    (block,) = re.findall(rf"^```\w+\n({start}.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    return block
