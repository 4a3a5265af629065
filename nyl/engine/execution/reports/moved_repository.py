"""Warn about published Applications that refer to the repository's former URL.

The URL is not part of the execution key, because clones that use a host alias would then publish again.
"""

from collections.abc import Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.runs.ledger import Ledger
from nyl.git.config import is_other_repository
lazy from nyl.core.manual import MOVE_OR_REWRITE

_TREE = "tree"


def moved_repository_warnings(
    prepared: PreparedEnvironment, resolutions: Mapping[str, Resolution], ledger: Ledger
) -> list[Diagnostic]:
    """Return one warning for the current units that published to the project's repository under another URL."""
    source = prepared.rendered.source_project
    if source is None or source.own_url is None:
        return []
    former_urls = {}
    for name, expansion in prepared.rendered.expansions.items():
        # A declared repository is part of the execution key, so a new URL already publishes again.
        uses_remote = any(push.repository is None for push in expansion.pushes)
        if not uses_remote or resolutions[name].status is not DecisionStatus.CURRENT:
            continue
        url = _published_url(name, ledger)
        if url is not None and is_other_repository(url, source.own_url):
            former_urls[name] = url
    if not former_urls:
        return []
    units = [prepared.units[name] for name in sorted(former_urls)]
    return [_warning(prepared.name, units, sorted(set(former_urls.values())), source.own_url)]


def _published_url(unit: str, ledger: Ledger) -> str | None:
    observed = ledger.observed_of(unit)
    if observed is None or observed.receipt is None or _TREE not in observed.receipt.artifacts:
        return None
    url = ledger.artifact(unit, _TREE).get("repository")
    return url if isinstance(url, str) else None


def _warning(environment: str, units: list[CheckedUnit], former_urls: list[str], url: str) -> Diagnostic:
    names = [unit.name for unit in units]
    gated = [unit.name for unit in units if needs_approval_to_rerun(unit)]
    reapply = command("reconcile", environment, unit=names, reapply=True, reason="moved", approve=gated)
    return Diagnostic(
        Code.REPOSITORY_MOVED,
        f"The Applications published by {enumerated(names)} read from {enumerated(former_urls)}, "
        f"but this clone's remote is {url}.",
        Sentence(
            "if the repository has moved, run ",
            reapply,
            f", and apply the catalog Application again (see {MOVE_OR_REWRITE}); otherwise, correct this clone's URL "
            "with `git remote set-url`",
        ),
        Severity.WARNING,
        environment,
    )
