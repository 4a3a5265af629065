"""Read pull requests from GitHub's API. One may have been closed, or have a new head, since a run's event."""

lazy from github.PullRequest import PullRequest as ApiPullRequest

from nyl.core.structs import replace
from nyl.github.client import Asked, GitHub
from nyl.github.comment_targets import CommentTarget
from nyl.github.context import PullRequest


def is_open(github: GitHub, target: CommentTarget) -> bool:
    """Return whether the pull request is open. Raises NylError, whose message `description` supplies."""
    description = Asked(f"read pull request {target.repository}#{target.number}", permission="pull-requests: read")
    return github.ask(description, lambda: github.repository(target.repository).get_pull(target.number).state) == "open"


def current_pull_request(github: GitHub, target: CommentTarget, required_label: str = "") -> PullRequest:
    """Return a pull request as it is now. One that lacks the required label counts as closed.

    Raises NylError, also if the response has no state or head.
    """

    def read() -> PullRequest:
        pull = github.repository(target.repository).get_pull(target.number)
        if pull.state not in ("open", "closed") or not pull.head.sha:
            raise ValueError(pull.state)  # `github.ask` treats this as a malformed response.
        request = _from_api(pull)
        # GitHub ignores the case of labels.
        if required_label and required_label.casefold() not in (label.name.casefold() for label in pull.labels):
            return replace(request, is_open=False)
        return request

    description = Asked(f"read pull request {target.repository}#{target.number}", permission="pull-requests: read")
    return github.ask(description, read)


def commit_pull_requests(github: GitHub, repository: str, sha: str) -> tuple[PullRequest, ...]:
    """Return a commit's open and closed pull requests. Raises NylError."""
    description = Asked(f"read the pull requests for commit {sha} in {repository}", permission="pull-requests: read")
    commit = github.repository(repository).get_commit(sha)
    return github.ask(description, lambda: tuple(_from_api(pull) for pull in commit.get_pulls()))


def _from_api(pull: ApiPullRequest) -> PullRequest:
    head_repository: object = pull.head.repo  # None if the fork was deleted, which PyGithub's annotation omits
    return PullRequest(
        repository=pull.base.repo.full_name,
        number=pull.number,
        head_sha=pull.head.sha,
        head_repository=pull.head.repo.full_name if head_repository is not None else None,
        base_ref=pull.base.ref,
        base_sha=pull.base.sha,
        is_open=pull.state == "open",
        merge_sha=pull.merge_commit_sha,
        is_opened_by_bot=bool(pull.user and pull.user.type == "Bot"),
    )
