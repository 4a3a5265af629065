"""Events of GitHub Actions: what the event file holds, and which commit and ref the run is of."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

REPOSITORY = "acme/shop"


@dataclass(frozen=True)
class Event:
    """What started a run."""

    name: str
    sha: str
    ref: str = "refs/heads/main"
    payload: Mapping[str, Any] = field(default_factory=dict)
    head_ref: str = ""
    base_ref: str = ""
    repository: str = REPOSITORY
    run_id: int = 4711
    actor: str = "octocat"
    workflow: str = ""
    """The workflow that the event starts, such as `nyl-plan`."""

    def context(self, server: str, api: str) -> dict[str, Any]:
        """Return the part of the `github` context that GitHub sends to a runner, given the URLs of GitHub."""
        workflow_ref = f"{self.repository}/.github/workflows/{self.workflow}.yml@{self.ref}"
        return {
            "event_name": self.name,
            "event": dict(self.payload),
            "sha": self.sha,
            "ref": self.ref,
            "ref_name": self.ref.removeprefix("refs/heads/"),
            "head_ref": self.head_ref,
            "base_ref": self.base_ref,
            "repository": self.repository,
            "repository_owner": self.repository.partition("/")[0],
            "actor": self.actor,
            "actor_id": "583231",
            "run_id": str(self.run_id),
            "run_attempt": "1",
            "server_url": server,
            "api_url": api,
            "workflow": "nyl",
            **({"workflow_ref": workflow_ref, "workflow_sha": self.sha} if self.workflow else {}),
        }


def push(sha: str, ref: str = "refs/heads/main", earlier: Sequence[str] = (), before: str = "0" * 40) -> Event:
    """A push of a branch or of another ref. It adds the `earlier` commits and `sha` to the commit `before`."""
    commits = [{"id": commit} for commit in (*earlier, sha)]
    payload = {"ref": ref, "before": before, "after": sha, "commits": commits, "repository": _repository(REPOSITORY)}
    return Event("push", sha, ref, payload)


def pull_request(
    sha: str,
    *,
    head: str,
    base: str = "0" * 40,
    number: int = 7,
    branch: str = "change",
    into: str = "main",
    title: str = "Change",
    fork: str | None = None,
    name: str = "pull_request",
    author: str = "octocat",
) -> Event:
    """A pull request whose merge commit is `sha`; from a fork where `fork` names one."""
    reported = {
        "number": number,
        "title": title,
        "user": {"login": author},
        "state": "open",
        "head": {"sha": head, "ref": branch, "repo": _repository(fork or REPOSITORY)},
        "base": {"sha": base, "ref": into, "repo": _repository(REPOSITORY)},
    }
    payload = {
        "action": "synchronize",
        "number": number,
        "pull_request": reported,
        "repository": _repository(REPOSITORY),
    }
    return Event(name, sha, f"refs/pull/{number}/merge", payload, branch, into)


def merge_group(sha: str) -> Event:
    """A run of the merge queue."""
    ref = f"refs/heads/gh-readonly-queue/main/pr-7-{sha}"
    group = {"head_sha": sha, "head_ref": ref, "base_ref": "refs/heads/main"}
    return Event("merge_group", sha, ref, {"action": "checks_requested", "merge_group": group})


def schedule(sha: str) -> Event:
    """A scheduled run of the default branch."""
    return Event("schedule", sha, payload={"schedule": "17 4 * * *"})


def workflow_dispatch(sha: str, *, ref: str = "refs/heads/main", workflow: str = "nyl", **inputs: str) -> Event:
    """A manually started run, with the inputs of the form."""
    file = f".github/workflows/{workflow}.yml"
    payload = {"inputs": inputs, "ref": ref, "repository": _repository(REPOSITORY), "workflow": file}
    return Event("workflow_dispatch", sha, ref, payload)


def _repository(name: str) -> dict[str, Any]:
    return {"full_name": name, "name": name.partition("/")[2], "default_branch": "main"}
