"""Ordinary mistakes get a fix that contains the answer, and following it makes the error go away."""

import re
import shlex

import click
import pytest

from nyl.cli.root import root
from nyl.cli.shared.diagnosis import diagnose
from nyl.core.diagnostics import NylError
from nyl.core.schemas import Validator
from nyl.core.sentences import CommandLine, parts_of
from nyl.core.yaml.io import load_documents
from nyl.project.config import load_config
from nyl.units.remedies import remedy
from tests.support.tools import tool
from tests.support.worlds import declarations
from tests.support.worlds.world import World

_UNIT = "units.gitops.nyl/v1"
_COMMAND = (_UNIT, "Command", "command: echo\n  {}")
_TOFU = (_UNIT, "OpenTofu", "source: {{path: infra}}\n  {}")
_ENVIRONMENT = ("gitops.nyl/v1", "Environment", "{}")
_DECLARATIONS = [
    # The kind, the field as written, the part to replace, and the fix. The last code span of the fix replaces the part.
    (_COMMAND, "outputs:\n    url: string", "url: string", "write `url: {type: string}`"),
    (_COMMAND, "outputs: {url: {type: str}}", "type: str", "write `type: string`"),
    (_COMMAND, "dependsOn: db", "", "write `dependsOn: [db]`"),
    (_COMMAND, "dependsOn: [DB]", "DB", "write the item as `db`"),
    (_COMMAND, "dependsOn: [{name: db}]", "name", "rename `name` to `unit`"),
    (_COMMAND, "depends_on: [db]", "depends_on", "rename `depends_on` to `dependsOn`"),
    (_COMMAND, "needs: db", "", "replace `needs` with `dependsOn: [db]`"),
    (_COMMAND, "timeout-minutes: 5", "", "replace `timeout-minutes` with `timeout: 5m`"),
    (_COMMAND, "timeoutInSeconds: '90'", "", "replace `timeoutInSeconds` with `timeout: 90s`"),
    (_TOFU, "lock_timeout_hours: 1", "", "replace `lock_timeout_hours` with `lockTimeout: 1h`"),
    (_COMMAND, "approval: true", "", "write `approval: manual`"),
    (_COMMAND, "approval: false", "", "remove the field, or write `approval: manual`"),
    (_COMMAND, "env: [STAGE=dev]", "", "write `env: {values: {STAGE: dev}}`"),
    (_COMMAND, "env: [{name: STAGE, value: dev}]", "", "write `env: {values: {STAGE: dev}}`"),
    (_COMMAND, "env: {secrets: [api-key]}", "secrets: [api-key]", "write `secrets: {API_KEY: api-key}`"),
    (_COMMAND, "env: {passthrough: HOME}", "passthrough: HOME", "write `passthrough: [HOME]`"),
    (_COMMAND, "env: {values: {my-var: x}}", "my-var", "rename it to `MY_VAR`"),
    (_COMMAND, "secrets: {KEY: key}", "", "move it under `env`: `env: {secrets: {KEY: key}}`"),
    (_COMMAND, "idempotent: yes", "", "write `idempotent: true`"),
    (_COMMAND, "deletionPolicy: retain", "", "write `deletionPolicy: Retain`"),
    (_COMMAND, "attestations: [smoke]", "smoke", "write the item as `{name: smoke}`"),
    (_COMMAND, "files: '**/*.tf'", "", "write `files: ['**/*.tf']`"),
    ((_UNIT, "Command", "{}"), "run: echo", "run", "rename `run` to `command`"),
    ((_UNIT, "OpenTofu", "{}"), "source: infra", "", "write `source: {path: infra}`"),
    ((_UNIT, "OpenTofu", "{}"), "path: infra", "", "move it under `source`: `source: {path: infra}`"),
    (_TOFU, "vars: {size: small}", "vars", "rename `vars` to `variables`"),
    (_TOFU, "variables: [size=small]", "", "write `variables: {size: small}`"),
    (_ENVIRONMENT, "source: main", "", "write `source: {revision: main}`"),
    (_ENVIRONMENT, "source: {branch: main}", "branch", "rename `branch` to `revision`"),
    (_ENVIRONMENT, "protectedRefs: main", "", "write `protectedRefs: [main]`"),
    (_ENVIRONMENT, "unitSelector: {app: x}", "app: x", "move it under `matchLabels`: `matchLabels: {app: x}`"),
    (
        ("k8s.gitops.nyl/v1", "Cluster", "{}"),
        "destination: in-cluster",
        "",
        "write `destination: {server: in-cluster}`",
    ),
]


@pytest.mark.slow
def test_following_the_fix_corrects_a_declaration(world: World) -> None:
    def declare(index: int, field: str) -> None:
        api, kind, spec = _DECLARATIONS[index][0]
        text = f"apiVersion: {api}\nkind: {kind}\nmetadata: {{name: r{index}}}\nspec:\n  {spec.format(field)}\n"
        world.write(f"r{index}.yaml", text)

    world.environment().unit("db").write("infra/main.tf", 'variable "size" {}\nterraform {\n  backend "s3" {}\n}\n')
    # Units are checked only if the project's other resources are valid.
    for is_unit in (False, True):
        cases = [(index, *case[1:]) for index, case in enumerate(_DECLARATIONS) if (case[0][0] == _UNIT) == is_unit]
        for index, field, _, _ in cases:
            declare(index, field)
        blocks = world.nyl("validate", exits=1).stderr.split("\n\n")
        for index, field, part, fix in cases:
            fixes = {block.partition("fix: ")[2].strip() for block in blocks if f"r{index}.yaml" in block}
            assert fixes == {fix}
            declare(index, field.replace(part or field, fix.split("`")[-2]))
    world.nyl("validate")


def test_settings_without_effect_are_reported(world: World) -> None:
    world.environment(unitSelector={"matchLabels": {"app": "shop"}}).unit("db")
    warnings = world.write("nyl.toml", '[secrets]\nfile = ".env"\n').nyl("validate").stderr
    assert "add `labels: {app: shop}` to the `metadata` of its units" in warnings
    assert 'set `provider = "file"`' in warnings


@pytest.mark.parametrize("printed", ["True", "false"])
def test_a_quoted_condition_is_not_replaced_by_its_value(printed: str) -> None:
    [problem] = Validator({"properties": {"enabled": {"type": "boolean"}}}).problems({"enabled": printed})
    assert problem.fix.endswith("`'{{ (CONDITION) | native }}'`")


def test_a_plugin_schema_gives_the_required_fields_and_choices() -> None:
    size = {"type": "object", "required": ["tier"], "properties": {"tier": {"enum": ["s", "l"]}}}
    schema = {
        "required": ["size", "zone"],
        "properties": {"size": {"$ref": "#/$defs/size", "description": "The size."}, "zone": {"examples": ["eu-1"]}},
        "$defs": {"size": size},
    }
    fixes = [problem.fix for problem in Validator(schema).problems({})]
    assert fixes == ["add `size: {tier: <s|l>}` (the size)", "add `zone: eu-1`"]


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("files: [**/*.yaml]", "in quotes, such as `'**/*.yaml'`"),
        ("files: [a, !b]", "in quotes, such as `'!docs/**'`"),
        ("command: echo a: b", "put the whole value in single quotes"),
        ("command: [ -f x ] && echo", "put the whole value in single quotes"),
        ('command: "grep \\d"', "use single quotes"),
        ("a: b\ncommand: [echo, a\nc: d", "close the `[` on line 2"),
        ('a: b\ncommand: "echo\n', "close the quote that opens on line 2"),
        ("a: b\n\tc: d", "indent with spaces"),
        ("command: |\necho a\nb: c", "indent it further than the block's key"),
        ("a:\n  b: [c]\n d: e", "indent the line like the other entries"),
    ],
)
def test_a_yaml_syntax_error_names_its_cause(text: str, fix: str) -> None:
    with pytest.raises(NylError) as caught:
        load_documents(text.encode(), "unit.yaml")
    assert fix in caught.value.diagnostic.fix


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("concurrency = 4", "move it below a `[orchestration]` line"),
        ('[orchestration]\nconcurrency = "4"', "write `concurrency = 4`"),
        ('[hooks]\nplan = "dev"', 'write `plan = ["dev"]`'),
        ("[secrets]\nprovider = env", '`key = value`, with values such as `"text"`'),
    ],
)
def test_a_mistake_in_nyl_toml_shows_the_form(text: str, fix: str) -> None:
    with pytest.raises(NylError) as caught:
        load_config(text.encode())
    assert fix in caught.value.diagnostic.fix


@pytest.mark.parametrize(
    ("line", "answer"),
    [
        ("apply -e dev", "nyl reconcile -e dev"),
        ("apply -auto-approve", "nyl reconcile"),
        ("deploy -g live", "nyl reconcile -g live"),
        ("diff -e dev", "nyl plan -e dev"),
        ("destroy -e dev", "nyl teardown -e dev --all"),
        ("reconcile -e dev --dry-run", "nyl plan -e dev"),
        ("teardown -e dev --all --dry-run", "nyl plan -e dev --teardown --all"),
        ("reconcile dev", "-e dev"),
        ("reconcile greeting", "--unit greeting"),
        ("reconcile -e dev --preview", "nyl plan -e dev"),
        ("teardown -e dev --plan", "nyl plan -e dev --teardown --all"),
        ("plan -e dev -target=db", "--unit <unit>"),
        ("plan -e dev -out plan", "nyl reconcile -e dev --plan plan.json"),
        ("plan --json", "-o json"),
        ("output -e dev", "nyl get outputs -e dev"),
        ("state list -e dev", "nyl get units -e dev"),
        ("import -e dev", "nyl exec -e dev --unit <unit> -- import <address> <id>"),
        ("unlock -e dev", "nyl force-unlock -e dev --unit <unit> <lock>"),
        ("undo -e prod", "nyl rollback -e prod"),
        ("retry -e dev", "nyl recover -e dev --unit <unit> --retry --reason <text>"),
        ("taint -e dev", "nyl reconcile -e dev --unit <unit> --reapply --reason <text>"),
        ("describe -e dev", "nyl get unit <unit> -e dev"),
        ("init -e dev", "nyl state init -e dev"),
        ("hold -e dev", "--unit UNIT"),
        ("reconcile --all", "-g <group>"),
        ("hold --all", "nyl hold --help"),
        ("secrets", "spec.env.secrets"),
    ],
)
def test_a_habit_from_another_tool_gets_a_valid_nyl_command(line: str, answer: str) -> None:
    with pytest.raises(click.UsageError) as caught:
        _parse(line.split())
    fix = diagnose(caught.value, line.split())[0].fix
    assert f"`{answer}`" in fix
    for command in re.findall(r"run `nyl ([^`]*?)(?: > \S+)?`", fix):
        _parse(shlex.split(command))


@pytest.mark.parametrize(
    ("line", "hint", "fix"),
    [
        ("plan --progress plain", "It belongs to `nyl reconcile`.", "remove the option, or see `nyl plan --help`"),
        ("plan --allow-teardown", "It belongs to `nyl reconcile`.", "remove the option, or see `nyl plan --help`"),
        ("teardown --no-destroy", "It belongs to `nyl reconcile`.", "see `nyl teardown --help`"),
        ("plan --promot", "--promote", "see `nyl plan --help`"),
    ],
)
def test_an_option_of_another_command_is_not_treated_as_a_typo(line: str, hint: str, fix: str) -> None:
    with pytest.raises(click.UsageError) as caught:
        _parse(line.split())
    [diagnostic] = diagnose(caught.value, line.split())
    assert hint in diagnostic.message
    assert diagnostic.fix == fix


@pytest.mark.parametrize("line", ["reconcile --obey-pause", "reconcile --resume", "plan --planned-against v1"])
def test_no_hidden_option_is_suggested(line: str) -> None:
    with pytest.raises(click.UsageError) as caught:
        _parse(line.split())
    [diagnostic] = diagnose(caught.value, line.split())
    assert not re.search("--resume-pause|It belongs to", diagnostic.message)


def test_one_mistake_is_printed_once_with_its_environments(world: World) -> None:
    world.environment("dev").environment("prod")
    world.unit("db", env={"TOKEN": {"secret": "key"}}).unit("web", dependsOn=["cache"])
    errors = world.nyl("validate", exits=1).stderr
    assert re.findall(r"(?m)^error \S+ (.*)", errors) == ["(dev/db, prod/db)", "(dev/web, prod/web)"]
    assert "`secrets: {TOKEN: <key>}`" in errors
    assert len(world.report("validate", exits=1).diagnostics) == 4


def _parse(words: list[str]) -> None:
    """Parse a command line without running it."""
    command, context = root, click.Context(root, info_name="nyl")
    while isinstance(command, click.Group):
        name, command, words = command.resolve_command(context, words)
        is_group = isinstance(command, click.Group)
        context = click.Context(command, context, name) if is_group else command.make_context(name, words, context)


def test_a_missing_project_is_reported_before_the_missing_environment(world: World) -> None:
    lines = world.remove("nyl.toml").nyl("plan", exits=1).stderr.splitlines()
    assert lines[0] == "error NYL-USAGE"
    assert "nyl.toml" in lines[1]
    assert "nyl init" in lines[2]


@pytest.mark.slow
def test_a_remote_without_a_default_branch_suggests_protected_refs(world: World) -> None:
    world.environment().unit("db").initialise()
    world.git("symbolic-ref", "HEAD", "refs/heads/master", cwd=world.origin)
    assert "add `protectedRefs: [main]`" in world.nyl("plan", exits=1).stderr
    world.environment(protectedRefs=["main"]).commit()
    world.nyl("plan")


@pytest.mark.parametrize(
    ("message", "step"),
    [
        ("secret db (for P) is empty: set it in .env, or add db to `spec.env.allowEmptySecrets`", "set `db` in .env"),
        (
            "the state is locked by a, lock 1; wait, or run `nyl force-unlock -e dev --unit db 1`",
            "run `nyl force-unlock -e dev --unit db 1`",
        ),
        (
            "only part was applied, because of -target in TF_CLI_ARGS; run the command again with a complete plan",
            "remove `-target` from `TF_CLI_ARGS`",
        ),
        (
            "tofu init exited with code 1: Unsupported OpenTofu Core version (main.tf line 2)",
            "set it in `spec.version` or put it first on PATH",
        ),
    ],
)
def test_the_step_for_a_recorded_failure_names_what_to_change(message: str, step: str) -> None:
    assert remedy(message).endswith(step)


def test_the_step_for_a_recorded_lock_has_a_typed_command() -> None:
    *_, unlock = parts_of(remedy("the state is locked; run `nyl force-unlock -e dev --unit db 'a b'`"))
    assert unlock == CommandLine("force-unlock", ("dev",), (("unit", "db"),), "'a b'")


@pytest.mark.slow
@pytest.mark.tools
def test_following_the_fixes_makes_a_failing_command_succeed(world: World) -> None:
    tool("jq", "run `scripts/tools --system`")
    env = {"secrets": {"KEY": "api-key"}, "passthrough": ["REGION"]}
    unit = {"env": env, "outputs": {"url": {"type": "string"}}, "idempotent": True, "plan": "true"}
    world.environment().unit("app", script='echo url=x >> "$NYL_OUTPUTS"', **unit).initialise()
    for command in ("plan", "reconcile", "status"):
        assert "fix: set `REGION` and `NYL_SECRET_API_KEY`" in world.nyl(command, exits=None).stderr
    environ = {"REGION": "eu", "NYL_SECRET_API_KEY": "correct-horse"}
    example = re.findall(r"such as `(jq .*?)`", world.nyl("reconcile", exits=3, environ=environ).stderr)[0]
    world.unit("app", script="VALUE='a \"b\"'\n" + example.replace('"name"', '"url"'), **unit).commit()
    world.nyl("reconcile", environ=environ)


@pytest.mark.slow
def test_a_requested_teardown_is_not_answered_with_restoring_the_unit(world: World) -> None:
    world.environment().unit("cache", teardown="false").initialise().nyl("reconcile")
    world.remove("units/cache.yaml").commit()
    world.nyl("teardown", "-e", "dev", "--unit", "cache", exits=3)
    for command in ("plan", "reconcile", "status"):
        warnings = world.nyl(command, exits=None).stderr
        assert "fix: the teardown of cache was requested" in warnings
        assert "restore the" not in warnings


def test_a_list_of_one_command_line_is_reported(world: World) -> None:
    world.environment().write("app.yaml", declarations.command("app", ["echo hello"]))
    assert "write each argument as its own list item" in world.nyl("validate").stderr
    assert "`-e dev -e prod`" in world.environment("prod").nyl("validate", "-e", "dev,prod", exits=1).stderr


@pytest.mark.slow
def test_after_a_correction_only_the_status_repeats_the_error(world: World) -> None:
    world.environment().unit("db", command="exit 7", idempotent=True).initialise()
    world.reconcile(exits=3)
    world.unit("db", command="true", idempotent=True, approval="manual").commit()
    assert "code 7" not in world.nyl("plan", "-e", "dev", exits=None).stdout
    assert "code 7" in world.nyl("status", "-e", "dev", exits=None).stdout
