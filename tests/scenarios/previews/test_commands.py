"""A preview deletes the resources of all versions of its Commands, and no others. Files represent the resources."""

import pytest

from tests.support.worlds.declarations import command, from_unit
from tests.support.worlds.previews import NAME, PREVIEWED, down, fresh_clone, preview_refs, template, up, up_unchecked

WEB, QUEUE = f"{NAME}.web", f"{NAME}.queue"
ZONE = {"script": """touch zone; echo '{"id": "z1"}' > "$NYL_OUTPUTS\"""", "outputs": {"id": {"type": "string"}}}


@pytest.fixture
def project(world):
    (world.tmp / "cloud").mkdir()
    template(world.environment(unitSelector={"matchLabels": {"dev": "true"}})).commit()
    return world


def unit(world, script, teardown, name="web", labels=PREVIEWED, **spec):
    def step(text):
        return ["sh", "-ec", f"cd {world.tmp}/cloud; {text}"]

    return world.write(f"units/{name}.yaml", command(name, step(script), labels, teardown=step(teardown), **spec))


def push(world, *arguments, exits=0, **options):
    unit(world, *arguments, **options).commit(branch="feature")
    return up(world, exits=exits)


def resources(world):
    return sorted(file.name for file in (world.tmp / "cloud").iterdir())


@pytest.mark.long
def test_a_removal_cleans_up_after_every_failed_push(project):
    push(project, f"touch {WEB}", f"rm -f {WEB}")
    push(project, f"touch {QUEUE}; false", f"rm -f {QUEUE}", claims=[QUEUE], exits=3)
    push(project, f"touch {NAME}.cache; false", f"rm -f {NAME}.cache", claims=[QUEUE, f"{NAME}.cache"], exits=3)
    project.git("push", "-q", "origin", ":feature")
    assert down(project, cwd=fresh_clone(project)).codes == set()
    assert resources(project) == preview_refs(project) == []


def test_a_unit_that_leaves_after_a_failed_push_runs_both_versions_of_its_teardown_script(project):
    teardown = f"sh $OLDPWD/remove.sh {NAME}"
    push(project.write("remove.sh", "rm $1.web"), f"touch {WEB}", teardown)
    push(project.write("remove.sh", "rm $1.queue"), f"touch {QUEUE}; false", teardown, exits=3)
    project.remove("units/web.yaml").commit(branch="feature")
    assert up(project).verdicts("pr-7") == {"web": "removed"}
    assert resources(project) == []


def test_a_removal_warns_and_names_the_commit_if_a_failed_push_cannot_be_torn_down(project):
    push(project, f"touch {WEB}", f"rm -f {WEB}")
    commit = push(project, f"touch {QUEUE}; false", f"false {QUEUE}", claims=[QUEUE], exits=3).json["preview"]["commit"]
    (warning,) = down(project).diagnostics
    assert f"the teardown of commit {commit[:12]} failed" in warning["message"]
    assert (resources(project), preview_refs(project)) == (["pr-7.queue"], [])


@pytest.mark.long
def test_a_removal_warns_that_it_skips_a_changed_teardown_without_claims(project):
    push(project, f"touch {WEB}", f"rm -f {WEB}")
    push(project, f"touch {QUEUE}; false", f"rm -f {QUEUE}", exits=3)
    (warning,) = down(project).diagnostics
    assert "resources may remain" in warning["message"]
    assert (resources(project), preview_refs(project)) == (["pr-7.queue"], [])


def test_a_teardown_that_cannot_run_twice_still_removes_a_preview_after_a_failed_version_bump(project):
    push(project, f"touch {WEB}", f"rm {WEB}", values={"version": 1})
    push(project, "false", f"rm {WEB}", values={"version": 2}, exits=3)
    down(project)
    assert resources(project) == preview_refs(project) == []


def test_up_warns_when_it_forgets_a_teardown(project):
    push(project, f"touch {WEB}", "false")
    assert push(project, f"touch {WEB}", f"rm {WEB}").codes == set()
    assert push(project, f"touch {QUEUE}", f"rm {QUEUE}").codes == {"NYL-TEARDOWN-INCOMPLETE"}


@pytest.mark.long
def test_source_corrects_an_inline_teardown_and_reads_the_current_outputs_of_dev(project):
    def cluster(endpoint):
        project.unit("cluster", writes={"endpoint": endpoint}, labels={"dev": "true"}).commit()

    cluster("old")
    project.initialise().reconcile()
    values = {"endpoint": from_unit("cluster", "endpoint", "dev")}
    push(project, f"touch {WEB}", f"mr {WEB}", values=values)
    down(project, exits=3)
    unit(project, f"touch {WEB}", f'grep -q new "$NYL_INPUTS"; rm {WEB}', values=values)
    cluster("new")
    project.reconcile()
    assert down(project, "pr-7", "--source", "HEAD").codes == set()
    assert resources(project) == preview_refs(project) == []


def test_source_keeps_the_recorded_spec_of_a_unit_that_it_lacks_or_cannot_render(project):
    push(project, f"touch {WEB}", f"rm {WEB}")
    up(project, "pr-8")
    unit(project, "true", "{{ values.missing }}").commit()
    assert down(project, "pr-7", "--source", "HEAD").codes == {"NYL-PREVIEW-INVALID"}
    project.remove("units/web.yaml").commit()
    down(project, "pr-8", "--source", "HEAD")
    assert resources(project) == []


@pytest.mark.long
def test_a_preview_releases_a_command_that_dev_has_recorded_too(project):
    unit(project, name="zone", teardown="rm zone", labels={"dev": "true"}, **ZONE).initialise().reconcile()
    refused = push(project, "true", f"echo {WEB}", values={"zone": from_unit("zone", "id")}, exits=1)
    assert "add `environment: dev` to the reference" in refused.diagnostics[0]["fix"]

    selected = push(project, name="zone", teardown="rm zone", labels={"dev": "true"} | PREVIEWED, exits=1, **ZONE)
    assert "NYL-PREVIEW-INVALID" in selected.codes
    up_unchecked(project)
    up_unchecked(project, "pr-8")
    removal = down(project, "pr-8", "--allow-incomplete", cwd=fresh_clone(project))
    assert removal.verdicts("pr-8") == {"web": "removed", "zone": "released"}
    project.remove("units").remove("environments").commit(branch="feature")
    assert up(project).verdicts("pr-7") == {"web": "removed", "zone": "released"}
    assert resources(project) == ["zone"]


@pytest.mark.parametrize(("create", "exits"), [("mkdir -p db", 0), ("mkdir db", 3)])
def test_a_preview_without_outputs_does_not_run_the_teardown_of_dev(project, create, exits):
    unit(project, create, "rmdir db", name="db", labels={"dev": "true"} | PREVIEWED).initialise().reconcile()
    up_unchecked(project, exits=exits)
    down(project, exits=2)
    assert down(project, "pr-7", "--allow-incomplete").verdicts("pr-7") == {"db": "released"}
    assert resources(project) == ["db"]


def test_scripts_with_claims_are_torn_down_although_dev_has_the_same_ones(project):
    project.write("up.sh", "touch $NYL_ENVIRONMENT").write("down.sh", "rm $NYL_ENVIRONMENT")
    unit(project, "sh $OLDPWD/up.sh", "sh $OLDPWD/down.sh", labels={"dev": "true"} | PREVIEWED, claims=[NAME])
    project.initialise().reconcile()
    up(project)
    down(project)
    assert resources(project) == ["dev"]


@pytest.mark.parametrize(
    ("teardown", "exits", "codes"), [("rmdir db", 1, set()), ("rm -r db", 3, {"NYL-PREVIEW-SHARED"})]
)
def test_a_failed_push_that_names_the_resource_of_dev_is_not_torn_down(project, teardown, exits, codes):
    unit(project, "mkdir db", "rmdir db", name="db", labels={"dev": "true"}).initialise().reconcile()
    push(project, f"mkdir {WEB}", f"rmdir {WEB}")
    push(project, "mkdir db", teardown, exits=exits)
    assert down(project).codes == codes
    assert resources(project) == ["db"]


@pytest.mark.long
def test_up_first_tears_down_a_command_whose_claim_changes_or_passes_to_another_unit(project):
    push(project, f"touch {WEB}", f"rm {WEB}", claims=[WEB])
    assert push(project, f"touch {QUEUE}", f"rm {QUEUE}", claims=[QUEUE]).codes == set()
    assert resources(project) == ["pr-7.queue"]
    renamed = push(project.remove("units/web.yaml"), f"mkdir {QUEUE}", "false", name="queue", claims=[QUEUE])
    assert renamed.verdicts("pr-7") == {"web": "removed", "queue": "executed"}

    assert push(project, "true", "true", name="queue", claims=[QUEUE, WEB]).verdicts("pr-7") == {"queue": "executed"}
    assert resources(project) == ["pr-7.queue"]


def test_up_says_that_a_blocked_unit_was_torn_down(project):
    push(project, f"touch {WEB}", f"rm {WEB}", claims=[WEB])
    unit(project, "false", "true", name="db")
    run = push(project, f"touch {QUEUE}", f"rm {QUEUE}", claims=[QUEUE], dependsOn=["db"], exits=3)
    assert (run.verdicts("pr-7")["web"], resources(project)) == ("blocked", [])
    assert "its previous resources were torn down" in run.environment("pr-7")["units"]["web"]["detail"]


def test_up_warns_and_continues_if_the_old_teardown_fails(project):
    push(project, f"touch {WEB}", "false", claims=[WEB])
    assert push(project, f"touch {QUEUE}", f"rm {QUEUE}", claims=[QUEUE]).codes == {"NYL-TEARDOWN-INCOMPLETE"}


def test_up_fails_on_a_claim_that_dev_has_recorded_even_if_the_branch_hides_it(project):
    unit(project, "touch pr-7.db", "true", name="db", labels={"dev": "true"}, claims=["pr-7.db"])
    project.initialise().reconcile()
    assert push(project, "rm pr-7.db", "rm pr-7.db", claims=[f"{NAME}.db"], exits=1).codes == {"NYL-RESOURCE-CLAIMED"}
    project.remove("units/db.yaml").commit(branch="feature")
    assert "state forget" not in up(project, exits=3).stdout
    down(project)
    assert resources(project) == ["pr-7.db"]


@pytest.mark.long
def test_a_preview_that_lost_one_of_its_claims_to_dev_says_how_to_release_the_others(project):
    push(project, f"touch {WEB} {QUEUE}", f"rm {WEB} {QUEUE}", claims=[WEB, QUEUE])
    unit(project, "true", "true", name="taker", labels={"dev": "true"}, claims=["pr-7.web"]).initialise().reconcile()
    (problem,) = down(project, exits=1).diagnostics
    assert problem["fix"].endswith("manually, then run `nyl state forget -e pr-7 --unit web`")
    project.nyl("state", "forget", "-e", "pr-7", "--unit", "web")
    down(project)
    assert resources(project) == ["pr-7.queue", "pr-7.web"]


def test_validation_warns_about_the_teardowns_that_may_be_shared(project):
    unit(project, f"touch {WEB}", f"rm {WEB}", outputs=ZONE["outputs"])
    unit(project, "touch orders", "rm orders", name="referring", values={"web": from_unit("web", "id")})
    unit(project, "touch log", "rm log $NYL_ENVIRONMENT", name="teardown-only")
    unit(project, "touch $NYL_ENVIRONMENT", "rm $NYL_ENVIRONMENT", name="variable")
    unit(project, f"touch {NAME}", "rm $NYL_ENVIRONMENT", name="mixed")
    unit(project, "./create", "./delete", name="claiming", claims=[QUEUE])
    warned = {each["unit"] for each in project.report("validate").diagnostics if each["code"] == "NYL-PREVIEW-SHARED"}
    assert warned == {"referring", "teardown-only", "variable", "mixed"}
