"""Which versions of its units a preview's removal tears down, and what it records."""

from nyl.core.structs import replace
from nyl.engine.previews.removal import document_to_remove, with_removal_request
from nyl.engine.rules.resources.attempts import attempts_of, with_attempts, with_teardown_copy
from nyl.state.model.documents import DeletionIntent, DeletionReason, LifecycleState
from tests.engine.builders import KEY, OTHER_KEY, desired, failed, observed, receipt
from tests.engine.rules.tables import REQUEST, STARTED, deleting, table, with_spec

SUCCEEDED = observed(receipt=receipt())
FAILED = observed(condition=failed())


def version(teardown, key=KEY, **spec):
    return with_spec(desired(key=key), teardown=teardown, **spec)


def started(previous=None, **spec):
    """Return the document of the execution `new` as 0.3.0 recorded it, without versions."""
    return with_attempts(version("new", OTHER_KEY, **spec), previous, SUCCEEDED if previous else None)


OLD = version("old")
FIRST_PUSH = with_teardown_copy(started(), FAILED)
SECOND_PUSH = with_teardown_copy(started(OLD), SUCCEEDED)


@table(
    "recorded, known, was_refused, expected",
    {
        "succeeded": (OLD, SUCCEEDED, False, ["old"]),
        "a later push failed": (SECOND_PUSH, SUCCEEDED, False, ["old", "new"]),
        "a later push was refused": (SECOND_PUSH, SUCCEEDED, True, ["old"]),
        "the first push was refused": (FIRST_PUSH, FAILED, True, ["new", "new"]),
        "the first push was killed and refused": (FIRST_PUSH, None, True, ["new", "new"]),
        "a recorded version is not replaced": (
            with_spec(SECOND_PUSH, teardown="x"),
            SUCCEEDED,
            False,
            ["old", "new"],
        ),
        "0.3.0: a later push failed": (started(OLD), SUCCEEDED, False, ["old", "new"]),
        "0.3.0: a later push with claims failed": (started(OLD, claims=["db"]), SUCCEEDED, False, ["old"]),
        "0.3.0: the first push failed": (started(), FAILED, False, ["new"]),
    },
)
def test_a_removal_covers_the_last_success_and_the_failed_executions(recorded, known, was_refused, expected):
    """`expected` has the teardown step of the document, followed by those of its failed executions."""
    document = document_to_remove(recorded, known, was_refused=was_refused)
    assert [each.spec["teardown"] for each in (document, *attempts_of(document, known).versions)] == expected


@table("destroys, intent", {"torn down": (True, DeletionIntent.TEARDOWN), "released": (False, DeletionIntent.RETAIN)})
def test_a_removal_requests_the_deletion_of_an_active_unit(destroys, intent):
    document = with_removal_request(desired(), REQUEST, destroys=destroys)
    deletion = document.deletion
    assert (document.lifecycle, deletion.reason) == (LifecycleState.DELETING, DeletionReason.DECOMMISSION)
    assert (deletion.intent, deletion.requested) == (intent, REQUEST)


def test_a_removal_continues_a_started_teardown():
    deletion = with_removal_request(deleting(STARTED), REQUEST, destroys=True).deletion
    assert deletion == replace(STARTED, reason=DeletionReason.DECOMMISSION, requested=REQUEST)
