"""Validation of PromotionPaths and promoted sources."""

from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.commands.project.validate import validate
from nyl.engine.model.requests import Selection, ValidateRequest
from tests.engine.projects import workspace
from tests.support.worlds.declarations import command, resource
from tests.support.worlds.world import World

OUTPUTS = {"version": {"type": "string"}, "token": {"type": "string", "sensitive": True}}


def path(world: World, name: str = "release", **fields: Any) -> World:
    spec = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, **fields}
    return world.write(f"{name}.yaml", resource("gitops.nyl/v1", "PromotionPath", name, spec))


def selecting(**selector: str) -> dict[str, Any]:
    return {"values": {"version": {"select": {"unit": "build", **selector}}}}


def errors(world: World) -> list[Diagnostic]:
    try:
        return list(validate(workspace(world), ValidateRequest(Selection())).all_diagnostics)
    except NylError as error:
        return list(error.diagnostics)


@pytest.fixture
def project(world: World) -> World:
    return world.environment().environment("prod").write("build.yaml", command("build", ["true"], outputs=OUTPUTS))


@pytest.mark.parametrize(
    ("fields", "code", "line", "text"),
    [
        ({"from": {"environment": "dve"}}, Code.PROMOTION_INVALID, "environment: dve", "did you mean dev?"),
        ({"to": {"environment": "prd"}}, Code.PROMOTION_INVALID, "environment: prd", "did you mean prod?"),
        ({"to": {"environment": "dev"}}, Code.PROMOTION_INVALID, "environment: dev", "dev → dev"),
        (selecting(unit="biuld", input="/command"), Code.PROMOTION_INVALID, "unit: biuld", "did you mean build?"),
        (selecting(output="verison"), Code.PROMOTION_INVALID, "output: verison", "did you mean version?"),
        (selecting(output="token"), Code.PROMOTION_INVALID, "output: token", "sensitive"),
        ({"evidence": "attested"}, Code.ATTESTATIONS_UNSUPPORTED, "evidence: attested", "declare no attestations"),
        ({"to": {"target": "prod"}}, Code.PROMOTE_UNSUPPORTED, "target: prod", "`spec.to.target` is reserved"),
        ({"changeGate": "none"}, Code.PROMOTE_UNSUPPORTED, "changeGate: none", "remove the field"),
        ({"attestations": []}, Code.PROMOTE_UNSUPPORTED, "attestations: []", "on the source Environment"),
        ({"requiredSoakTime": "0s"}, Code.RESOURCE_INVALID, "requiredSoakTime: 0s", "positive duration"),
        (selecting(input="values.x"), Code.RESOURCE_INVALID, "input: values.x", "JSON Pointer"),
        (selecting(output="version", artifact="image"), Code.RESOURCE_INVALID, "select:", "exactly one of"),
    ],
)
def test_invalid_path_is_reported_at_its_field(
    project: World, fields: dict[str, Any], code: Code, line: str, text: str
) -> None:
    (error,) = errors(path(project, **fields))
    assert error.code is code
    assert text in f"{error.message} {error.fix}"
    assert error.location
    assert (project.project / error.location.file).read_text().splitlines()[error.location.line - 1].strip() == line


def test_cycle_is_reported_once(project: World) -> None:
    (error,) = errors(path(path(project), "back", **{"from": {"environment": "prod"}, "to": {"environment": "dev"}}))
    assert error.code is Code.PROMOTION_INVALID
    assert "back or release" in error.fix


@pytest.mark.parametrize(
    ("environment", "source", "code", "text"),
    [
        ("prod", {"fromPromotion": {"path": "relase"}}, Code.PROMOTION_INVALID, "did you mean release?"),
        ("dev", {"fromPromotion": {"path": "release"}}, Code.PROMOTION_INVALID, "leads to prod"),
        ("prod", {"fromPromotion": {"paths": ["release"]}}, Code.PROMOTE_UNSUPPORTED, "reserved"),
        ("prod", {"fromPromotion": {"path": "release"}, "revision": "main"}, Code.RESOURCE_INVALID, "only one of"),
    ],
)
def test_promoted_source_needs_one_incoming_path(
    project: World, environment: str, source: dict[str, Any], code: Code, text: str
) -> None:
    (error,) = errors(path(project).environment(environment, source=source))
    assert error.code is code
    assert text in f"{error.message} {error.fix}"


@pytest.mark.parametrize(
    ("fields", "target", "codes"),
    [
        ({}, {}, [Code.PROMOTION_UNUSED]),
        ({}, {"source": {"revision": "main"}}, [Code.PROMOTION_UNUSED]),
        ({}, {"source": {"fromPromotion": {"path": "release"}}}, []),
        (selecting(output="version"), {}, []),
    ],
)
def test_path_that_gives_its_target_nothing_causes_a_warning(
    project: World, fields: dict[str, Any], target: dict[str, Any], codes: list[Code]
) -> None:
    assert [each.code for each in errors(path(project, **fields).environment("prod", **target))] == codes


def test_attested_path_accepts_attestations_at_either_level(project: World) -> None:
    path(project, evidence="attested", requiredSoakTime="1h30m", **selecting(artifact="image", pointer="/reference"))
    assert errors(project.environment(attestations=["qa"])) == []
    project.write("build.yaml", command("build", ["true"], attestations=[{"name": "smoke"}]))
    assert errors(project.environment()) == []


def test_invalid_unit_causes_no_path_errors(project: World) -> None:
    path(project, evidence="attested", **selecting(output="version"))
    project.write("build.yaml", command("build", ["true"], timeout="soon"))
    assert {error.code for error in errors(project)} == {Code.RESOURCE_INVALID}


@pytest.mark.slow
def test_invalid_path_stops_only_the_runs_that_it_concerns(project: World) -> None:
    path(project.environment("other").initialise("dev", "other"), **selecting(output="token")).commit()
    before = project.refs()
    assert project.reconcile(exits=1).diagnostics[0]["code"] == "NYL-PROMOTION-INVALID"
    assert project.refs() == before
    project.plan("-e", "other")
