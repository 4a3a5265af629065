"""`nyl validate`: every problem of a project at once, whatever kind it is of, and each once."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.engine.commands.project.validate import validate
from nyl.engine.model.requests import Selection, ValidateRequest
from tests.engine.builders import codes
from tests.engine.projects import workspace
from tests.support.kubernetes.project import GROUP, PROJECT, REPOSITORY, TARGET
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

UNIT = """\
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {{name: {name}}}
spec: {{command: [./run.sh], {fields}}}
"""


def found(world: World, **units: str) -> list[tuple[str, str]]:
    """Code and unit of each problem of a project with some units, in the order in which they are reported."""
    for name, fields in units.items():
        world.write(f"{name}.yaml", UNIT.format(name=name, fields=fields))
    world.commit(push=False)
    report = validate(workspace(world), ValidateRequest(Selection()))
    return [(each.code.value, each.unit or "") for each in report.all_diagnostics]


@pytest.fixture
def project(world: World) -> World:
    return world.environment("dev")


def test_problems_of_templates_and_of_references_are_reported_together(project: World) -> None:
    problems = found(project, a="timeout: '{{ values.nowhere }}'", b="dependsOn: [nothing]")
    assert problems == [("NYL-TEMPLATE-INVALID", "a"), ("NYL-DEPENDENCY-UNKNOWN", "b")]


def test_a_unit_that_cannot_be_rendered_is_not_an_unknown_producer(project: World) -> None:
    values = "values: {x: {fromUnit: {unit: a, output: host}}}"
    assert found(project, a="timeout: '{{ values.nowhere }}'", b=values) == [("NYL-TEMPLATE-INVALID", "a")]


def test_a_broken_unit_is_not_an_unknown_producer_of_another_environment_either(project: World) -> None:
    project.environment("infra", unitSelector={"matchLabels": {"tier": "infra"}})
    problems = found(project, a="timeout: '{{ values.nowhere }}'", b="dependsOn: [{environment: dev, unit: a}]")
    assert problems == [("NYL-TEMPLATE-INVALID", "a")]


def test_files_outside_the_repository_are_rejected(project: World) -> None:
    assert found(project, a="files: [../../etc/passwd]") == [("NYL-PATH-REFUSED", "a")]


def test_a_yaml_file_that_git_lfs_keeps_elsewhere_is_warned_of_as_it_may_hold_units(project: World) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'a' * 64}\nsize 9\n"
    project.write("units/a.yaml", pointer).write("data.json", pointer).commit(push=False)
    for _ in range(2):  # the second time from the cache
        [reported] = validate(workspace(project), ValidateRequest(Selection())).all_diagnostics
        assert (reported.code, reported.severity, str(reported.location)) == (
            Code.SOURCE_INPUT,
            Severity.WARNING,
            "units/a.yaml",
        )


def test_an_input_in_git_lfs_is_an_error(alone: World) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'a' * 64}\nsize 9\n"
    alone.write(".gitattributes", "*.zip filter=lfs\n").write("app.zip", pointer).write("plain.zip", "PK")
    alone.environment().unit("a", files=["plain.zip", "scripts"]).commit()
    assert codes_at(alone) == []
    assert codes_at(alone.unit("a", files=["*.zip", "scripts"])) == ["NYL-SOURCE-INPUT"]


def codes_at(world: World, at: str | None = None) -> list[str]:
    return codes(validate(workspace(world), ValidateRequest(Selection(), at)).all_diagnostics)


def test_a_commit_is_checked_as_it_is_and_not_as_the_working_tree_is(alone: World) -> None:
    good, unknown = alone.environment().unit("a").commit(), ["NYL-DEPENDENCY-UNKNOWN"]
    bad = alone.unit("a", dependsOn=["nobody"]).commit()
    assert (codes_at(alone), codes_at(alone, good), codes_at(alone, bad)) == (unknown, [], unknown)
    alone.unit("a")
    assert (codes_at(alone), codes_at(alone, "HEAD")) == ([], unknown)


def test_it_needs_no_state_and_contacts_no_remote(world: World) -> None:
    world.pair().commit()
    world.origin.rename(world.tmp / "gone.git")
    assert codes_at(world) == []


def test_a_producer_that_its_environment_disables_is_unknown_to_other_environments(world: World) -> None:
    for name in ("infra", "services"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    world.unit("network", labels={"in": "infra"}, enabled=False)
    world.unit("api", labels={"in": "services"}, dependsOn=[{"environment": "infra", "unit": "network"}])
    world.commit(push=False)
    assert codes_at(world) == ["NYL-DEPENDENCY-UNKNOWN"]


def test_environments_are_listed_as_runs_take_them(world: World) -> None:
    world.environment("a", unitSelector={"matchLabels": {"in": "a"}})
    world.environment("b", unitSelector={"matchLabels": {"in": "b"}})
    world.unit("consumer", labels={"in": "a"}, dependsOn=[{"environment": "b", "unit": "producer"}])
    world.unit("producer", labels={"in": "b"}).commit(push=False)
    report = validate(workspace(world), ValidateRequest(Selection()))
    assert [each.environment for each in report.environments] == ["b", "a"]


def test_targets_are_checked_next_to_environments(project: World) -> None:
    for name, text in PROJECT.items():
        project.write(name, text)
    project.write("group.yaml", GROUP.replace("{}", "{projectRef: nowhere}"))
    assert found(project, a="dependsOn: [nothing]") == [
        ("NYL-DEPENDENCY-UNKNOWN", "a"),
        ("NYL-ARGOCD-PROJECT-UNKNOWN", ""),
    ]


def test_a_selection_of_environments_leaves_targets_out(project: World) -> None:
    project.write("group.yaml", GROUP).write("target.yaml", TARGET).write("repository.yaml", REPOSITORY)
    assert found(project) == [("NYL-CLUSTER-UNKNOWN", "")]
    assert not validate(workspace(project), ValidateRequest(Selection(("dev",)))).all_diagnostics


@pytest.mark.parametrize(
    ("version", "meant"),
    [
        ("units.gitops.nyl/v2", "units.gitops.nyl/v1"),
        ("unit.gitops.nyl/v1", "units.gitops.nyl/v1"),
        ("units.gitops.nyl", "units.gitops.nyl/v1"),
        ("gitops.nyl/v1beta1", "gitops.nyl/v1"),
    ],
)
def test_a_document_of_an_unknown_nyl_api_group_is_reported(project: World, version: str, meant: str) -> None:
    project.write("a.yaml", f"# one\napiVersion: {version}\nkind: Thing\nmetadata: {{name: '{{{{ broken'}}\n")
    project.write("b.yaml", f"apiVersion: v1\nkind: ConfigMap\ndata:\n  x: |\n    apiVersion: {version}\n").commit(
        push=False
    )
    report = validate(workspace(project), ValidateRequest(Selection()))
    (warning,) = report.diagnostics
    assert (warning.code.value, str(warning.location)) == ("NYL-KIND-UNKNOWN", "a.yaml:2")
    assert (f"`apiVersion: {meant}`" in warning.fix, report.exit) == (True, 0)


def test_a_glob_must_match_committed_or_uncommitted_files(project: World) -> None:
    assert found(project, a="files: ['scripts/*.sh']") == [("NYL-SOURCE-INPUT", "a")]
    project.write("scripts/deploy.sh", "")
    assert not validate(workspace(project), ValidateRequest(Selection())).all_diagnostics
    (error,) = validate(workspace(project), ValidateRequest(Selection(), at="HEAD")).all_diagnostics
    assert error.severity is Severity.ERROR
    assert error.message.endswith("match scripts/*.sh.")


def test_an_unmatched_glob_is_a_warning_if_the_environment_follows_a_revision(world: World) -> None:
    world.environment("prod", source={"revision": "release"}).unit("a", files=["missing"])
    (warning,) = validate(workspace(world), ValidateRequest(Selection())).all_diagnostics
    assert (warning.code, warning.severity) == (Code.SOURCE_INPUT, Severity.WARNING)


@pytest.mark.parametrize(("revision", "count"), [("", 1), (", revision: v1", 0)])
def test_a_local_source_path_must_exist(project: World, revision: str, count: int) -> None:
    envelope = "apiVersion: units.gitops.nyl/v1\nkind: Terraform\nmetadata: {name: a}\n"
    project.write("a.yaml", f"{envelope}spec:\n  source: {{path: infra{revision}}}\n")
    errors = validate(workspace(project), ValidateRequest(Selection())).all_diagnostics
    expected = (Severity.ERROR, "The source path infra was not found in the working tree.")
    assert [(error.severity, error.message) for error in errors] == [expected] * count


def test_reference_errors_show_keys_as_written(project: World) -> None:
    project.unit("a", values={"g/nope": {"fromUnit": {}}})
    (error,) = validate(workspace(project), ValidateRequest(Selection())).all_diagnostics
    assert '`spec.values["g/nope"]`' in error.message


@pytest.mark.parametrize(
    ("entries", "problem"),
    [('a = "team=a"', "no pipeline"), ('a = "dev"\nb = "d*"', "pipelines: a, b"), ('a = "*"\nb = "*"', "several")],
)
def test_an_environment_must_be_in_exactly_one_pipeline(project, entries, problem):
    project.write("nyl.toml", f"[github.pipelines]\n{entries}\n").commit(push=False)
    [error] = validate(workspace(project), ValidateRequest(Selection())).all_diagnostics
    assert (error.code, error.location.file) == (Code.CONFIG_INVALID, "environments/dev.yaml")
    assert problem in error.message


def test_a_preview_needs_no_pipeline(project):
    project.write("nyl.toml", '[github.pipelines]\na = "dev"\n')
    spec = {"ttl": "1d", "unitSelector": {"matchLabels": {"preview": "true"}}}
    project.write("review.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", "review", spec))
    assert found(project.unit("app", labels={"preview": "true"})) == []


def test_a_unit_that_is_neither_selected_nor_disabled_gets_a_warning(world: World) -> None:
    world.environment(unitSelector={"matchLabels": {"tier": "web"}}).unit("web", labels={"tier": "web"})
    template = {"unitSelector": {"matchLabels": {"tier": "preview"}}, "ttl": "1h"}
    world.write("preview.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", "pr", template))
    world.unit("seed", labels={"tier": "preview"}).unit("typo", labels={"tier": "wbe"}, values={"enabled": False})
    world.write("jinja.yaml", UNIT.format(name="jinja", fields="timeout: {{ values.timeout }}"))
    world.unit("old", enabled=False).write("flow.yaml", UNIT.format(name="flow", fields="enabled: false"))
    report = validate(workspace(world), ValidateRequest(Selection()))
    warnings = [each for each in report.all_diagnostics if each.code is Code.SELECTION_EMPTY]
    assert {each.location.file for each in warnings if each.location} == {"jinja.yaml", "units/typo.yaml"}
    assert {each.severity for each in warnings} == {Severity.WARNING}
