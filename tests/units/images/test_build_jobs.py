"""The arguments and directories that a builder receives. `scripts/soak images` checks their effect on Docker."""

from pathlib import Path

import pytest

from nyl.git.trees import TreeListing
from nyl.units.images.buildah_builder import buildah_options
from nyl.units.images.buildx_builder import buildx_options
from nyl.units.images.staged_inputs import missing_ignore_file, stage
from tests.units.images.bench import ImageBench, job


@pytest.fixture
def image(tmp_path: Path) -> ImageBench:
    return ImageBench(tmp_path, "example.com", variables={})


@pytest.mark.parametrize(
    ("instruction", "variables", "is_dated"),
    [
        ("WORKDIR /app", {}, False),
        ("# ARG SOURCE_DATE_EPOCH", {}, False),
        ("RUN SOURCE_DATE_EPOCH=0 make", {}, False),
        ("ARG SOURCE_DATE_EPOCH", {}, True),
        ("  arg A=1 \\\r\n# the date\r\n  SOURCE_DATE_EPOCH=0", {}, True),
        ("WORKDIR /app", {"SOURCE_DATE_EPOCH": "0"}, True),
    ],
)
def test_buildx_gets_a_date_only_on_request(
    image: ImageBench, instruction: str, variables: dict[str, str], is_dated: bool
) -> None:
    image.variables = variables
    with job(image.write("Dockerfile", f"FROM scratch\n{instruction}\n")) as build:
        options = buildx_options(build, push=True)
    assert ("SOURCE_DATE_EPOCH=0" in options) is is_dated
    assert options[-1].endswith("store=false,rewrite-timestamp=true" if is_dated else "unpack=false")


@pytest.mark.parametrize(
    ("declared", "arguments", "passed"),
    [
        ("OTHER", {}, []),
        ("NYL_BUILD_COMMIT=unknown", {}, ["NYL_BUILD_COMMIT=abc"]),
        ("NYL_BUILD_COMMIT", {"NYL_BUILD_COMMIT": "own"}, ["NYL_BUILD_COMMIT=own"]),
    ],
)
def test_a_declared_argument_receives_the_contexts_commit(
    image: ImageBench, declared: str, arguments: dict[str, str], passed: list[str]
) -> None:
    with job(image.write("Dockerfile", f"FROM scratch\nARG {declared}\n"), buildArgs=arguments) as build:
        build.context.commits = {"": "def", "/context": "abc"}
        for options in (buildx_options(build, push=True), buildah_options(build, None, image.folder)):
            assert [word for word in options if word.startswith("NYL_")] == passed


def test_a_directory_whose_files_are_ignored_is_staged_empty(image: ImageBench) -> None:
    committed = ("context/log/old/1", "context/tmp/1", "context/var/run/.gitkeep", "context2/other/1")
    listing = TreeListing("".join(f"100644 {'0' * 40}\t{path}\0" for path in committed).encode())
    with job(image.write(".dockerignore", "log/*\ntmp\n**/.*\nDockerfile\n")) as build:
        build.context.roots = {"/context": image.folder}
        build.context.listings = {"/context": listing}
        staged = stage(build.spec, build.context).context
        assert {str(path.relative_to(staged)) for path in staged.rglob("*")} == {"log", "var", "var/run"}


@pytest.mark.parametrize(
    ("dockerfile", "existing", "missing"),
    [
        ("api/Dockerfile", ".dockerignore", "api/Dockerfile.dockerignore"),
        ("api/Dockerfile", "api/Dockerfile.dockerignore", None),
        ("api/Dockerfile", "api/Dockerfile.containerignore", None),
        ("Dockerfile", "main", None),
        ("../docker/Dockerfile", "main", None),
    ],
)
def test_only_a_dockerfile_in_a_subdirectory_needs_its_own_ignore_file(
    image: ImageBench, dockerfile: str, existing: str, missing: str | None
) -> None:
    with job(image.write(dockerfile).write(existing), dockerfile=dockerfile) as build:
        assert missing_ignore_file(build.spec, build.context) == missing
