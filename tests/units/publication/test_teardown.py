"""The two phases of a publication's teardown, on a real branch."""

from collections.abc import Callable
from pathlib import Path

import pytest

from nyl.kubernetes.model.index import IndexOwner
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import AwaitingApproval, Failed, FailureCategory, Planned, Removed, Uncertain, Waiting
from tests.support.kubernetes.deploy_branches import falls_silent
from tests.support.kubernetes.project import GROUP, RELEASE
from tests.units.publication.teardown_bench import APPLICATIONS, CATALOG, CHILDREN, FILES, SETTINGS, TeardownBench

INDEX = "prod/_nyl/index.json"
OWN = f"{CATALOG}/prod-catalog.yaml"
DELAY = {"strategy": "delay", "duration": "2h"}


@pytest.fixture
def bench(tmp_path: Path) -> TeardownBench:
    return TeardownBench(tmp_path)


def place(bench: TeardownBench) -> str:
    return f"prod on {bench.branch.read().place}"


@pytest.fixture
def published(bench: TeardownBench) -> TeardownBench:
    bench.branch.commit({"README.md": "not ours\n"})
    bench.publish()
    return bench


# Phase one


@pytest.mark.slow
def test_phase_one_takes_the_applications_off_the_branch_and_nothing_else(published: TeardownBench) -> None:
    before = published.files
    response = published.down()
    assert isinstance(response, Waiting)
    assert before - published.files == CHILDREN
    assert published.files >= {OWN, SETTINGS, INDEX, "README.md"}
    assert published.branch.index().files.keys() | {"_nyl/index.json"} == {
        path.removeprefix("prod/") for path in published.files if path.startswith("prod/")
    }
    assert published.branch.index().owner == IndexOwner("dev", "uid-kubernetes")
    assert tuple(response.progress["applications"]) == APPLICATIONS
    assert "waits since 2026-" in response.reason
    assert (
        "`nyl teardown -e dev --unit kubernetes --confirm-removed` ends the wait once they are gone" in response.reason
    )
    message = published.branch.git("log", "-1", "--format=%B", "refs/heads/deploy")
    assert message.startswith("nyl: remove the Applications of prod\n\n2 Applications removed")
    assert "Nyl-Target: prod" in message


@pytest.mark.slow
def test_a_wait_changes_nothing_and_keeps_when_it_began(published: TeardownBench) -> None:
    first = published.down()
    head = published.branch.head
    published.seconds += 3600
    assert published.down() == first
    assert published.branch.head == head


def test_without_applications_there_is_nothing_to_wait_for(bench: TeardownBench) -> None:
    for name in ("web", "api"):
        bench.site.remove(f"applications/platform/{name}.yaml")
    bench.publish()
    assert bench.down() == Removed(confirmed="there were no Applications to wait for")
    assert bench.files == frozenset()


@pytest.mark.slow
def test_a_tree_whose_releases_were_removed_earlier_waits_for_their_applications(published: TeardownBench) -> None:
    for name in ("web", "api"):
        published.site.remove(f"applications/platform/{name}.yaml")
    published.publish()
    published.publish()
    assert "2 Applications (argocd/api, argocd/web)" in published.down().reason


@pytest.mark.slow
def test_a_confirmation_is_announced_and_keeps_a_delay_from_starting(bench: TeardownBench) -> None:
    bench.site.write({"group.yaml": GROUP})
    bench.publish()
    head = bench.branch.head
    assert "until a person confirms" in bench.down({"strategy": "delay", "duration": "1h"}).message
    assert bench.branch.head == head
    assert isinstance(bench.down(), Waiting)
    assert "annotate application web" in bench.context.warnings[-1].fix


def test_a_delay_does_not_outlast_an_earlier_removal_that_needed_confirmation(bench: TeardownBench) -> None:
    delay = {"strategy": "delay", "duration": "1s"}
    bench.site.write({"group.yaml": GROUP})
    bench.publish()
    bench.site.remove("applications/platform/api.yaml")
    bench.site.write({"group.yaml": FILES["group.yaml"]})
    bench.publish()
    bench.down(delay)
    bench.seconds += 3600
    assert "(argocd/api, argocd/web); the delay does not apply" in bench.down(delay).reason


@pytest.mark.slow
def test_phase_two_removes_the_directory_that_was_kept_for_a_delete_hook(bench: TeardownBench) -> None:
    hook = "---\n{apiVersion: v1, kind: Pod, metadata: {name: backup, annotations: {helm.sh/hook: pre-delete}}}\n"
    bench.site.write({"applications/platform/web.yaml": RELEASE + hook})
    bench.publish()
    bench.site.remove("applications/platform/web.yaml")
    bench.publish()
    assert SETTINGS in bench.files
    assert bench.down(confirm_removed=True) == Removed()
    assert bench.files == frozenset()


@pytest.mark.slow
def test_an_unrecorded_phase_one_is_not_repeated_and_its_applications_are_known(
    published: TeardownBench,
) -> None:
    first, head = published.down(), published.branch.head
    published.progress = None
    assert published.down() == first
    assert published.branch.head == head


def test_where_the_former_tree_cannot_be_seen_it_waits_without_names(published: TeardownBench) -> None:
    published.down()
    published.progress = None
    published.receipt = ReceiptFacts(artifacts={"tree": {"commit": "5" * 40}}, uid=published.receipt.uid)
    response = published.down({"strategy": "observe"})
    assert isinstance(response, Waiting)
    assert response.progress["applications"] == []
    assert isinstance(published.down({"strategy": "observe"}), Waiting)


# The end of the wait


@pytest.mark.slow
def test_an_operator_confirms_the_removal_and_the_rest_is_removed_with_the_index(published: TeardownBench) -> None:
    published.down()
    assert published.down(confirm_removed=True) == Removed()
    assert published.files == {"README.md"}
    assert published.branch.git("log", "-1", "--format=%s", "refs/heads/deploy") == "nyl: remove the tree of prod"


@pytest.mark.slow
def test_a_removal_that_is_confirmed_from_the_start_is_one_commit(published: TeardownBench) -> None:
    before = published.branch.head
    assert published.down(confirm_removed=True) == Removed()
    assert published.files == {"README.md"}
    assert published.branch.git("rev-parse", "refs/heads/deploy^") == before


@pytest.mark.slow
def test_accepting_an_incomplete_teardown_ends_the_wait_without_claiming_removal(
    published: TeardownBench,
) -> None:
    published.down()
    assert published.down(allow_incomplete=True) == Removed(
        "Argo CD may not have removed the workloads of 2 Applications (argocd/api, argocd/web)"
    )
    assert published.files == {"README.md"}


@pytest.mark.slow
def test_a_delay_ends_automatically_once_its_time_is_over(published: TeardownBench) -> None:
    first = published.down(DELAY)
    assert isinstance(first, Waiting)
    assert "until 2026-09-21T" in first.reason
    published.seconds += 7199
    assert isinstance(published.down(DELAY), Waiting)
    published.seconds += 1
    response = published.down(DELAY)
    assert isinstance(response, Removed)
    assert response.confirmed.startswith("the delay of 2h since 2026-09-21T")
    assert response.incomplete == ""


@pytest.mark.slow
def test_an_incomplete_teardown_whose_delay_is_over_is_complete_anyway(published: TeardownBench) -> None:
    published.down(DELAY)
    published.seconds += 7200
    response = published.down(DELAY, allow_incomplete=True)
    assert isinstance(response, Removed)
    assert (bool(response.confirmed), response.incomplete) == (True, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    "progress", [{}, {"since": "yesterday", "applications": []}, {"since": "2026-09-21T10:00:00Z"}]
)
def test_a_record_of_a_wait_that_makes_no_sense_changes_nothing(published: TeardownBench, progress: object) -> None:
    published.progress = progress  # type: ignore[assignment]
    head, response = published.branch.head, published.down(confirm_removed=True)
    assert isinstance(response, Failed)
    assert "the recorded teardown progress is invalid" in response.message
    assert published.branch.head == head


# What others did to the branch


def edit(bench: TeardownBench) -> None:
    bench.branch.commit({SETTINGS: "edited\n"})


def replaced(bench: TeardownBench) -> None:
    bench.branch.commit({}, **{SETTINGS: 0o755})


@pytest.mark.slow
@pytest.mark.parametrize(("change", "phase"), [(edit, 1), (replaced, 2)])
def test_edited_files_keep_either_phase_from_starting_and_are_reported(
    published: TeardownBench, change: Callable[[TeardownBench], None], phase: int
) -> None:
    if phase == 2:
        published.down()
    change(published)
    head, response = published.branch.head, published.down(confirm_removed=phase == 2)
    assert isinstance(response, Failed)
    assert "platform/web/configmap/web/settings.yaml" in response.message
    assert (response.retryable, published.branch.head) == (True, head)


@pytest.mark.slow
def test_edited_files_stay_where_an_operator_accepts_that(published: TeardownBench) -> None:
    published.down()
    edit(published)
    response = published.down(confirm_removed=True, allow_incomplete=True)
    assert response == Removed(
        f"edited files remain in {place(published)}: platform/web/configmap/web/settings.yaml (changed)"
    )
    assert published.files == {"README.md", SETTINGS}


@pytest.mark.slow
def test_files_that_were_already_removed_count_as_torn_down(published: TeardownBench) -> None:
    published.branch.commit({f"{CATALOG}/web.yaml": None, SETTINGS: None})
    response = published.down()
    assert isinstance(response, Waiting)
    assert response.progress["applications"] == ["argocd/api"]
    assert published.down(confirm_removed=True) == Removed()


@pytest.mark.slow
def test_unowned_files_are_kept(published: TeardownBench) -> None:
    published.branch.commit({"prod/notes.txt": "mine\n", "prod/platform/web/mine.yaml": "mine\n"})
    published.down()
    assert published.down(confirm_removed=True) == Removed()
    assert published.files == {"README.md", "prod/notes.txt", "prod/platform/web/mine.yaml"}


def delete(bench: TeardownBench) -> None:
    bench.branch.git("update-ref", "-d", "refs/heads/deploy")


def empty(bench: TeardownBench) -> None:
    bench.branch.commit({path: None for path in bench.files if path.startswith("prod/")})


@pytest.mark.slow
@pytest.mark.parametrize("gone", [delete, empty])
def test_a_deleted_tree_leaves_nothing_to_do_and_does_not_claim_that_argo_cd_was_notified(
    published: TeardownBench, gone: Callable[[TeardownBench], None]
) -> None:
    gone(published)
    response = published.down()
    assert isinstance(response, Removed)
    assert f"the tree in {place(published)} was already deleted" in response.incomplete


@pytest.mark.slow
@pytest.mark.parametrize("gone", [delete, empty])
def test_deleting_the_tree_during_the_wait_does_not_change_the_wait(
    published: TeardownBench, gone: Callable[[TeardownBench], None]
) -> None:
    first = published.down(DELAY)
    gone(published)
    assert published.down(DELAY) == first
    published.seconds += 7200
    response = published.down(DELAY)
    assert isinstance(response, Removed)
    assert (response.incomplete, response.confirmed[:12]) == ("", "the delay of")


def test_a_missing_index_prevents_removal_of_files_with_unknown_ownership(published: TeardownBench) -> None:
    published.branch.commit({INDEX: None})
    head, response = published.branch.head, published.down()
    assert isinstance(response, Failed)
    assert f"the index in {place(published)} was deleted" in response.message
    assert published.branch.head == head
    accepted = published.down(allow_incomplete=True)
    assert isinstance(accepted, Removed)
    assert "the files were not removed" in accepted.incomplete
    assert published.branch.head == head


@pytest.mark.slow
def test_an_index_that_cannot_be_read_is_left_with_its_tree_where_an_operator_accepts_that(
    published: TeardownBench,
) -> None:
    published.branch.commit({INDEX: "{}\n"})
    head, response = published.branch.head, published.down()
    assert isinstance(response, Failed)
    assert "NYL-TREE-INDEX" in response.message
    accepted = published.down(allow_incomplete=True)
    assert isinstance(accepted, Removed)
    assert "its index is invalid" in accepted.incomplete
    assert published.branch.head == head


@pytest.mark.slow
def test_a_tree_that_now_has_another_owner_is_not_touched(published: TeardownBench) -> None:
    published.down()
    receipt = published.receipt
    published.publish(IndexOwner("prod", "uid-other"))
    published.receipt = receipt
    head, response = published.branch.head, published.down(confirm_removed=True)
    assert isinstance(response, Failed)
    assert response.category is FailureCategory.OWNERSHIP
    assert "now belongs to a unit of prod" in response.message
    left = published.down(confirm_removed=True, allow_incomplete=True)
    assert isinstance(left, Removed)
    assert "now belongs to a unit of prod; the files were not removed" in left.incomplete
    assert published.branch.head == head


@pytest.mark.slow
def test_an_unowned_tree_belongs_to_the_unit_that_published_it(bench: TeardownBench) -> None:
    bench.publish(owner=None)
    assert isinstance(bench.down(), Waiting)
    assert bench.down(confirm_removed=True) == Removed()
    assert bench.files == frozenset()


@pytest.mark.slow
@pytest.mark.parametrize("owner", [None, IndexOwner("prod", "uid-other")])
def test_a_unit_that_published_nothing_has_nothing_to_remove(bench: TeardownBench, owner: IndexOwner | None) -> None:
    bench.publish(owner)
    bench.receipt = ReceiptFacts(uid=bench.receipt.uid)
    head = bench.branch.head
    assert bench.down() == Removed()
    assert bench.branch.head == head


@pytest.mark.slow
def test_a_tree_without_receipt_whose_index_names_the_unit_is_removed(bench: TeardownBench) -> None:
    bench.publish()
    bench.receipt = ReceiptFacts(uid=bench.receipt.uid)
    assert isinstance(bench.down(), Waiting)
    assert bench.down(confirm_removed=True) == Removed()


@pytest.mark.slow
def test_a_branch_that_moves_concurrently_is_read_again(published: TeardownBench) -> None:
    moves = iter(["first", "second"])
    read = published.branch.read

    def moved() -> PublishedFolder:
        found = read()
        found.entries.find("README.md")
        name = next(moves, None)
        if name is not None:
            published.branch.commit({f"{name}.md": "theirs\n"})
        return found

    published.branch.read = moved  # type: ignore[method-assign]
    assert isinstance(published.down(), Waiting)
    assert published.files >= {"first.md", "second.md", OWN}
    assert not published.files & CHILDREN


@pytest.mark.slow
def test_a_branch_that_declines_the_push_fails_and_may_be_tried_again(published: TeardownBench) -> None:
    hook = published.branch.scene.origin / "hooks/pre-receive"
    hook.write_text("#!/bin/sh\necho the branch is frozen\nexit 1\n")
    hook.chmod(0o755)
    head, response = published.branch.head, published.down()
    assert isinstance(response, Failed)
    assert "the branch is frozen" in response.message
    assert (response.retryable, published.branch.head) == (True, head)
    hook.unlink()
    assert isinstance(published.down(), Waiting)


@pytest.mark.slow
def test_a_phase_one_that_may_have_arrived_is_uncertain_and_is_taken_up_from_there(published: TeardownBench) -> None:
    bring_back = falls_silent(published.branch.scene.origin)
    response = published.down()
    assert isinstance(response, Uncertain), response
    assert "NYL-PUBLISH-UNKNOWN" in response.reason
    bring_back()
    head = published.branch.head
    assert not published.files & CHILDREN
    assert isinstance(published.down(), Waiting)
    assert published.branch.head == head


@pytest.mark.slow
def test_a_target_that_the_source_does_not_have_any_more_fails_with_the_way_out(published: TeardownBench) -> None:
    published.site.remove("target.yaml")
    published.context.source = published.source()
    response = published.down()
    assert isinstance(response, Failed)
    assert "NYL-TARGET-UNKNOWN" in response.message


@pytest.mark.slow
def test_nothing_is_pushed_once_the_run_was_cancelled(published: TeardownBench) -> None:
    head = published.branch.head
    published.context.source = published.source()
    original = published.open

    def cancelling(place: object) -> PublishedFolder:
        published.cancellation.cancel()
        return original(place)  # type: ignore[arg-type]

    published.open = cancelling  # type: ignore[method-assign]
    published.context.source = published.source()
    response = published.down()
    assert isinstance(response, Failed)
    assert (response.retryable, published.branch.head) == (True, head)


# Plans and approvals


@pytest.mark.slow
def test_a_plan_lists_both_phases_and_its_digest_covers_only_the_files(published: TeardownBench) -> None:
    plan = published.planned()
    assert isinstance(plan, Planned)
    assert plan.text == (
        f"remove the tree of DeploymentTarget prod from {place(published)}:\n"
        "  phase one: 2 Applications\n"
        "    - argocd/api\n"
        "    - argocd/web\n"
        "  then wait for --confirm-removed\n"
        "  phase two: the other 5 files, and the index\n"
    )
    delayed = published.planned(DELAY)
    assert isinstance(delayed, Planned)
    assert "then wait for 2h" in delayed.text
    assert delayed.digest == plan.digest
    published.branch.commit({"other.md": "theirs\n"})
    assert published.planned() == plan
    edit(published)
    edited = published.planned()
    assert isinstance(edited, Planned)
    assert "the teardown is blocked by 1 file edited outside nyl" in edited.text


@pytest.mark.slow
def test_a_tree_that_is_deleted_is_an_empty_change(published: TeardownBench) -> None:
    delete(published)
    plan = published.planned()
    assert isinstance(plan, Planned)
    assert plan.text == ""


@pytest.mark.slow
def test_only_the_removal_that_was_approved_is_executed(published: TeardownBench) -> None:
    plan = published.planned()
    assert isinstance(plan, Planned)
    published.site.write({"applications/platform/db.yaml": ""})
    published.site.remove("applications/platform/api.yaml")
    published.publish()
    now = published.planned()
    assert isinstance(now, Planned)
    published.context.approved_digest = plan.digest
    assert published.down() == AwaitingApproval(now.digest)
    published.context.approved_digest = now.digest
    assert isinstance(published.down(), Waiting)
