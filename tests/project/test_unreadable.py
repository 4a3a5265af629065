"""Which skipped documents count as unreadable declarations."""

import json
from textwrap import indent

import pytest
import yaml

from nyl.project.parsing.envelope_scan import UNIT_KINDS, has_mistyped, skipped_documents
from nyl.project.resources import BUILT_IN_API_VERSIONS, BUNDLES, KUBERNETES, UNITS
from nyl.units.registry import DriverRegistry

FOREIGN = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: db\n"


def declaration(version: str = UNITS, kind: str = "Terraform") -> str:
    return f"apiVersion: {version}\nkind: {kind}\nmetadata:\n  name: db\nspec: {{}}\n"


def typos(version: str, kind: str) -> list[str]:
    text = declaration(version, kind)
    keys = ["apiversion: ", "ApiVersion: ", "api_version: ", "apiVerison: ", "aipVersion: ", "version: "]
    keys += ["apiVersion:", "apiVersion ", "apiVersion = ", " apiVersion: ", "\tapiVersion: ", "# ", "apiVersion:\n  "]
    versions = [version.replace("/", each) for each in (".io/", ".", "//")]
    versions += [version.upper(), version[1:], version.replace("v1", "v2"), version.replace("yl", "ly") + "a", "v1", ""]
    item = "-" + indent(text, "  ")[1:]
    return [
        *(text.replace("apiVersion: ", each) for each in keys),
        *(declaration(each, kind) for each in versions),
        text.partition("\n")[2],
        text.lower().replace("\n", "\r\n"),
        item,
        f"units:\n{item}",
        f"apiVersion: v1\nkind: List\nitems:\n{item}",
        FOREIGN.replace("db", "other") + text,
        json.dumps([yaml.safe_load(text)]),
        json.dumps(yaml.safe_load(text)).replace("apiVersion", "apiversion"),
    ]


def declares(text: str, version: str = UNITS, kind: str = "Terraform", name: str = "db") -> bool:
    found = skipped_documents(text.encode(), "a.yaml", BUILT_IN_API_VERSIONS | {version})
    return any(each.may_declare(version, kind, name) for each in found)


@pytest.mark.parametrize(
    ("version", "kind"),
    [(UNITS, "Command"), (BUNDLES, "Release"), (KUBERNETES, "ApplicationGroup"), ("acme.example/v1", "Gadget")],
)
def test_a_mistyped_envelope_may_declare_only_its_own_resource(version: str, kind: str) -> None:
    for text in typos(version, kind):
        assert declares(text, version, kind), text
        assert not declares(text, version, kind, "web"), text
        assert has_mistyped(text.encode(), BUILT_IN_API_VERSIONS) == (version in BUILT_IN_API_VERSIONS), text


@pytest.mark.parametrize("key", ["Kind: ", "knid: ", "kind:", "  kind: ", "# "])
def test_a_release_without_a_kind_is_unreadable(key: str) -> None:
    assert declares(declaration(BUNDLES, "Release").replace("kind: ", key), BUNDLES, "Release")


@pytest.mark.parametrize("spec", ["{movedFrom: old}", "{movedFrom: [a, 'old']}", "\n  movedFrom:\n  - a\n  - old"])
def test_a_mistyped_unit_keeps_its_previous_name(spec: str) -> None:
    assert declares(declaration("v1").replace("{}", spec), name="old")


@pytest.mark.parametrize(
    "text",
    [
        FOREIGN,
        declaration("infra.contrib.fluxcd.io/v1alpha2"),
        declaration("{{ .Values.api }}"),
        indent(declaration(), "# "),
        f"{FOREIGN}data:\n{indent(declaration(), '  ')}",
        f"steps:\n- run: |\n{indent(declaration(), '    ')}",
        "name: db\ncommand: nyl plan\n",
        '{"kind": "nyl", ',
    ],
)
def test_foreign_yaml_declares_nothing(text: str) -> None:
    assert not declares(text)
    assert not has_mistyped(text.encode(), BUILT_IN_API_VERSIONS)


def test_every_built_in_unit_kind_is_recognised() -> None:
    assert set(UNIT_KINDS) == set(DriverRegistry().names(UNITS))
