"""Environment variables in `spec.env`."""

import re

from tests.support.process.processes import Invocation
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
    world.environment(admission={"passthrough": []}).unit("a").unit("b")
    world.unit("unset", env={"values": {"AWS_PROFILE": None}}).initialise()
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


def _withheld(result: Invocation) -> list[tuple[str | None, str]]:
    found = (each for each in result.diagnostics if each["code"] == "NYL-VARIABLE-WITHHELD")
    return [(each.get("unit"), each["message"]) for each in found]


def test_a_failure_that_names_a_withheld_variable_explains_how_to_pass_it(world: World) -> None:
    script = 'set -u; echo "${#CDN_TOKEN}"'
    world.environment().unit("publish", script=script, plan=script, idempotent=True).initialise()
    world.environ["CDN_TOKEN"] = "value-of-the-token"
    message = "CDN_TOKEN is set and appears in the error, but is not passed to the unit."

    for result in (world.plan(exits=None), world.reconcile(exits=3)):
        assert _withheld(result) == [("publish", message)]
        assert "add it to `spec.env.optional`" in result.stdout
        assert "value-of-the-token" not in result.stdout + result.stderr

    world.unit("publish", script=script, env={"optional": ["CDN_TOKEN"]}).commit()
    assert world.reconcile().diagnostics == []


def test_a_failure_does_not_blame_a_variable_that_cannot_explain_it(world: World) -> None:
    world.environ |= {"CDN_TOKEN": "value-of-the-token", "DEBUG": "1", "EMPTY_NAME": "", "NYL_SECRET_KEY": "some-value"}
    world.environ |= {"TMPDIR": str(world.tmp), "JAVA_HOME": "/opt/java"}
    world.environment().unit("succeeds", script="echo CDN_TOKEN")
    world.unit("received", script="echo CDN_TOKEN; exit 1", env={"optional": ["CDN_TOKEN"]})
    world.unit("unset", script="echo CDN_TOKEN; exit 1", env={"values": {"CDN_TOKEN": None}})
    world.unit("words", script="echo DEBUG EMPTY_NAME NYL_SECRET_KEY NOT_EXPORTED MY_CDN_TOKEN CDN_TOKENS; exit 1")
    world.unit("own-tmpdir", script="echo 'no space left in TMPDIR'; exit 1")
    world.unit("assignment", script="set -x; JAVA_HOME=/usr/lib/jvm false")

    result = world.initialise().reconcile(exits=3)

    assert list(result.verdicts().values()).count("failed") == 5
    assert _withheld(result) == []


def test_a_variable_that_a_failure_names_gets_only_one_warning(world: World) -> None:
    names = ("GOOGLE_CREDENTIALS", "DATABASE_URL", "HTTPS_PROXY", "CONFIG")
    world.environ |= dict.fromkeys(names, "http://127.0.0.1:9")
    world.environment().unit("app", script=f"echo {' '.join(names)} CONFIG; exit 1").initialise()

    messages = [message for _, message in _withheld(world.reconcile(exits=3))]

    assert sorted(name for name in names for message in messages if re.search(rf"\b{name}\b", message)) == sorted(names)
