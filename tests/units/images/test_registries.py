"""What registries answer, and what becomes of a unit: logins, rejections, tags."""

import base64
import json
import socket
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from nyl.core.canonical import digest_bytes
from nyl.units.driver import ReceiptFacts
from nyl.units.images.tagging import digest_tag
from nyl.units.outcomes import Failed, FailureCategory, Verified
from tests.support.servers.image_registry import ImageRegistry
from tests.support.servers.registry_front import RegistryFront, registry_front
from tests.units.images.bench import NO_RECEIPT, ImageBench, receipt
from tests.units.images.stub import BUILDX, pushes, with_stub

pytestmark = pytest.mark.tools

SECRETS = {"user": "alice", "password": "correct horse: battery"}
At = Callable[[str], ImageBench]


def auth(bench: ImageBench, **secrets: str) -> dict[str, object]:
    """Spec fields by which the bench's registry is logged in to."""
    bench.secrets = SECRETS | secrets
    return {"registryAuth": {bench.host: {"usernameSecret": "user", "passwordSecret": "password"}}}


def pushed(
    bench: ImageBench, front: RegistryFront, text: str = "", former: ReceiptFacts = NO_RECEIPT, **fields: object
) -> dict[str, Any]:
    """The image that an execution published whose builder pushed some image."""
    pushes(bench, front.behind.put(bench.name, text))
    return bench.executed(former, **fields, **BUILDX)


def guarded(front: RegistryFront, *, bearer: bool = False) -> None:
    front.users, front.bearer = {SECRETS["user"]: SECRETS["password"]}, bearer


@pytest.mark.parametrize("bearer", [False, True])
def test_secrets_log_builder_and_verification_in(front: RegistryFront, image_at: At, bearer: bool) -> None:
    guarded(front, bearer=bearer)
    image = image_at(front.host)
    published = image.executed(tags=["dev"], **auth(image))
    assert front.behind.digest(image.name, "dev") == published["digest"]
    assert image.verify(published, **auth(image)) == Verified(False)
    assert (f"TOKEN repository:{image.name}:pull,push" in front.seen) is bearer


def test_a_login_is_neither_shown_nor_left_behind(front: RegistryFront, image_at: At) -> None:
    guarded(front)
    image = image_at(front.host)
    seen: list[str] = []

    def look(method: str, path: str) -> None:
        seen.extend(
            each.read_text() for each in image.context.temporary.glob("logins/config.json") if _is_private(each)
        )

    front.before = look
    image.write("Dockerfile", "FROM scratch\nARG WHO\nLABEL who=$WHO\n")
    encoded = base64.b64encode(f"{SECRETS['user']}:{SECRETS['password']}".encode()).decode()
    failed = image.failed(buildArgs={"WHO": encoded}, target=encoded.rstrip("="), **auth(image))
    assert encoded in seen[0]
    assert encoded not in image.text + failed.message
    assert not image.context.temporary.exists()


def _is_private(file: Path) -> bool:
    return stat.S_IMODE(file.stat().st_mode) == 0o600 and stat.S_IMODE(file.parent.stat().st_mode) == 0o700


@pytest.mark.parametrize("bearer", [False, True])
def test_a_wrong_login_fails_before_anything_is_built(front: RegistryFront, image_at: At, bearer: bool) -> None:
    guarded(front, bearer=bearer)
    image = image_at(front.host)
    failed = image.failed(**auth(image, password="wrong"))
    assert (failed.category, failed.retryable) == (FailureCategory.CREDENTIALS, True)
    assert "registryAuth" in failed.message
    assert not image.lines


def test_no_login_is_a_matter_of_credentials(front: RegistryFront, image_at: At) -> None:
    guarded(front)
    assert image_at(front.host).failed().category is FailureCategory.CREDENTIALS


def test_a_login_that_may_not_push_is_reported_as_the_reason(front: RegistryFront, image_at: At) -> None:
    guarded(front)
    front.readers = {SECRETS["user"]}
    image = image_at(front.host)
    with_stub(image, "echo denied; exit 1")
    failed = image.failed(**auth(image), **BUILDX)
    assert (failed.category, failed.retryable) == (FailureCategory.CREDENTIALS, True)
    assert "code 1: denied; the registry denied push access" in failed.message


@pytest.mark.parametrize(("name", "value"), [("user", "a:b"), ("user", " "), ("password", "")])
def test_secrets_that_are_not_credentials_are_reported_by_their_keys(
    front: RegistryFront, image_at: At, name: str, value: str
) -> None:
    image = image_at(front.host)
    failed = image.failed(**auth(image, **{name: value}))
    assert failed.category is FailureCategory.CREDENTIALS
    assert f"(secret {name})" in failed.message


def test_the_machines_own_logins_are_used_without_registry_auth(front: RegistryFront, image_at: At) -> None:
    guarded(front)
    image = image_at(front.host)
    encoded = base64.b64encode(f"{SECRETS['user']}:{SECRETS['password']}".encode()).decode()
    file = image.folder / ".docker/config.json"
    file.parent.mkdir()
    file.write_text(json.dumps({"auths": {front.host: {"auth": encoded}}}))
    assert image.verify(pushed(image, front)) == Verified(False)


def test_a_credential_helper_is_queried_where_the_machine_has_one(front: RegistryFront, image_at: At) -> None:
    guarded(front)
    image = image_at(front.host)
    helper = image.folder / "stub/docker-credential-tests"
    helper.parent.mkdir()
    response = json.dumps({"Username": SECRETS["user"], "Secret": SECRETS["password"]})
    helper.write_text(f"#!/bin/sh\nread -r host\n[ \"$host\" = {front.host} ] && echo '{response}'\n")
    helper.chmod(0o755)
    image.write("config.json", json.dumps({"credHelpers": {front.host: "tests"}}), place=".docker")
    assert image.verify(pushed(image, front)) == Verified(False)


@pytest.fixture
def closed_port() -> Iterator[str]:
    """Reserve an address that rejects connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


def test_a_registry_that_is_down_is_queried_again_by_the_next_run(image_at: At, closed_port: str) -> None:
    image = image_at(closed_port)
    failed = image.failed()
    assert (failed.category, failed.retryable) == (FailureCategory.EXECUTION, True)
    assert f"{closed_port} cannot be reached: the connection failed (Connection refused)" in failed.message
    assert not image.lines
    verified = image.verify({"digest": f"sha256:{'0' * 64}", "platformDigests": {}})
    assert isinstance(verified, Failed)
    assert "cannot be reached" in verified.message


def test_a_push_that_the_registry_breaks_off_is_retryable(front: RegistryFront, image_at: At) -> None:
    front.before = lambda method, path: 500 if "/blobs/uploads" in path else None
    image = image_at(front.host)
    with_stub(image, "exit 1")
    failed = image.failed(**BUILDX)
    assert (failed.category, failed.retryable) == (FailureCategory.EXECUTION, True)
    assert "returned HTTP 500" in failed.message


def test_an_image_with_the_same_content_is_not_pushed_again(front: RegistryFront, image_at: At) -> None:
    front.immutable = True
    image = image_at(front.host)
    first = image.executed(tags=["v1"])
    front.seen.clear()
    assert image.executed(ReceiptFacts(drifted=True), tags=["v1"]) == first
    assert front.pushes() == []


def test_a_rebuild_succeeds_if_the_key_tag_is_immutable(front: RegistryFront, image_at: At) -> None:
    front.immutable = True
    image = image_at(front.host)
    first = image.executed()
    second = image.write("more").executed(receipt(first))
    assert front.behind.digest(image.name, digest_tag(second["digest"])) == second["digest"] != first["digest"]
    assert "still points to the previous build" in image.context.warnings[0].message


def test_an_image_for_another_architecture_is_not_reused_by_default(
    image: ImageBench, registry: ImageRegistry, monkeypatch: pytest.MonkeyPatch
) -> None:
    amd64, native = (registry.put(image.name, text) for text in ("amd64", "native"))
    registry.retag(image.name, image.tag("key"), amd64)
    pushes(image, native)
    for machine, digest in (("x86_64", amd64), ("aarch64", native)):
        monkeypatch.setattr("platform.machine", machine.__str__)
        assert image.executed(key="key", platforms=[], **BUILDX)["digest"] == digest


def test_an_immutable_tag_that_names_another_image_is_not_moved(front: RegistryFront, image_at: At) -> None:
    front.immutable = True
    image = image_at(front.host)
    first = pushed(image, front, "one", tags=["v1"])
    pushes(image, front.behind.put(image.name, "two"))
    failed = image.failed(receipt(first), tags=["v1"], **BUILDX)
    assert failed.retryable
    assert "rejected setting tag v1" in failed.message
    assert "returned HTTP 412" in failed.message
    assert front.behind.digest(image.name, "v1") == first["digest"]


def test_the_units_own_tags_follow_its_image(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    first = pushed(image, front, "one", tags=["dev"])
    second = pushed(image, front, "two", receipt(first), tags=["dev"])
    assert front.behind.digest(image.name, "dev") == second["digest"] != first["digest"]


def test_a_tag_from_an_unrecorded_execution_belongs_to_the_unit(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    lost = pushed(image, front, "one", tags=["dev"])
    front.behind.retag(image.name, image.tag(tags=["dev"], **BUILDX), lost["digest"])
    rebuilt = pushed(image, front, "two", ReceiptFacts(drifted=True), tags=["dev"])
    assert rebuilt["digest"] == front.behind.digest(image.name, "dev") != lost["digest"]


def test_another_writers_tag_stays_unless_it_may_be_moved(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    theirs = front.behind.put(image.name, "theirs")
    front.behind.retag(image.name, "latest", theirs)
    pushes(image, front.behind.put(image.name, "ours"))
    failed = image.failed(tags=["latest"], **BUILDX)
    assert failed.retryable
    assert theirs in failed.message
    assert "moveTags: true" in failed.message
    assert front.behind.digest(image.name, "latest") == theirs
    ours = pushed(image, front, "ours", tags=["latest"], moveTags=True)
    assert front.behind.digest(image.name, "latest") == ours["digest"]


def test_a_shared_tag_moves_if_the_unit_had_it_and_nyl_built_its_image(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    prod = pushed(image, front, "v2", tags=["latest"])
    pushed(image, front, "v3 in dev", receipt(prod), tags=["latest"])
    pushes(image, front.behind.put(image.name, "v1"))
    for other in ({"tags": []}, {"repository": "example.com/other"}):
        assert "was not moved" in image.failed(receipt(prod | other), tags=["latest"], **BUILDX).message
    rollback = pushed(image, front, "v1", receipt(prod), tags=["latest"])
    assert front.behind.digest(image.name, "latest") == rollback["digest"]
    front.behind.retag(image.name, "latest", front.behind.put(image.name, "another tool's"))
    assert "was not moved" in image.failed(receipt(rollback), tags=["latest"], **BUILDX).message


def test_a_rollback_takes_its_version_tag_back_from_a_later_build(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    first = pushed(image, front, "2.0", tags=["2.0"])
    pushed(image, front, "a later 2.0 in dev", receipt(first), tags=["2.0"])
    prod = pushed(image, front, "2.1", receipt(first), tags=["2.1"])
    pushed(image, front, "2.0", receipt(prod), tags=["2.0"])
    assert front.behind.digest(image.name, "2.0") == first["digest"]


def test_an_earlier_tag_that_another_tool_has_moved_is_a_conflict(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    first = pushed(image, front, "1.0", tags=["1.0"])
    second = pushed(image, front, "1.1", receipt(first), tags=["1.1"])
    front.behind.retag(image.name, "1.0", front.behind.put(image.name, "another tool's"))
    assert "was not moved" in image.failed(receipt(second), tags=["1.0"], **BUILDX).message


def test_environments_with_different_arguments_conflict_over_a_new_tag(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    both = receipt(pushed(image, front, "1.0", tags=["1.0"]))
    staging = pushed(image, front, "staging", both, tags=["1.1"], buildArgs={"STAGE": "staging"})
    pushes(image, front.behind.put(image.name, "prod"))
    assert "was not moved" in image.failed(both, tags=["1.1"], buildArgs={"STAGE": "prod"}, **BUILDX).message
    assert front.behind.digest(image.name, "1.1") == staging["digest"]


def test_a_version_that_only_another_environment_released_is_kept(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    both = receipt(pushed(image, front, "1.0.0", tags=["1.0.0"]))
    prod = pushed(image, front, "hotfix", both, tags=["1.0.1"])
    staging = pushed(image, front, "candidate", both, tags=["1.0.1-rc"])
    pushes(image, front.behind.put(image.name, "release"))
    assert "was not moved" in image.failed(receipt(staging), tags=["1.0.1"], **BUILDX).message
    assert front.behind.digest(image.name, "1.0.1") == prod["digest"]


def test_tags_are_set_in_their_order(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    digest = pushed(image, front, tags=["b", "a"])["digest"]
    assert front.pushes() == [digest_tag(digest), "b", "a"]


def test_a_registry_that_lost_what_was_pushed_is_reported(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    pushes(image, f"sha256:{'3' * 64}")
    failed = image.failed(**BUILDX)
    assert failed.retryable
    assert "was pushed, but was not found" in failed.message


@pytest.mark.parametrize("status", [404, 418])
def test_a_tag_that_cannot_be_set_for_other_reasons_is_reported(
    front: RegistryFront, image_at: At, status: int
) -> None:
    image = image_at(front.host)
    front.before = lambda method, path: status if method == "PUT" else None
    pushes(image, front.behind.put(image.name, "one"))
    assert f"returned HTTP {status} (REFUSED: not like this)" in image.failed(tags=["v1"], **BUILDX).message


@pytest.mark.parametrize("body", [b"<html>", b"[]", b"{}", b'{"manifests": 1}', b'{"manifests": [{}]}', b"[" * 100_000])
def test_a_response_that_is_not_a_manifest_is_retried_by_the_next_run(
    front: RegistryFront, image_at: At, body: bytes
) -> None:
    image = image_at(front.host)
    front.bodies[f"GET /v2/{image.name}/manifests/{image.tag(**BUILDX)}"] = body
    failed = image.failed(**BUILDX)
    assert (failed.category, failed.retryable) == (FailureCategory.EXECUTION, True)
    assert "returned an invalid manifest" in failed.message


def test_a_response_that_breaks_off_is_retried_by_the_next_run(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    published = pushed(image, front)
    front.breaks_off = {f"GET /v2/{image.name}/manifests/{published['digest']}"}
    for response in (image.failed(**BUILDX), image.verify(published, **BUILDX)):
        assert isinstance(response, Failed)
        assert (response.category, response.retryable) == (FailureCategory.EXECUTION, True)
        assert "returned an incomplete response" in response.message


def test_a_response_that_never_ends_is_not_read(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    front.bodies[f"GET /v2/{image.name}/manifests/{image.tag(**BUILDX)}"] = b" " * (17 << 20)
    assert "returned a response larger than 16 MiB" in image.failed(**BUILDX).message


def test_an_index_without_one_of_its_images_is_a_failure(front: RegistryFront, image_at: At) -> None:
    image, lost = image_at(front.host), f"sha256:{'3' * 64}"
    index = {"manifests": [{"platform": {"os": "linux", "architecture": "arm64"}, "digest": lost}]}
    body = json.dumps(index).encode()
    front.bodies[f"GET /v2/{image.name}/manifests/{digest_bytes(body)}"] = body
    pushes(image, digest_bytes(body))
    assert f"image {lost} is listed in the index, but was not found" in image.failed(**BUILDX).message


@pytest.mark.parametrize("body", [b"{}", b"[]", b"<html>", b"[" * 100_000])
def test_a_token_server_that_returns_no_token_is_reported(front: RegistryFront, image_at: At, body: bytes) -> None:
    guarded(front, bearer=True)
    front.bodies["GET /token"] = body
    image = image_at(front.host)
    failed = image.failed(**auth(image))
    assert (failed.category, failed.retryable) == (FailureCategory.EXECUTION, True)
    assert "returned HTTP 200 without the requested token" in failed.message


def test_a_manifest_that_has_another_digest_than_its_name_is_not_believed(front: RegistryFront, image_at: At) -> None:
    image = image_at(front.host)
    published = pushed(image, front)
    other = json.dumps(front.behind.manifest(image.name, front.behind.put(image.name, "other"))).encode()
    front.bodies[f"GET /v2/{image.name}/manifests/{published['digest']}"] = other
    verified = image.verify(published)
    assert isinstance(verified, Failed)
    assert "does not match digest" in verified.message


@pytest.mark.parametrize(
    ("realm", "reported"),
    [("http://registry.example.com/token", "a URL without TLS"), ("https://[registry/token", "an invalid URL")],
)
def test_credentials_go_to_no_token_server_in_plain_text(
    front: RegistryFront, image_at: At, realm: str, reported: str
) -> None:
    guarded(front, bearer=True)
    front.realm = realm
    image = image_at(front.host)
    assert f"returned {reported}" in image.failed(**auth(image)).message


@pytest.mark.parametrize("uploads", ["http://OTHER/v2/x", "https://[registry/v2/x"])
def test_a_login_is_sent_to_no_other_host_that_takes_uploads(
    front: RegistryFront, registry: ImageRegistry, image_at: At, uploads: str
) -> None:
    guarded(front)
    image = image_at(front.host)
    with_stub(image, "exit 1")
    with registry_front(registry) as other:
        front.uploads = uploads.replace("OTHER", other.host)
        failed = image.failed(**auth(image), **BUILDX)
        assert other.seen == []
    assert failed.message == "docker buildx build exited with code 1"
    assert [each for each in front.seen if each.startswith("POST")]


def test_the_units_proxy_is_used_unless_it_excepts_the_registry(
    front: RegistryFront, image_at: At, closed_port: str
) -> None:
    image = image_at(front.host)
    published = pushed(image, front)
    image.variables = {**image.variables, "HTTP_PROXY": f"http://{closed_port}"}
    assert isinstance(image.verify(published), Failed)
    image.variables = {**image.variables, "NO_PROXY": "example.com, 127.0.0.1"}
    assert image.verify(published) == Verified(False)


def test_a_receipt_without_an_image_cannot_be_verified(image: ImageBench) -> None:
    assert image.verify({}) == Failed(FailureCategory.EXECUTION, False, "the unit's receipt has no image artifact")
