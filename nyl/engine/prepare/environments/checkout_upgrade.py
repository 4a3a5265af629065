"""Warn about units whose files may have changed because nyl was upgraded from 0.2.0 or older.

Suppose that a unit has `source: {path: vpc}`, and that the repository's top-level .gitattributes sets `eol=crlf`.
The old nyl checked out `vpc/` without that .gitattributes, so it deployed `vpc/setup.sh` with LF. Today's nyl applies
all attributes, as `git clone` does. The unchanged script now has CRLF, and its unit appears to have drifted.
"""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.units.checkouts import UnitCheckouts, plan_checkouts, project_configuration
from nyl.git.attributes import ATTRIBUTES_FILE
from nyl.state.model.receipt_versions import may_have_lacked_attributes
from nyl.state.model.snapshot import StateSnapshot


def upgrade_warnings(prepared: PreparedEnvironment, units: Iterable[str], state: StateSnapshot) -> Iterator[Diagnostic]:
    """Warn about input files that may have had other content when nyl 0.2.0 or older executed their unit."""
    for name in units:
        observed = state.observed.get(name)
        receipt = observed.receipt if observed else None
        if name not in prepared.units or receipt is None or not may_have_lacked_attributes(receipt):
            continue
        old_checkouts = checkouts_before_upgrade(plan_checkouts(prepared.contents[name], prepared.inputs[name]))
        if old_checkouts is not None and (changed_files := list(_inputs_changed_by_attributes(old_checkouts))):
            cause = f"The content of {enumerated(changed_files, 3)} may differ from the unit's last execution"
            yield checkout_warning(prepared.name, name, cause)


def checkouts_before_upgrade(checkouts: UnitCheckouts) -> UnitCheckouts | None:
    """Return the smallest checkouts that the old nyl gave a unit, or None if the unit has no field like `source`.

    `checkouts.contents` has the source commit under the key `MAIN`, and each such field's commit under another key.
    Each distinct commit has a *request* in `layout.requests`, whose `paths` are the files to check out. The result
    requests only the unit's input files and, from the source commit, the project's configuration.
    """
    has_source_field = checkouts.contents.keys() != {MAIN}
    if not has_source_field:
        return None
    layout = checkouts.layout
    old_requests = []
    for index, request in enumerate(layout.requests):
        is_source_commit = index == layout.places[MAIN]  # `places` has the index of each key's request.
        configuration = project_configuration(request.content) if is_source_commit else ()
        old_requests.append(replace(request, paths=(*request.inputs, *configuration), adds_gitattributes=False))
    return replace(checkouts, layout=replace(layout, requests=tuple(old_requests)))


def _inputs_changed_by_attributes(old_checkouts: UnitCheckouts) -> Iterator[str]:
    """Yield each input file whose bytes differ between a clone and a checkout of only the requested paths."""
    for request in old_checkouts.layout.requests:
        if (gitattributes := request.filtered) is not None:  # `filtered` applies the commit's attributes to a file.
            yield from gitattributes.changed_by_attributes(request.inputs, checked_out=request.paths or ())


def checkout_warning(environment: str, unit: str, cause: str) -> Diagnostic:
    """Return the warning for a unit whose files may differ from those with which an older nyl executed it."""
    return Diagnostic(
        Code.SOURCE_INPUT,
        f"{cause}, because nyl now gives it the files of a clone, with all {ATTRIBUTES_FILE} applied.",
        Sentence("review ", command("plan", environment, unit=unit, reapply=True), " before you change the unit"),
        Severity.WARNING,
        environment,
        unit,
    )
