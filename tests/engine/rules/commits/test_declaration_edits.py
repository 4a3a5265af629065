"""Which edits to a commit's declarations are changes to the unit `api` in `prod`."""

import pytest

from nyl.engine.rules.commits.declaration_edits import Declared, declaration_edit, fields_read
from tests.support.worlds.declarations import command, environment

API = Declared("Command", ("api", "web"), ("prod",), (), {"in": "prod"})
PROD = {"in": "prod"}


def unit(name="api", word="1", labels=PROD, **spec):
    return command(name, ["echo", word], labels, **spec)


def edit(*files, config=("", "")):
    return declaration_edit([(old.encode(), new.encode()) for old, new in files], tuple(map(str.encode, config)))


@pytest.mark.parametrize(
    ("files", "is_change"),
    [
        pytest.param([(unit(), unit(word="2"))], True, id="edited"),
        pytest.param([("", unit())], True, id="added"),
        pytest.param([(unit(), f"{unit()}\n# The mailer\n---\n{unit('mailer')}")], False, id="neighbour"),
        pytest.param([(unit(), ""), ("", unit())], False, id="moved"),
        pytest.param([(unit("web"), unit(movedFrom="web"))], False, id="renamed"),
        pytest.param([(unit("web"), unit(word="2", movedFrom=["web"]))], True, id="renamed and edited"),
        pytest.param([(unit(labels={"in": "dev"}), unit(word="2", labels={"in": "dev"}))], False, id="namesake"),
        pytest.param([("", "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: 1\n")], False, id="invalid"),
    ],
)
def test_only_an_edit_to_its_own_spec_changes_a_unit(files, is_change):
    assert edit(*files).changes_unit(API) is is_change


@pytest.mark.parametrize(("section", "is_change"), [("units.Command", True), ("units.OpenTofu", False), ("x", False)])
def test_only_the_defaults_of_its_kind_change_a_unit(section, is_change):
    assert edit(config=("", f'[{section}]\ntimeout = "1h"\n')).changes_unit(API) is is_change


@pytest.mark.parametrize(
    ("template", "is_change"),
    [
        ("{{ values.tags.api }}", True),
        ("{{ values['tags'].get('api', 'latest') }}", True),
        ("{% for name, tag in values.tags.items() %}", True),
        ("{{ values.tags[name] }}", True),
        ("{{ environment.spec.values.tags.api }}", True),
        ("{{ values.tags.mailer }} {{ values.tags['mailer'] }} {{ environment.metadata.name }}", False),
        ("values: {tag: 1}", False),
    ],
)
def test_a_value_changes_the_units_that_mention_it(template, is_change):
    old, new = (environment("prod", values={"tags": {"api": tag, "mailer": "1"}}) for tag in "12")
    assert edit((old, new)).changes_fields(API, fields_read(template)) is is_change
