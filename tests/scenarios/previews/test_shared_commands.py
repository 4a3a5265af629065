"""A Command that both `dev` and a template select. Files in `cloud` represent its resources."""

import re
import shlex

import pytest
import yaml

from tests.support.tools import tool
from tests.support.worlds.declarations import resource
from tests.support.worlds.previews import (
    NAME,
    PREVIEWED,
    down,
    fresh_clone,
    preview_refs,
    prune,
    template,
    up,
    up_unchecked,
)

pytestmark = pytest.mark.long

CLAIMS = [f"db/{NAME}"]
BUCKET = {"command": "touch ~/cloud/bucket", "teardown": "rm ~/cloud/bucket"}
TAGGED = BUCKET | {"command": "echo $NYL_ENVIRONMENT > ~/cloud/bucket"}
BY_NAME = {"command": "touch ~/cloud/$NYL_ENVIRONMENT", "teardown": "rm ~/cloud/$NYL_ENVIRONMENT"}
ONLY_DEV = {"matchLabels": {"dev": "true"}}
HIDDEN = {"command": "touch ~/cloud/$NYL_ENVIRONMENT", "teardown": "sh ~/cdk rm"}
NODE = {"command": ["node", "up.js"], "teardown": ["node", "down.js"], "files": ["up.js"]}
FILES = {
    "app.py": "import os\nprint(os.environ['NYL_ENVIRONMENT'])",
    "config.js": "exports.file = process.env.HOME + '/cloud/' + process.env.NYL_ENVIRONMENT",
    "names/__init__.py": "import os\nfile = os.path.expanduser('~/cloud/' + os.environ['NYL_ENVIRONMENT'])",
    "create.py": "import names\nopen(names.file, 'w')",
    "drop.py": "import os, names\nos.remove(names.file)",
    "up.js": 'require("fs").writeFileSync(require("./config").file, "")',
    "down.js": 'require("fs").unlinkSync(require("./config").file)',
    "up.sh": """touch ~/cloud/$NYL_ENVIRONMENT; echo '{"port": 5432}' > $NYL_OUTPUTS""",
    "down.sh": "rm ~/cloud/$NYL_ENVIRONMENT",
}
OWN = {
    "the name in both steps": BY_NAME,
    "a tool loads the file": {"command": "sh ~/cdk touch", "teardown": "sh ~/cdk rm", "files": ["app.py"]},
    "only a tool deletes by the name": HIDDEN,
    "a CI variable": {"command": "touch ~/cloud/$DB", "teardown": "rm ~/cloud/$DB", "env": {"passthrough": ["DB"]}},
    "a constant output": {"command": "sh up.sh", "teardown": "sh down.sh", "outputs": {"port": {"type": "integer"}}},
    "an import": NODE,
    "a Python package": {"command": "python3 create.py", "teardown": "python3 drop.py"},
    "a tool's variable": {"command": "sh ~/helm touch", "teardown": "sh ~/helm rm", "env": {"values": {"NS": NAME}}},
}


@pytest.fixture
def project(world):
    (world.tmp / "home/cloud").mkdir()
    (world.tmp / "home/cdk").write_text("$1 ~/cloud/$(python3 app.py)")
    (world.tmp / "home/helm").write_text("$1 ~/cloud/$NS")
    for path, text in FILES.items():
        world.write(path, text)
    return template(world.environment(values={"size": "large"}), values={"size": "small"})


def declare(world, spec, name="db", labels=PREVIEWED, **more):
    if spec is NODE:
        tool("node", "install Node.js")
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "Command", name, spec | more, labels))


def deploy(world, start=up_unchecked):
    world.initialise().reconcile(environ={"DB": "dev"})
    world.environ["DB"] = "pr-7"
    start(world)


def resources(world):
    return sorted(file.name for file in (world.tmp / "home/cloud").iterdir())


def fixes(run):
    """Return the arguments of the two commands that a kept preview offers."""
    fix = next(each["fix"] for each in run.diagnostics if each["code"] == "NYL-TEARDOWN-INCOMPLETE")
    return [shlex.split(line) for line in re.findall(r"`nyl (.*?)`", fix)]


SIZED = {"env": {"values": {"SIZE": "{{ values.size }}"}}}


@pytest.mark.parametrize(
    "change",
    [
        SIZED,
        {"env": {"values": {"STAGE": NAME}}},
        {"values": {"version": 2}},
        {step: f"env AWS_PROFILE=$NYL_ENVIRONMENT {script}" for step, script in BUCKET.items()},
        TAGGED | {"teardown": "cp ~/cloud/bucket ~/backup-$NYL_ENVIRONMENT.sql; rm ~/cloud/bucket"},
        {"teardown": f"echo removing {NAME}; rm ~/cloud/bucket"},
    ],
)
def test_a_bucket_with_a_fixed_name_is_listed_by_validate_and_starts_no_preview(project, change):
    declare(project, BUCKET | change).commit()
    assert project.report("validate").codes == {"NYL-PREVIEW-SHARED"}
    assert up(project, exits=1).codes == {"NYL-PREVIEW-INVALID"}
    assert (resources(project), preview_refs(project)) == ([], [])


def test_a_preview_that_is_named_like_the_bucket_does_not_start(project):
    declare(project, BUCKET).commit()
    assert up(project, "bucket", exits=1).codes == {"NYL-PREVIEW-INVALID"}


def test_a_branch_cannot_hide_the_environment_that_has_the_bucket(project):
    declare(project, BUCKET).commit()
    project.environment(unitSelector=ONLY_DEV).commit(branch="feature")
    assert "also runs in dev" in up(project, exits=1).diagnostics[0]["message"]


@pytest.mark.parametrize("name", ["db", "copy"])
def test_up_refuses_a_command_that_only_the_state_of_dev_still_has(project, name):
    declare(project, BUCKET).initialise().reconcile()
    declare(project.remove("units").environment(unitSelector=ONLY_DEV), BUCKET, name).commit()
    assert "is also deployed as dev/db" in up(project, exits=1).diagnostics[0]["message"]
    assert preview_refs(project) == []


def with_unreadable_state(world, **spec):
    return world.environment("prod", state={"repository": {"repoURL": f"file://{world.tmp}/private.git"}}, **spec)


def test_a_command_that_only_previews_run_is_removed_without_the_state_of_prod(project):
    with_unreadable_state(project.environment(unitSelector=ONLY_DEV), unitSelector=ONLY_DEV)
    declare(project, BY_NAME).commit()
    project.write("README", "").commit(branch="feature")
    up(project)
    assert resources(project) == ["pr-7"]
    project.git("push", "-q", "origin", ":feature")
    down(project, cwd=fresh_clone(project))
    assert resources(project) == preview_refs(project) == []


def test_an_earlier_preview_keeps_a_command_of_prod_whose_state_is_unreadable(project):
    declare(with_unreadable_state(project), BY_NAME).commit()
    up_unchecked(project)
    _, if_shared = fixes(down(project, exits=2))
    project.nyl(*if_shared)
    assert (resources(project), preview_refs(project)) == (["pr-7"], [])


def test_an_earlier_preview_is_kept_until_a_removal_can_read_the_state_of_prod(project):
    private = project.tmp / "private.git"
    project.git("init", "-q", "--bare", str(private))
    deploy(declare(with_unreadable_state(project), BY_NAME))
    away = private.rename(project.tmp / "away.git")
    kept = down(project, exits=2)
    with_claims, _ = fixes(kept)
    declare(project, BY_NAME, claims=CLAIMS).commit()
    refused = project.report(*with_claims, exits=1)
    incomplete = project.report(*with_claims, "--allow-incomplete", exits=1)
    for run in (kept, refused, incomplete):
        assert "with read access to the state of prod" in run.diagnostics[0]["fix"]
    assert refused.codes == incomplete.codes == {"NYL-RESOURCE-CLAIMED"}
    assert resources(project) == ["dev", "pr-7"]
    away.rename(private)
    project.nyl(*with_claims)
    assert (resources(project), preview_refs(project)) == (["dev"], [])


def test_a_command_that_never_started_is_removed_without_the_state_of_prod(project):
    declare(with_unreadable_state(project), BY_NAME, claims=CLAIMS).commit()
    up(project, exits=3)
    down(project)
    assert resources(project) == preview_refs(project) == []


def test_a_reconcile_of_a_preview_does_not_overwrite_the_bucket_of_dev(project):
    deploy(project.unit("test", labels=PREVIEWED), up)
    declare(project, TAGGED).commit()
    project.reconcile()
    run = project.report("reconcile", "-e", "pr-7", "--source", "HEAD", exits=3)
    assert run.codes == {"NYL-PREVIEW-INVALID", "NYL-UNIT-FAILED"}
    down(project)
    assert ((project.tmp / "home/cloud/bucket").read_text(), preview_refs(project)) == ("dev\n", [])


def test_a_reconcile_of_an_earlier_preview_executes_only_its_other_units(project):
    deploy(declare(project.unit("test", labels=PREVIEWED), BY_NAME))
    project.unit("test", script="true", labels=PREVIEWED).commit()
    reconcile = ("reconcile", "-e", "pr-7", "--source", "HEAD")
    assert project.report(*reconcile).verdicts("pr-7") == {"db": "current", "test": "executed"}
    reapply = ("--unit", "db", "--reapply", "--reason", "test", "--approve", "db")
    assert "NYL-PREVIEW-INVALID" in project.report(*reconcile, *reapply, exits=3).codes


def test_removing_an_earlier_preview_leaves_a_bucket_that_had_another_size(project):
    deploy(declare(project, BUCKET | SIZED))
    _, if_shared = fixes(down(project, exits=2))
    assert project.report(*if_shared).verdicts("pr-7") == {"db": "released"}
    assert (resources(project), preview_refs(project)) == (["bucket"], [])


@pytest.mark.parametrize(
    "edit",
    [{"labels": {}}, BY_NAME | {"claims": CLAIMS}],
    ids=["left out", "renamed"],
)
def test_a_preview_starts_once_the_bucket_is_left_out_or_renamed(project, edit):
    declare(project, BUCKET).unit("test", labels=PREVIEWED).initialise().reconcile()
    up(project, exits=1)
    declare(project, BUCKET, **edit).commit(branch="feature")
    assert up(project).codes == set()
    down(project)
    assert resources(project) == ["bucket"]


@pytest.mark.parametrize("form", ["a Python package", "a tool's variable"])
def test_the_printed_claim_starts_a_preview_whose_name_nyl_cannot_see(project, form):
    declare(project, OWN[form]).initialise().reconcile()
    (error,) = up(project, exits=1).diagnostics
    assert "nyl cannot tell" in error["message"]
    declare(project, OWN[form] | yaml.safe_load(error["fix"].split("`")[1])).commit()
    assert project.reconcile().verdicts() == {"db": "current"}
    up(project)
    assert resources(project) == ["dev", "pr-7"]
    down(project)
    assert resources(project) == ["dev"]


SEPARATE = {
    "a template": {"command": f"touch ~/cloud/{NAME}", "teardown": f'echo "rm ~/cloud/{NAME};" | sh'},
    "Python scripts": {"command": "python3 file.py up", "teardown": "python3 file.py down", "files": ["*.py"]},
    "the receipt": {
        "command": """touch ~/cloud/$DB; printf '{"id": "%s"}' $DB > $NYL_OUTPUTS""",
        "teardown": """cd ~/cloud; rm $(grep -oE '"(dev|pr-7)"' $NYL_RECEIPT | tr -d '"' | head -1)""",
        "outputs": {"id": {"type": "string"}},
    },
}


@pytest.mark.parametrize("form", SEPARATE)
def test_a_command_with_claims_has_separate_resources(project, form):
    script = "import os, sys\nfile = os.path.expanduser('~/cloud/' + os.environ['NYL_ENVIRONMENT'])\n"
    project.write("file.py", script + "open(file, 'w') if sys.argv[1] == 'up' else os.remove(file)")
    deploy(declare(project, SEPARATE[form], claims=CLAIMS, env=SIZED["env"] | {"passthrough": ["DB"]}), up)
    assert resources(project) == ["dev", "pr-7"]
    down(project)
    assert resources(project) == ["dev"]


def test_required_claims_accept_only_separate_resources_and_commands_without_a_teardown(project):
    declare(template(project, requireClaims=True), BUCKET, "bucket", claims=["bucket"]).commit()
    assert up(project, exits=1).codes == {"NYL-RESOURCE-CLAIMED"}
    declare(project, BUCKET, "bucket", labels={})
    declare(project, {"command": "true"}, "test")
    deploy(declare(project, HIDDEN, claims=CLAIMS), up)
    down(project)
    assert resources(project) == ["bucket", "dev"]


@pytest.mark.parametrize("form", OWN)
def test_a_preview_that_may_have_its_own_resource_is_kept_until_claims_are_added(project, form):
    deploy(declare(project, OWN[form]))
    with_claims, _ = fixes(down(project, exits=2))
    assert resources(project) == ["dev", "pr-7"]
    declare(project, OWN[form], claims=CLAIMS).commit(push=False)
    project.nyl(*with_claims)
    assert (resources(project), preview_refs(project)) == (["dev"], [])


@pytest.mark.parametrize(("fix", "left"), [(0, ["dev"]), (1, ["dev", "pr-7"])])
def test_a_teardown_of_all_units_asks_as_a_removal_does(project, fix, left):
    deploy(declare(project, HIDDEN))
    kept = project.report("teardown", "-e", "pr-7", "--all", exits=2)
    declare(project, HIDDEN, claims=CLAIMS).commit(push=False)
    project.nyl(*fixes(kept)[fix])
    assert resources(project) == left


def test_claims_of_an_update_count_before_dev_has_recorded_any(project):
    deploy(declare(project, HIDDEN))
    down(project, exits=2)
    declare(project, HIDDEN, claims=CLAIMS).commit(branch="feature")
    assert up(project).codes == down(project).codes == set()
    assert resources(project) == ["dev"]


def test_a_shared_resource_that_is_tagged_with_the_name_survives_prune_and_the_second_fix(project):
    deploy(declare(project, TAGGED))
    _, if_shared = fixes(down(project, exits=2))
    assert prune(project, exits=2) == {"pr-7": False}
    assert "Preview pr-7 was not removed." in project.nyl("preview", "prune", exits=2).stdout
    project.nyl(*if_shared)
    assert (resources(project), preview_refs(project)) == (["bucket"], [])


def test_both_fixes_combine_if_a_shared_unit_depends_on_one_of_the_previews_own(project):
    deploy(declare(declare(project, HIDDEN), TAGGED, "bucket", dependsOn=["db"]))
    kept = down(project, exits=2)
    assert {each["unit"] for each in kept.diagnostics if "--source" in each["fix"]} == {"bucket", "db"}
    declare(project, HIDDEN, claims=CLAIMS).commit()
    _, if_shared = fixes(project.report(*fixes(kept)[0], exits=2))
    project.nyl(*if_shared)
    assert (resources(project), preview_refs(project)) == (["bucket", "dev"], [])


@pytest.mark.parametrize(("spec", "claim", "exits"), [(TAGGED, "bucket", 0), (HIDDEN, "db/pr-7", 1)])
def test_an_added_claim_that_dev_declares_too_deletes_nothing(project, spec, claim, exits):
    deploy(declare(project, spec))
    before = resources(project)
    declare(project, spec, claims=[claim]).commit()
    down(project, "pr-7", "--source", "HEAD", exits=exits)
    assert (resources(project), bool(preview_refs(project))) == (before, exits != 0)


@pytest.mark.parametrize("broken", ["syntax error", "\tfalse"])
def test_a_push_that_breaks_the_makefile_does_not_block_the_removal(project, broken):
    tool("make", "install make")
    makefile = "down:\n\trm ~/cloud/$(NYL_ENVIRONMENT)\nup:\n\ttouch ~/cloud/$(NYL_ENVIRONMENT)\n"
    spec = {"command": "make up", "teardown": "make down", "files": ["Makefile"]}
    deploy(declare(project.write("Makefile", makefile), spec, claims=CLAIMS), up)
    project.write("Makefile", f"{makefile}{broken}\n").commit(branch="feature")
    up(project, exits=3)
    assert down(project).codes == {"NYL-TEARDOWN-INCOMPLETE"}
    assert (resources(project), preview_refs(project)) == (["dev"], [])


def test_a_teardown_deletes_the_deployed_resource_after_an_imported_name_has_changed(project):
    declare(project, NODE | {"files": ["up.js", "!config.js"]}).initialise().reconcile()
    (project.tmp / "home/cloud/orders").touch()
    project.write("config.js", "exports.file = process.env.HOME + '/cloud/orders'")
    project.write("down.js", FILES["down.js"] + ";").commit()
    assert project.reconcile().codes == {"NYL-INPUT-UNTRACKED"}
    project.nyl("teardown", "-e", "dev", "--all")
    assert resources(project) == ["orders"]
