"""Environment variables in `spec.env`."""

from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World


def test_every_step_receives_values_and_optional_variables(world: World) -> None:
    steps = ("fingerprint", "plan", "command", "verify", "teardown")
    log = f'echo "$0:$STAGE:$HOST:${{PORT-unset}}:$CLOUD_A" >> {world.log}'
    values = {"STAGE": "dev", "HOST": from_unit("db", "host"), "PORT": from_unit("db", "port")}
    outputs = {"host": {"type": "string"}, "port": {"type": "integer", "nullable": True}}
    world.environment(values={"shared": ["CLOUD_*", "UNSET"]})
    world.unit("db", script="""echo '{"host": "h", "port": null}' > "$NYL_OUTPUTS" """, outputs=outputs)
    world.unit("app", env={"optional": "SHARED", "values": values}, **{step: ["sh", "-c", log, step] for step in steps})
    file = world.project / "units/app.yaml"
    file.write_text(file.read_text().replace("SHARED", "{{ values.shared | tojson }}"))
    world.environ["CLOUD_A"] = "a"
    world.initialise().reconcile("--unit", "db", exits=(0, 2))

    world.forget().plan()
    world.reconcile()
    assert world.reconcile(environ={"CLOUD_B": "b", "UNSET": "set"}).verdicts()["app"] == "current"
    world.nyl("verify", "-e", "dev")
    world.nyl("teardown", "-e", "dev", "--unit", "app")

    assert set(world.ran()) == {f"{step}:dev:h:unset:a" for step in steps}


def test_validate_reports_variables_that_cannot_take_effect(world: World) -> None:
    world.environment().unit("flat", env={"STAGE": "dev"}).unit("typo", env={"optinal": []})
    world.unit("reserved", env={"values": {"TMPDIR": "/x"}}).unit("whole", env={"values": from_unit("flat", "x")})
    world.unit("twice", env={"values": {"A": "a"}, "secrets": {"A": "a"}})

    fixes = {each["unit"]: each["fix"] for each in world.report("validate", exits=1).diagnostics}

    assert fixes.keys() == {"flat", "typo", "reserved", "whole", "twice"}
    assert "spec.env.values" in fixes["flat"]
    assert fixes["typo"] == "did you mean optional?"


def test_an_empty_secret_blocks_a_teardown_unless_an_earlier_release_deployed_the_unit(world: World) -> None:
    env = {"secrets": {"OPT": "opt"}}
    world.environment().unit("old", env=env, verify="true", teardown="true").unit("new", env=env, teardown="true")
    world.initialise().reconcile(environ={"NYL_SECRET_OPT": "some-value"})
    world.edit_state("observed/units/old.yaml", " nyl: .*", " nyl: 0.1.0")
    world.environ["NYL_SECRET_OPT"] = ""
    world.nyl("verify", "-e", "dev", "--unit", "old")

    world.remove("units").commit()
    result = world.reconcile("--allow-teardown", exits=3)

    assert result.verdicts()["old"] == "removed"
    assert "secret opt (for OPT) is empty: set `NYL_SECRET_OPT`" in result.unit("new")["detail"]
    assert "spec.env" not in result.stdout


def test_a_secret_that_is_a_common_word_or_too_short_to_mask_is_named(world: World) -> None:
    world.environ |= {"NYL_SECRET_DB_PASSWORD": "postgres", "NYL_SECRET_PIN": "731"}
    env = {"secrets": {"PASSWORD": "db-password", "PIN": "pin"}}
    world.environment().unit("db", env=env, writes={"host": "postgres.internal"})

    result = world.initialise().reconcile(exits=3)

    assert "contains secret db-password; if that is a coincidence, use a longer" in result.unit("db")["detail"]
    (warning,) = (each["message"] for each in result.diagnostics if each["code"] == "NYL-SECRET-UNMASKED")
    assert warning == "nyl cannot mask secret pin, because it has fewer than 4 characters."


def test_a_withheld_variable_gets_one_warning_for_all_units_that_have_work(world: World) -> None:
    world.environment().unit("a").unit("b").unit("listed", env={"optional": ["AWS_*"]}).initialise()
    world.environ["AWS_PROFILE"] = "staging"

    assert [each["unit"] for each in world.plan().diagnostics] == ["a", "b"]
    printed = world.nyl("reconcile", "-e", "dev", "--concurrency", "1").stderr

    assert printed.count("NYL-VARIABLE-WITHHELD") == 1
    assert "NYL-VARIABLE-WITHHELD (a, b)" in printed
    assert printed.index("AWS_PROFILE selects") < printed.index(": executed")
    assert not world.reconcile().codes


def test_a_withheld_database_is_reported_once_until_the_scripts_are_deployed(world: World) -> None:
    world.environment().unit("migrate").unit("web").initialise()
    world.environ["DATABASE_URL"] = "postgres://db.example.com/shop"
    for result in (world.plan(), world.reconcile()):
        [warning] = result.diagnostics
        assert "No unit receives DATABASE_URL" in warning["message"]
        assert "db.example.com" not in result.stdout + result.stderr

    world.unit("migrate", script="echo changed").commit()
    assert world.plan().diagnostics == world.reconcile().diagnostics == []


def test_a_template_in_a_default_stays_literal_and_is_reported(world: World) -> None:
    template = "{{ environment.metadata.name }}"
    world.write("nyl.toml", f'[units.Command.env]\nvalues = {{STAGE = "{template}"}}\n')
    world.environment().unit("app", script='test "$STAGE" != dev').initialise().reconcile()
    # The execution key covers this spec, so a unit that an earlier release deployed stays current.
    assert template in str(world.stored("desired/units/app.yaml", "desired"))
    for result in (world.report("validate"), world.plan(), world.report("discover")):
        [warning] = result.diagnostics
        assert f"`units.Command.env` passes `{template}` as literal text" in warning["message"]
