"""`nyl history --unit` says why a unit ran and how it failed, and follows it through renames."""

import pytest

from tests.support.faults.crashes import die_in
from tests.support.worlds.declarations import command, from_unit
from tests.support.worlds.sops import encrypt, set_secret

FAILS = "echo Connection refused; exit 7"
TOKEN = "hunter2-correct-horse"


def declare(world, name="api", script="true", *, file=None, **spec):
    """Declare an idempotent script, and commit it."""
    world.write(f"units/{file or name}.yaml", command(name, ["sh", "-c", script], **{"idempotent": True, **spec}))
    world.commit()
    return world


def image(tag):
    return {"values": {"IMAGE": tag}}


def rows(world, unit="api", *options):
    """Return the RESULTS column, newest first."""
    heading, *lines = world.nyl("history", "-e", "dev", "--unit", unit, *options).stdout.splitlines()
    return [line[heading.index("RESULTS") :] for line in lines]


def assert_absent(world, *texts):
    """Check the history in both forms, and the messages of the state's commits."""
    shown = [world.nyl("history", "-e", "dev", "--unit", "api", "-o", form).stdout for form in ("text", "json")]
    shown.append(world.git("log", "--format=%B", world.state("observed"), world.state("desired")))
    assert [text for text in texts if text in "".join(shown)] == []


@pytest.fixture
def dev(world):
    return world.environment().initialise()


def test_a_release_names_its_field_and_a_failure_its_error(dev):
    declare(dev, env=image("shop:1.0")).reconcile()
    declare(dev, env=image("shop:1.1")).reconcile()
    declare(dev, script=FAILS, env=image("shop:1.1")).reconcile(exits=3)
    declare(dev, env=image("shop:1.2")).reconcile()
    assert rows(dev) == [
        "executed; retry after a failure; spec.env.values.IMAGE changed",
        "failed; sh exited with code 7; spec.command[2] changed",
        "executed; spec.env.values.IMAGE changed",
        "executed; first deployment",
    ]
    assert_absent(dev, "shop:1", "Connection refused")


def test_three_names_are_stored_and_the_others_counted(dev):
    declare(dev.write("app/old.py", ""), files=["app/*"], env=image("1")).reconcile()
    dev.remove("app/old.py").write("app/a.py", "").write("app/b.py", "").write("app/c.py", "")
    declare(dev, files=["app/*"], env=image("2")).reconcile()
    assert 'api: {"cause":"inputs","changed":["~spec.env.values.IMAGE","+app/a.py","+app/b.py"],' in dev.message()
    assert rows(dev)[0] == "executed; spec.env.values.IMAGE changed, app/a.py, app/b.py added, 2 more changes"
    latest = dev.report("history", "-e", "dev", "--unit", "api").json["details"]["transitions"][0]
    assert latest["unit"] == {
        "name": "api",
        "movedFrom": None,
        "cause": "inputs",
        "changed": ["~spec.env.values.IMAGE", "+app/a.py", "+app/b.py"],
        "moreChanged": 2,
        "failure": None,
        "failedAttestations": [],
    }


def test_a_dependency_is_named_whether_it_changed_or_was_reapplied(dev):
    declare(declare(dev, "db", env=image("1")), dependsOn=[{"unit": "db", "rerun": True}]).reconcile()
    declare(dev, "db", env=image("2")).reconcile()
    dev.reconcile("--unit", "db", "--reapply", "--reason", "Disk: full")
    dev.reconcile()
    assert rows(dev)[:2] == ["executed; dependency db ran"] * 2
    assert rows(dev, "db")[0] == "executed; forced with --reapply; Disk: full"


def test_a_drift_repair_does_not_quote_the_check(dev):
    declare(dev, verify=["sh", "-c", "echo 3 rows of customers; exit 2"]).reconcile()
    dev.nyl("verify", "-e", "dev", exits=3)
    dev.reconcile()
    assert rows(dev)[:2] == ["executed; drift repair", "drifted"]
    assert "customers" not in dev.message() + str(dev.report("history", "-e", "dev", "--unit", "api").json)


def test_a_failed_test_is_named_and_a_passed_one_is_not(dev):
    script = """echo '{"smoke": "fail", "load": "pass"}' > "$NYL_ATTESTATIONS" """
    tests = [{"name": "smoke"}, {"name": "load"}]
    declare(dev, script=script, verify=["sh", "-c", script], attestations=tests).reconcile(exits=3)
    dev.nyl("verify", "-e", "dev", exits=None)
    assert rows(dev)[-1] == "executed; test smoke failed; first deployment"
    assert "load" not in "".join(rows(dev))


def test_a_failed_teardown_is_marked(dev):
    declare(dev, teardown=["sh", "-c", FAILS]).reconcile()
    dev.remove("units/api.yaml").commit()
    dev.reconcile("--allow-teardown", exits=3)
    assert rows(dev)[0] == "failed; sh exited with code 7; teardown"


# Secrets


def test_a_rotation_names_the_secret_but_a_key_that_equals_it_is_masked(dev):
    encrypt(dev, "secrets.yaml", "token: first-value\n")
    dev.write("nyl.toml", '[secrets]\nprovider = "sops"\nfile = "secrets.yaml"\n')
    secrets = {"secrets": {"TOKEN": "token"}}
    declare(dev, env=secrets, values={"users": {}}).reconcile()
    set_secret(dev, "secrets.yaml", "token", TOKEN)
    declare(dev, env=secrets, values={"users": {}}).reconcile()
    declare(dev, env=secrets, values={"users": {TOKEN: "admin"}}).reconcile()
    assert rows(dev)[:2] == ["executed; spec.values.users.*** added", "executed; secret token changed"]
    assert_absent(dev, TOKEN, "first-value")


@pytest.mark.parametrize("variable", ["NYL_SECRET_DEPLOY", "API_TOKEN", None])
def test_a_secret_variable_or_a_masked_token_in_a_name_is_masked(dev, variable):
    dev.environ |= {variable: TOKEN} if variable else {}
    script = "true" if variable else f"echo ::add-mask::{TOKEN}"
    declare(dev, script=script, files=["keys/*"], values={"users": {}}).write("keys/a", "").commit()
    dev.reconcile()
    dev.write(f"keys/{'x' * 190}{TOKEN}", "")  # The limit of a name's length is inside the secret.
    declare(dev, script=script, files=["keys/*"], values={"users": {TOKEN: "admin"}}).reconcile()
    assert rows(dev)[0] == f"executed; spec.values.users.***, keys/{'x' * 190}*** added"
    assert_absent(dev, TOKEN[:5])


def test_the_keys_of_an_output_are_never_named(dev):
    def publish(key):
        script = f"""echo '{{"users": {{"{key}": 1}}}}' > "$NYL_OUTPUTS" """
        return declare(dev, "db", script, outputs={"users": {"type": "object"}})

    declare(publish("first-key"), values={"users": from_unit("db", "users")}).reconcile()
    publish("second-key").reconcile()
    declare(dev, values={"users": {"guest": 1}}).reconcile()
    assert rows(dev)[:2] == ["executed; spec.values.users changed"] * 2
    assert_absent(dev, "first-key", "second-key")


# Runs that died


@pytest.mark.parametrize("importer", ["reconcile", "recover"])
def test_an_imported_result_has_the_change_that_the_dead_run_deployed(dev, importer):
    declare(dev, env=image("1")).reconcile()
    die_in(declare(dev, env=image("2")), "before push of results", "reconcile", "-e", "dev")
    dev.nyl(importer, "-e", "dev")
    assert rows(dev)[0] == "imported; spec.env.values.IMAGE changed"


def test_no_cause_is_guessed_for_a_dead_run_without_changes(dev):
    declare(dev).reconcile()
    die_in(dev, "before push of results", "reconcile", "-e", "dev", "--unit", "api", "--reapply", "--reason", "x")
    dev.reconcile()
    assert rows(dev)[0] == "imported"


# Renames


def test_the_history_follows_several_renames_and_ends_where_a_name_is_reused(dev):
    declare(dev, env=image("1")).reconcile()
    declare(dev, "shop", file="api", movedFrom="api", env=image("1")).reconcile()
    assert rows(dev, "api") == ["current; renamed from api to shop", "executed; first deployment"]
    declare(dev, "store", file="api", movedFrom="shop", env=image("2")).reconcile()
    declare(dev, "api", "echo new", file="new").reconcile()
    assert rows(dev, "store") == [
        "executed; renamed from shop to store; spec.env.values.IMAGE changed",
        "current; renamed from api to shop",
        "executed; first deployment",
    ]
    assert len(rows(dev, "store", "--limit", "2")) == 2
    assert rows(dev, "api") == ["executed; first deployment"]
