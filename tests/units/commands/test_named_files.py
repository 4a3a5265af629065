"""The files that a Command's steps name: warnings about unlisted ones, and changes that reach a later step."""

from unittest.mock import patch

import pytest

from nyl.units.commands.driver import CommandDriver
from nyl.units.commands.named_files import NamedFiles, StepChanges
from nyl.units.inputs import DeclaredSource
from tests.support.source_trees import tree_of

SPEC = {"command": ["sh", "up.sh"], "teardown": ["sh", "down.sh"]}
FILES = {"up.sh": "create", "down.sh": "delete", "lib.sh": "", "bucket.conf": "old", "README.md": "lib.sh"}


def changes(spec, files, edits, project=""):
    before = FILES | files
    return NamedFiles(SPEC | spec, tree_of(before | edits), project).changes_since(tree_of(before))


@pytest.mark.parametrize(
    ("spec", "files", "edited"),
    [
        ({}, {}, "down.sh"),
        ({"teardown": {"command": "set -u\n./down.sh --all"}}, {}, "down.sh"),
        ({"verify": 'test "$(sh lib.sh)" = ok'}, {}, "lib.sh"),
        ({"teardown": "cd ops && sh down.sh"}, {"ops/down.sh": ""}, "ops/down.sh"),
        ({"workingDir": "ops"}, {"ops/down.sh": ""}, "ops/down.sh"),
        ({"workingDir": "/ops"}, {"ops/down.sh": ". ../lib.sh"}, "lib.sh"),
        ({"teardown": "make destroy"}, {"Makefile": "destroy:\n\tsh lib.sh"}, "lib.sh"),
        ({}, {"down.sh": ". ./a.sh", "a.sh": ". ./down.sh; cat bucket.conf"}, "bucket.conf"),
        ({"teardown": ["ops/down.sh"]}, {"ops/down.sh": '. "$(dirname "$0")"/a.sh', "ops/a.sh": ""}, "ops/a.sh"),
        ({"teardown": ["ops/down.sh"]}, {"ops/down.sh": '. "$HERE/a.sh"', "ops/a.sh": ""}, "ops/a.sh"),
        ({"teardown": "python3 down.py"}, {"down.py": "import ops.clean", "ops/clean.py": ""}, "ops/clean.py"),
        ({"teardown": "python3 down.py"}, {"down.py": "from ops import a, b", "ops/b.py": ""}, "ops/b.py"),
        ({"teardown": ["python3", "-m", "ops.down"]}, {"ops/down.py": "from .a import b", "ops/a.py": ""}, "ops/a.py"),
        ({}, {"up.sh": "create  # down.sh undoes this"}, "down.sh"),
    ],
)
def test_a_file_that_only_the_steps_name_is_a_safe_update(spec, files, edited):
    assert changes(spec, files, {edited: "corrected"}) == StepChanges((edited,))


@pytest.mark.parametrize("script", ["delete", "# see lib.sh", 'rm "/lib.sh"', "cat README.md", "rm -r lib"])
def test_a_file_that_no_step_names_changes_nothing(script):
    assert changes({}, {"down.sh": script}, {"lib.sh": "edited"}) == StepChanges()


@pytest.mark.parametrize(
    ("spec", "files"),
    [
        ({}, {"up.sh": ". ./bucket.conf"}),
        ({}, {"up.sh": ". ./lib.sh", "lib.sh": "BUCKET=$(cat bucket.conf)"}),
        ({"command": ["./up.sh", "--config=bucket.conf"]}, {}),
        ({"env": {"values": {"CONFIG": "bucket.conf"}}}, {}),
    ],
)
def test_an_update_is_unsafe_if_a_file_of_the_command_changed_without_a_run(spec, files):
    found = changes(spec, files, {"down.sh": "corrected", "bucket.conf": "shared"})
    assert (found.undeployed, found.is_safe_update) == (("bucket.conf",), False)


@pytest.mark.parametrize(
    ("up", "down", "file"),
    [
        ("cat conf/*.env", "cat conf/a.env", "conf/a.env"),
        ("cat conf/*", "cat conf/name", "conf/name"),
        ("apply -f ops/", "sh ops/remove.sh; delete -f ops/", "ops/claim.yaml"),
        ("apply -f manifests", "delete -f manifests/", "manifests/db/claim.yaml"),
        ("cd infra && tofu apply", "cd infra && tofu destroy", "infra/main.tf"),
        ('N=$(cat "$NYL_ENVIRONMENT.env")', 'N=$(cat "$NYL_ENVIRONMENT".env)', "dev.env"),
        ('. env/"${NAME}".sh', '. "$(dirname "$0")/env/$NAME.sh"', "env/dev.sh"),
        ('. "env/$NAME.sh"', ". env/dev.sh", "env/dev.sh"),
        ('open(name + ".json")', "cat dev.json", "dev.json"),
        ('open(f"db-{name}.json")', 'open("db-%s.json" % name)', "db-dev.json"),
    ],
)
def test_an_update_is_unsafe_if_the_command_and_teardown_reach_a_changed_file_indirectly(up, down, file):
    files = {"up.sh": up, "down.sh": down, "ops/remove.sh": "", file: "old"}
    found = changes({}, files, {"down.sh": f"{down} --yes", file: "other"})
    assert (found.undeployed, found.is_safe_update) == ((file,), False)


@pytest.mark.parametrize(
    ("up", "down", "edited"),
    [
        ("cd ops && sh up.sh", "cd ops && sh ops/remove.sh", "ops/README.md"),
        ("build . $ARGS *", "clean . $ARGS *", "README.md"),
        ("upload docs/", "delete", "docs/index.md"),
        ("chmod +x *.sh", "chmod +x *.sh; . ./lib.sh", "lib.sh"),
        ("cat conf/$NAME.env", "cat conf/$NAME.env", "conf/README.md"),
    ],
)
def test_other_changes_do_not_hold_back_a_corrected_teardown(up, down, edited):
    files = {"up.sh": up, "down.sh": down, "ops/remove.sh": ""}
    assert changes({}, files, {"down.sh": f"{down} --yes", edited: "edited"}).is_safe_update


@pytest.mark.parametrize(
    ("script", "text", "helper"),
    [
        ("up.js", 'require("./config")', "config.js"),
        ("ops/up.js", 'require("../config")', "config/index.js"),
        ("up.ts", "import { name } from './db.config';", "db.config.ts"),
        ("up.rb", 'require_relative "config"', "config.rb"),
        ("up.py", "from ops.config import name", "ops/config/__init__.py"),
    ],
)
def test_an_update_is_unsafe_if_the_command_imports_a_changed_file(script, text, helper):
    found = changes({"command": ["run", script]}, {script: text, helper: "old"}, {"down.sh": "new", helper: "other"})
    assert found.undeployed == (helper,)


def test_a_deleted_helper_is_missing_only_while_a_step_names_it():
    files = {"down.sh": ". ./lib.sh"}
    assert changes({}, files, {"lib.sh": None}).missing == ("lib.sh",)
    assert changes({}, files, {"lib.sh": None, "down.sh": "delete"}).is_safe_update


def test_paths_are_relative_to_the_project():
    assert changes({}, {"infra/down.sh": ""}, {"infra/down.sh": "new", "down.sh": "new"}, "infra").changed == (
        "infra/down.sh",
    )


@pytest.mark.parametrize("project", ["", "shop/"])
@pytest.mark.parametrize(
    ("command", "spec", "warning"),
    [
        ("cp -r web/. /srv/www", {}, "uses web"),
        (["helm", "upgrade", "web", "./chart"], {}, "uses chart"),
        ("kubectl apply --kustomize=k8s/prod", {"files": ["web/index.html"]}, "uses k8s/prod"),
        ('kubectl apply -k "k8s/$NYL_ENVIRONMENT"', {}, "uses k8s"),
        ('for f in sql/*.sql; do psql -f "$f"; done', {}, "uses sql"),
        ("cd web && vercel deploy", {}, "uses web"),
        ("tar -C web -c .", {}, "uses web"),
        ("helm upgrade web ../chart", {"workingDir": "web"}, "uses chart"),
        ("cp -r web /srv/www", {}, "may use web"),
        ("docker build .", {}, "may use ./"),
        ("docker restart web", {"files": []}, None),
        ("git log -1 web/", {"files": []}, None),
        ("rsync -a ./ k8s/ host:", {"files": ["k8s/prod/app.yaml"]}, None),
        ("cp -r web/. /srv/www", {"fingerprint": "git rev-parse HEAD:web"}, None),
        ("cp /etc/hosts out/", {}, None),
        ("cd /web; ls chart/", {}, None),
        ('echo web/; curl "$URL/web" https://example.com/web', {}, None),
    ],
)
def test_a_directory_from_which_files_selects_nothing_is_reported(project, command, spec, warning):
    files = ("web/index.html", "chart/Chart.yaml", "k8s/prod/app.yaml", "sql/1.sql", "out/.gitkeep")
    matches = {file: (project + file,) for file in spec.get("files", ())}
    source = DeclaredSource(tree_of({project + file: "" for file in files}), project.rstrip("/"), matches)
    found = CommandDriver().inputs({"command": command, **spec}).files[0].discover(source, source)
    expected = [f"The command {warning}"] if warning else []
    assert [each.message.partition(", which")[0] for each in found.warnings] == expected
    assert not found.required | found.possible


def test_the_words_of_an_application_are_not_looked_up_as_paths():
    source = " ".join(f"request{number}.id" for number in range(1000))
    before = FILES | {"app/main.ts": f"{source} import './db'", "app/db.ts": "", "down.sh": "node app/main.ts"}
    after = tree_of(before | {"app/db.ts": "new"})
    with patch.object(after, "resolve", wraps=after.resolve) as resolve:
        assert NamedFiles(SPEC, after, "", ["app/main.ts"]).changes_since(tree_of(before)).changed == ("app/db.ts",)
    assert not any("request" in call.args[0] for call in resolve.call_args_list)


def test_environments_share_the_search_of_a_script():
    files = tree_of(FILES)
    edited = frozenset({"down.sh"})
    assert NamedFiles(SPEC | {"values": "dev"}, files, "").steps_name_any(edited)
    with patch.object(files, "parse", wraps=files.parse) as parse:
        assert NamedFiles(SPEC | {"values": "prod"}, files, "").steps_name_any(edited)
    assert parse.call_count == 0


@pytest.mark.parametrize("word", ["gone/ids.txt", "build/../gone/ids.txt"])
def test_a_script_names_a_file_whose_whole_directory_was_deleted(word):
    files = {"down.sh": f"cat {word}", "gone/ids.txt": "1"}
    assert changes({}, files, {"gone/ids.txt": None}).missing == ("gone/ids.txt",)
