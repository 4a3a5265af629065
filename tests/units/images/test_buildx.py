"""buildx features and faults that the engine in tests/scenarios/drivers/test_docker.py lacks, tested with a stub."""

import shlex
from collections.abc import Mapping
from typing import Any

import pytest

from nyl.units.images.buildx_builder import buildx_options
from nyl.units.outcomes import Failed, FailureCategory
from tests.units.images.bench import ImageBench, job
from tests.units.images.stub import BUILDX, with_stub

pytestmark = pytest.mark.tools


@pytest.mark.parametrize(
    ("fields", "options"),
    [
        ({}, "--platform linux/amd64"),
        ({"platforms": ["linux/amd64", "linux/arm64/v8"]}, "--platform linux/amd64,linux/arm64/v8"),
        ({"builder": {"ssh": True}}, "--platform linux/amd64 --ssh default"),
        ({"contexts": {"shared": {"path": "."}}}, "--platform linux/amd64 --build-context shared=STAGED/1"),
        (
            {"cache": {"from": ["type=gha", "r/cache"], "to": ["type=gha,mode=max"]}},
            "--platform linux/amd64 --cache-from type=gha --cache-from r/cache --cache-to type=gha,mode=max",
        ),
    ],
)
def test_options(image: ImageBench, fields: Mapping[str, Any], options: str) -> None:
    image.write("x", "", place="shared")
    with job(image, **{**BUILDX, **fields}) as made:
        directory = made.context.temporary
        text = " ".join(buildx_options(made, push=True))
        start = (
            "--progress plain --provenance=false --sbom=false "
            f"--file {directory}/image/build/Dockerfile --metadata-file {directory}/metadata.json "
        )
        end = f" --output type=image,name={made.reference},push=true,unpack=false"
        assert text.startswith(start)
        assert text.endswith(end)
        reported = text.removeprefix(start).removesuffix(end).replace(f"{directory}/image", "STAGED")
        assert reported == options


def test_buildx_receives_only_a_requested_date_as_a_variable(image: ImageBench) -> None:
    directory = with_stub(image, "exit 1")
    image.failed(**BUILDX)
    assert "SOURCE_DATE_EPOCH" not in (directory / "environment").read_text()
    image.failed(buildArgs={"SOURCE_DATE_EPOCH": 7}, **BUILDX)
    assert "SOURCE_DATE_EPOCH=7\n" in (directory / "environment").read_text()


def test_logins_are_docker_s_configuration_next_to_the_users_plugins_and_builders(image: ImageBench) -> None:
    directory = with_stub(image, "exit 1")
    image.write("cli-plugins/docker-buildx", "", place=".docker").write("config.json", "{}", place=".docker")
    image.secrets = {"u": "alice", "p": "hunter22"}
    image.failed(registryAuth={image.host: {"usernameSecret": "u", "passwordSecret": "p"}}, **BUILDX)
    environment = dict(each.split("=", 1) for each in (directory / "environment").read_text().splitlines())
    assert environment["DOCKER_CONFIG"].endswith("/logins")
    assert environment["BUILDX_CONFIG"] == str(image.folder / ".docker/buildx")
    assert (directory / "config").read_text().split() == ["cli-plugins", "config.json"]


@pytest.mark.parametrize(
    ("error", "after", "reason"),
    [
        ("no such stage", "View build details: docker-desktop://build", "no such stage"),
        (
            "unsupported frontend capability moby.buildkit.frontend.contexts",
            "",
            "unsupported frontend capability moby.buildkit.frontend.contexts; for `spec.contexts`, upgrade to "
            "Docker 23 or start the Dockerfile with `# syntax=docker/dockerfile:1`",
        ),
        (
            "Cache export is not supported for the docker driver.",
            "Switch to a different driver.\nLearn more at https://docs.docker.com/go/build-cache-backends/",
            "Cache export is not supported for the docker driver; create a builder with `docker buildx create --use "
            "--driver docker-container`, or in GitHub Actions with docker/setup-buildx-action",
        ),
    ],
)
def test_a_failed_build_reports_its_error_line(image: ImageBench, error: str, after: str, reason: str) -> None:
    with_stub(image, f"echo '#5 ERROR: step\nERROR: {error}\n{after}' >&2; exit 17")
    assert image.failed(**BUILDX) == Failed(
        FailureCategory.EXECUTION, True, f"docker buildx build exited with code 17: ERROR: {reason}"
    )


@pytest.mark.parametrize(
    ("cache", "variables", "warnings"),
    [
        ("mode=max,type=gha", (), 1),
        ("type=gha", ("ACTIONS_RUNTIME_TOKEN",), 1),
        ("type=gha", ("ACTIONS_RUNTIME_TOKEN", "ACTIONS_RESULTS_URL"), 0),
        ("type=gha,url=x", ("ACTIONS_RUNTIME_TOKEN",), 0),
        ("type=inline", (), 0),
    ],
)
def test_a_github_cache_without_the_runners_variables_is_reported(
    image: ImageBench, cache: str, variables: tuple[str, ...], warnings: int
) -> None:
    image.variables = dict.fromkeys(variables, "x")
    with_stub(image, "exit 1")
    image.failed(cache={"to": [cache]}, **BUILDX)
    assert ["`ACTIONS_*`" in warning.fix for warning in image.context.warnings] == [True] * warnings


@pytest.mark.parametrize("text", ["", "not json", "[]", "{}", '{"containerimage.digest": "latest"}'])
def test_a_metadata_file_without_a_digest_is_a_failure(image: ImageBench, text: str) -> None:
    with_stub(image, f'printf %s {shlex.quote(text)} > "$metadata"' if text else ":")
    failed = image.failed(**BUILDX)
    assert (failed.category, failed.started) == (FailureCategory.OUTPUTS, True)


def test_docker_without_buildx_is_reported(image: ImageBench) -> None:
    with_stub(image, "", version="exit 1")
    failed = image.failed(**BUILDX)
    assert (failed.category, failed.retryable) == (FailureCategory.START, True)
    assert "has no buildx" in failed.message
    assert not failed.started


@pytest.mark.parametrize(("builder", "program"), [({}, "docker"), ({"tool": "buildah"}, "buildah")])
def test_a_builder_that_does_not_exist_is_reported(image: ImageBench, builder: dict[str, str], program: str) -> None:
    image.variables = {**image.variables, "PATH": "/nowhere"}
    failed = image.failed(builder=builder)
    assert (failed.category, failed.retryable) == (FailureCategory.START, True)
    assert failed.message.startswith(f"{program} was not found on PATH")
