"""Warn about units whose files may have changed because nyl was upgraded from 0.2.0 or older.

Suppose that a unit has `source: {path: vpc}`, and that the repository's top-level .gitattributes sets `eol=crlf`.
Those versions checked out little more than `vpc/`, so they deployed `vpc/setup.sh` with LF. Today's checkout is like a
`git clone`, and applies all attributes. The unchanged script now has CRLF, and its unit appears to have drifted.
"""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.checkouts import UnitCheckouts, plan_checkouts, project_configuration
from nyl.engine.prepare.content import MAIN
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.rules.attempts import predates_clone_checkouts
from nyl.git.attributes import ATTRIBUTES_FILE
from nyl.state.model.snapshot import StateSnapshot


def upgrade_warnings(prepared: PreparedEnvironment, units: Iterable[str], state: StateSnapshot) -> Iterator[Diagnostic]:
    """Warn about input files that may have had other content when nyl 0.2.0 or older executed their unit."""
    for name in units:
        observed = state.observed.get(name)
        if name not in prepared.units or observed is None or not predates_clone_checkouts(observed):
            continue
        old = checkouts_before_upgrade(plan_checkouts(prepared.contents[name], prepared.inputs[name]))
        if old is not None and (changed := list(_inputs_changed_by_attributes(old))):
            cause = f"The content of {enumerated(changed, 3)} may differ from the unit's last execution"
            yield checkout_warning(prepared.name, name, cause)


def checkouts_before_upgrade(checkouts: UnitCheckouts) -> UnitCheckouts | None:
    """Return the smallest checkouts that those versions gave a unit, or None for a unit without a field like `source`.

    A unit has one `CheckoutRequest` for each commit that it reads. Each is reduced to the unit's input files, such as
    `vpc/setup.sh`. The checkout of the source commit also keeps the project's configuration.
    """
    has_source_field = checkouts.contents.keys() != {MAIN}  # `MAIN` stands for the source commit, which every unit has
    if not has_source_field:
        return None
    layout = checkouts.layout
    old_requests = []
    for index, request in enumerate(layout.requests):
        is_source_commit = index == layout.places[MAIN]  # `places` maps each source to the index of its request
        configuration = project_configuration(request.content) if is_source_commit else ()
        old_requests.append(replace(request, paths=(*request.inputs, *configuration), adds_gitattributes=False))
    return replace(checkouts, layout=replace(layout, requests=tuple(old_requests)))


def _inputs_changed_by_attributes(old: UnitCheckouts) -> Iterator[str]:
    for request in old.layout.requests:
        if (attribute_reader := request.filtered) is not None:
            yield from attribute_reader.changed_by_attributes(request.inputs, checked_out=request.paths or ())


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
