import pytest

from nyl.units.outcomes import Planned, SectionKind
from tests.support.kubernetes.publishing import Publisher
from tests.support.worlds.publications import INDEX
from tests.support.worlds.trees import SETTINGS, WEB


def planned(publisher: Publisher) -> Planned:
    found = publisher.plan()
    assert isinstance(found, Planned), found
    return found


@pytest.mark.slow
def test_added_changed_and_removed_files_are_listed(publisher: Publisher) -> None:
    first = planned(publisher)
    assert first.text.startswith("publish DeploymentTarget prod to prod on deploy of ")
    assert "4 files added" in first.text
    assert f"  + {SETTINGS}\n" in first.text
    publisher.publish()
    publisher.world.data("two").commit()
    assert f"1 file changed\n  ~ {SETTINGS}\n" in planned(publisher).text
    publisher.world.remove(WEB).commit()
    assert f"  - {SETTINGS}\n" in planned(publisher).text


@pytest.mark.slow
def test_an_empty_change_is_reported_with_a_separate_digest(publisher: Publisher) -> None:
    first = planned(publisher)
    publisher.publish()
    nothing = planned(publisher)
    assert nothing.text == ""
    publisher.world.write("README.md", "x").commit()
    assert planned(publisher) == nothing
    assert nothing.digest != first.digest


@pytest.mark.slow
def test_the_same_change_has_the_same_digest_for_any_owner(publisher: Publisher) -> None:
    first = planned(publisher)
    publisher.uid = ""
    assert planned(publisher) == first
    publisher.world.data("two").commit()
    assert planned(publisher).digest != first.digest


@pytest.mark.slow
def test_manual_edits_and_conflicting_files_are_reported(publisher: Publisher) -> None:
    publisher.publish()
    publisher.world.by_hand({f"prod/{SETTINGS}": "edited"})
    assert f"1 file edited outside nyl:\n  ! {SETTINGS} (changed)\n" in planned(publisher).text
    publisher.world.by_hand({f"prod/{INDEX}": None})
    text = planned(publisher).text
    assert "conflicts with 4 files not owned by nyl:\n" in text
    assert f"  ! {SETTINGS}\n" in text


@pytest.mark.slow
def test_a_tree_of_which_only_the_index_changes_reports_it(publisher: Publisher) -> None:
    publisher.publish()
    publisher.world.write("group.yaml", (publisher.world.project / "group.yaml").read_text() + "# more\n").commit()
    assert planned(publisher).text.endswith(": only the index changes\n")


def test_a_plan_has_resource_actions_and_a_diff_without_secret_data(publisher: Publisher) -> None:
    publisher.publish()
    world = publisher.world.data("two")
    secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: cnry}\n"
    world.write(WEB, (world.project / WEB).read_text() + secret).commit()
    plan = planned(publisher)
    assert list(map(str, plan.resources or ())) == ["update ConfigMap web/settings", "create Secret web/login"]
    assert ": two\n" in plan.text
    assert "+  password: " in plan.text
    assert "cnry" not in plan.text


@pytest.mark.slow
def test_objects_with_only_a_new_version_label_are_counted_and_their_diffs_come_last(publisher: Publisher) -> None:
    world = publisher.world
    labelled = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, labels: {helm.sh/chart: web-1.0.0}}\n"
    world.write(WEB, (world.project / WEB).read_text() + labelled).commit()
    publisher.publish()
    world.data("two").write(WEB, (world.project / WEB).read_text() + labelled.replace("1.0.0", "1.1.0")).commit()
    plan = planned(publisher)
    assert f"2 files changed\n  ~ {SETTINGS}\n  ~ 1 object in which only the chart's version labels" in plan.text
    assert plan.text.endswith("+    helm.sh/chart: web-1.1.0\n")
    assert [section.kind for section in plan.sections] == [SectionKind.SUMMARY, SectionKind.OBJECT, SectionKind.MINOR]
    assert sum(section.lines for section in plan.sections) == plan.text.count("\n")


@pytest.mark.slow
def test_long_lists_are_cut_but_every_diff_is_shown(publisher: Publisher) -> None:
    objects = "".join(
        f"---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c{number:03}}}\n" for number in range(150)
    )
    publisher.world.write(WEB, (publisher.world.project / WEB).read_text() + objects).commit()
    text = planned(publisher).text
    assert "154 files added" in text
    assert text.count("  + ") == 101
    assert "  + … and 54 more\n" in text
    assert text.count("\n+++ b/") == 154
