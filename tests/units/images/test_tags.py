"""Which tags are set."""

from pathlib import Path

import pytest

from nyl.units.images.tagging import TagAction, key_tag, shared_key_tag, tag_action
from tests.units.images.bench import ImageBench

NEW, OLD, THEIRS = "sha256:1", "sha256:2", "sha256:3"


@pytest.mark.parametrize(
    ("named", "own", "move", "action"),
    [
        (None, (), False, TagAction.SET),
        (NEW, (), False, TagAction.KEEP),
        (NEW, (), True, TagAction.KEEP),
        (OLD, (OLD,), False, TagAction.SET),
        (THEIRS, (OLD,), False, TagAction.REFUSE),
        (THEIRS, (), False, TagAction.REFUSE),
        (THEIRS, (), True, TagAction.SET),
    ],
)
def test_a_tag_is_moved_from_the_units_own_images_only(
    named: str | None, own: tuple[str, ...], move: bool, action: TagAction
) -> None:
    assert tag_action(NEW, named, own, move=move) is action


def shared(directory: Path, environment: str, tags: str, *, is_preview: bool = False, **fields: object) -> str | None:
    image = ImageBench(directory, "example.com", "web", variables={}, environment=environment)
    spec = image.spec(tags=tags.format(environment).split(), **fields)
    context = image.in_context(directory, spec)
    context.is_preview = is_preview
    return shared_key_tag(image.resolved(spec), context)


@pytest.mark.parametrize("tags", ["{}", "1.0-{}", "{0}_1 v1{0}", "{} latest product"])
def test_the_environments_name_in_a_tag_does_not_separate_images(tmp_path: Path, tags: str) -> None:
    (tag,) = {shared(tmp_path, environment, tags) for environment in ("test", "prod", "prod-eu")}
    assert tag not in (None, shared(tmp_path, "prod", "1.1-{}"))


def test_previews_and_builds_with_secrets_keep_their_own_images(tmp_path: Path) -> None:
    assert shared(tmp_path, "pr-7", "{}", is_preview=True) is None
    assert shared(tmp_path, "dev", "{}", buildSecrets={"token": "token"}) is None


def test_tags_without_the_name_need_no_second_key(tmp_path: Path) -> None:
    assert shared(tmp_path, "test", "latest") is None


def test_the_tag_of_a_key_is_its_beginning() -> None:
    assert key_tag("sha256:0123456789abcdef" + "f" * 48) == "nyl-0123456789abcdef"
