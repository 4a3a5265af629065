"""Identify the people who approve a run, promote a version or attest an environment.

Suppose that a CI job runs `nyl reconcile --approve db`. The state must record the reviewer, who may not be the person
who started the job. `find_approvers` therefore passes two *lookups* to `ApproverSources`, which tries them in CI:

1. `ProjectLookup` runs the program in `[approval] lookup` of nyl.toml, and `approver_of` checks what it prints:
   `{"by": ["<user>"], "source": "production gate", "url": "https://ci.example/run/1"}`. If it fails, no unit runs.
2. The CI system's own lookup, which the caller supplies.

An option such as --approved-by specifies the approvers instead. Outside CI, the default is the Git user.
See docs/guide/approvals.md.
"""

import json
import shlex
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.model.requests import ApprovalChoice
from nyl.engine.prepare.repository.runners import ci_run
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.plans.approvers import (
    Approver,
    ApproverIdentity,
    ApproverLookup,
    ApproverQuery,
    ApproverSources,
    asserted_approver,
)
from nyl.git.config import Identity
lazy from nyl.units.commands.project_programs import ProjectPrograms

_LOOKUP_TIMEOUT_SECONDS = 30.0
_LOOKUP_GRACE_SECONDS = 2.0
"""How long the lookup program may take to shut down."""

_LOOKUP_FIELDS = ("by", "source", "url")
_MAX_OUTPUT_BYTES = 64 * 1024
_MAX_FIELD_LENGTH = 1000
_NO_CHOICE = ApprovalChoice()

Programs = Callable[[Mapping[str, str]], Callable[[Sequence[str], float], bytes]]
"""`programs(variables)(argv, seconds)` runs a program with more environment variables, and returns its stdout."""


def find_approvers(
    workspace: Workspace,
    user: Identity,
    choice: ApprovalChoice,
    approvals: Mapping[str, Approvals],
    lookup: ApproverLookup | None,
) -> dict[str, Approver]:
    """Return the approver of each environment that has approvals, and the known reviewers of the others.

    `choice` has the options such as --approved-by, and `lookup` is the CI system's lookup.
    Call this before acquiring any lease: lookups can be slow, and NYL-APPROVAL-INVALID stops the whole invocation.
    """
    sources = _approver_sources(workspace, user, choice, lookup)
    found = {}
    for environment, approved in approvals.items():
        if approved.any:
            query = ApproverQuery(environment, units=tuple(sorted(approved.digests)), digests=approved.digests)
            found[environment] = _identify_approver(workspace, sources, query)
        elif reviewers := find_reviewers(workspace, environment, lookup, choice):
            found[environment] = reviewers
    for environment, approver in found.items():
        if approver.identity is ApproverIdentity.UNVERIFIED:
            workspace.listener(_no_reviewer_warning(environment, approver))
    return found


def find_reviewers(
    workspace: Workspace, environment: str, lookup: ApproverLookup | None, choice: ApprovalChoice = _NO_CHOICE
) -> Approver | None:
    """Return who approved a job in which no unit needs an approval, if --approved-by or the CI system names anyone.

    This never warns, because such a job may lack the permission for the lookup. The project's lookup is not run, as its
    failure would stop the command.
    """
    if choice.by:
        return asserted_approver(choice.by, choice.source, ci_run(workspace.environ))
    if lookup is None or workspace.is_local:
        return None
    approver = lookup(ApproverQuery(environment, units=(), digests={}, is_optional=True))
    return approver if approver is not None and approver.is_reviewer else None


def find_requester(
    workspace: Workspace, user: Identity, choice: ApprovalChoice, environment: str, lookup: ApproverLookup | None
) -> Approver:
    """Identify who promotes to or attests an environment, like `find_approvers` but without approving a unit."""
    sources = _approver_sources(workspace, user, choice, lookup)
    return _identify_approver(workspace, sources, ApproverQuery(environment, units=(), digests={}))


def _approver_sources(
    workspace: Workspace, user: Identity, choice: ApprovalChoice, ci_lookup: ApproverLookup | None
) -> ApproverSources:
    """Return the callable that identifies approvers. In CI, it tries the project's program before `ci_lookup`."""
    argv = workspace.config.approval.lookup
    lookups: list[ApproverLookup] = []
    if argv:
        lookups.append(ProjectLookup(argv, partial(_project_programs, workspace)))
    if ci_lookup is not None:
        lookups.append(ci_lookup)
    return ApproverSources(user, ci_run(workspace.environ), choice.by, choice.source, tuple(lookups))


def _project_programs(workspace: Workspace, variables: Mapping[str, str]) -> Callable[[Sequence[str], float], bytes]:
    environ = {**workspace.environ, **variables}
    return ProjectPrograms(workspace.folder, environ, workspace.cancellation, _LOOKUP_GRACE_SECONDS)


def _identify_approver(workspace: Workspace, sources: ApproverSources, query: ApproverQuery) -> Approver:
    if sources.asks:  # whether calling `sources` will run a lookup, which may be slow
        workspace.progress(query.environment, "looking up approvers")
    approver = sources(query)
    if workspace.config.approval.lookup and approver.identity is ApproverIdentity.LOCAL:
        workspace.listener(_lookup_skipped_warning(query.environment))
    return approver


def _lookup_skipped_warning(environment: str) -> Diagnostic:
    return Diagnostic(
        Code.APPROVERS_UNKNOWN,
        "Skipped `approval.lookup` because no CI system was detected. The Git user is recorded as the approver.",
        "if this is a CI job, set the environment variable CI=true",
        Severity.WARNING,
        environment,
    )


def _no_reviewer_warning(environment: str, approver: Approver) -> Diagnostic:
    recorded = f"for {', '.join(approver.by)}, who started the run" if approver.by else "without an approver"
    return Diagnostic(
        Code.APPROVERS_UNKNOWN,
        f"No reviewer of this CI run is known for {environment}. The approval is recorded {recorded}.",
        "require a reviewer for the job in your CI system, or specify the approvers with --approved-by",
        Severity.WARNING,
        environment,
    )


class ProjectLookup(Struct, frozen=True):
    """Runs the `[approval] lookup` program, which must print the approvers as one JSON object."""

    argv: tuple[str, ...]
    programs: Programs
    seconds: float = _LOOKUP_TIMEOUT_SECONDS

    def __call__(self, question: ApproverQuery) -> Approver:
        """Return the approvers. Raises NYL-APPROVAL-INVALID."""
        variables = {
            "NYL_ENVIRONMENT": question.environment,
            "NYL_APPROVAL_UNITS": json.dumps(list(question.units)),
            "NYL_APPROVAL_DIGESTS": json.dumps(dict(question.digests)),
        }
        try:
            printed = self.programs(variables)(self.argv, self.seconds)
            return replace(approver_of(printed), command=self.argv)
        except TimeoutError:
            raise self._invalid(question, f"it timed out after {self.seconds:g} s") from None
        except (OSError, ValueError) as problem:
            raise self._invalid(question, str(problem)) from None

    def _invalid(self, question: ApproverQuery, why: str) -> NylError:
        return NylError(
            Code.APPROVAL_INVALID,
            f"The approval lookup {shlex.join(self.argv)} in nyl.toml failed for {question.environment}: {why}.",
            "run it manually in the project directory with NYL_ENVIRONMENT, NYL_APPROVAL_UNITS and "
            'NYL_APPROVAL_DIGESTS set; it must exit with code 0 and print one JSON object such as {"by": ["<user>"], '
            '"source": "production gate", "url": "https://ci.example/run/1"}',
            environment=question.environment,
        )


def approver_of(printed: bytes) -> Approver:
    """Parse a lookup's output. Raises ValueError with a clause that describes the problem."""
    if len(printed) > _MAX_OUTPUT_BYTES:
        raise ValueError(f"it printed more than {_MAX_OUTPUT_BYTES // 1024} KiB")
    response = _parse_object(printed)
    missing = [name for name in _LOOKUP_FIELDS if name not in response]
    if missing:
        raise ValueError(f"its output is missing {' and '.join(missing)}")
    unknown = sorted(response.keys() - set(_LOOKUP_FIELDS))
    if unknown:
        raise ValueError(f"its output has the unknown field {unknown[0]!r}")
    by = response["by"]
    source = response["source"]
    url = response["url"]
    is_list_of_names = isinstance(by, list) and all(map(_is_single_line, by))
    if not is_list_of_names or not by:
        raise ValueError("`by` must be a non-empty list of names")
    if not _is_single_line(source):
        raise ValueError("`source` must be a single-line string")
    if not _is_single_line(url) or not _is_http_url(url):
        raise ValueError("`url` must be an http:// or https:// URL without credentials")
    return Approver(tuple(by), source, ApproverIdentity.VERIFIED, url)


def _parse_object(printed: bytes) -> dict[str, Any]:
    try:
        response = json.loads(printed.decode())
    except ValueError, RecursionError:
        raise ValueError("its output is not JSON") from None
    if not isinstance(response, dict):
        raise ValueError("its output is not one JSON object")
    return response


def _is_single_line(value: object) -> bool:
    if not isinstance(value, str) or not value.strip():
        return False
    return value.isprintable() and len(value) <= _MAX_FIELD_LENGTH


def _is_http_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    if "@" in parts.netloc:
        # The URL is stored with the approval, where its credentials would be readable by anyone with a clone.
        return False
    return parts.scheme in ("http", "https") and bool(parts.hostname)
