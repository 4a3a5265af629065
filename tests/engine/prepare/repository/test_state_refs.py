"""Which refs a push manually must not change."""

import pytest

from nyl.core.codes import Code
from nyl.engine.prepare.repository.state_refs import may_store_state_at, mirror_push_error, state_push_error
from nyl.git.refs import PushedRef
from nyl.project.repositories import RepositoryLocation
from nyl.project.resources import StateLocation
from nyl.state.model.refs import StateRefs

A, B = "a" * 40, "b" * 40
DEV = StateRefs("dev", StateLocation(None, "refs/heads/state/dev", "refs/heads/state/seen", "", "refs/heads/locks"))


@pytest.mark.parametrize(
    ("ref", "refused"),
    [
        ("refs/heads/main", False),
        ("refs/tags/nyl/dev/desired", False),
        ("refs/heads/nyl/dev", False),
        ("refs/heads/nyl/dev/desired", True),
        ("refs/heads/nyl/some-other/observed", True),
        ("refs/heads/nyl/dev/other", False),
        ("refs/nyl/dev/lease", True),
        ("refs/nyl/anything", True),
        ("refs/nyl-previews/pr-7", True),
        ("refs/nylon", False),
        ("refs/heads/state/dev", True),
        ("refs/heads/state/seen", True),
        ("refs/heads/state/prod", False),
        ("refs/heads/locks/dev/runs/1", True),
        ("refs/heads/locks/prod/lease", False),
    ],
)
def test_the_refs_of_environments_and_the_default_ones_are_nyls(ref: str, refused: bool) -> None:
    assert (state_push_error(PushedRef(ref, A, B), [DEV]) is not None) is refused


@pytest.mark.parametrize(
    ("ref", "new", "refused"),
    [
        ("refs/remotes/origin/main", A, True),
        ("refs/nyl-seen/dev/1/2", A, True),
        ("refs/remotes/origin/main", None, False),
        ("refs/heads/remotes/main", A, False),
    ],
)
def test_a_push_of_what_only_mirroring_names_is_rejected(ref: str, new: str | None, refused: bool) -> None:
    assert (mirror_push_error([PushedRef("refs/heads/main", A, B), PushedRef(ref, new, B)]) is not None) is refused


@pytest.mark.parametrize(
    ("state", "pushed_to", "may"),
    [
        (None, "https://example.com/anything", True),
        (RepositoryLocation("https://example.com/state.git"), "https://example.com/state/", True),
        (RepositoryLocation("https://example.com/state"), "git@example.com:state.git", True),
        (RepositoryLocation("https://example.com/state", "ssh://example.com/s"), "ssh://example.com/s.git", True),
        (RepositoryLocation("https://example.com/state"), "https://example.com/project", False),
    ],
)
def test_the_refs_of_state_elsewhere_are_ordinary_ones_here(
    state: RepositoryLocation | None, pushed_to: str, may: bool
) -> None:
    environment = StateRefs("dev", StateLocation(state, "refs/heads/main", "refs/heads/main"))
    assert may_store_state_at(environment, pushed_to) is may


@pytest.mark.parametrize(("new", "old", "deed"), [(A, B, "change"), (A, None, "create"), (None, B, "delete")])
def test_the_rejection_reports_what_would_happen_and_how_to_do_it_anyway(
    new: str | None, old: str | None, deed: str
) -> None:
    rejected = state_push_error(PushedRef("refs/heads/state/dev", new, old), [DEV])
    assert rejected is not None
    reported = rejected.diagnostic
    assert (reported.code, reported.message.split()[3]) == (Code.PUSH_OF_STATE, deed)
    assert "a state ref of dev" in reported.message
    assert "NYL_ALLOW_STATE_PUSH=1" in reported.fix
