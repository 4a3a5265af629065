"""Values and files arrive unchanged, regardless of their characters, line endings and the locale."""

import json
import random
from collections.abc import Mapping

import pytest

from tests.support.json_values import random_value
from tests.support.kubernetes.project import PROJECT, TARGET
from tests.support.worlds.world import World

ASCII_LOCALE = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
TEXT = "Grüße 😀"
UNIT = "apiVersion: units.gitops.nyl/v1\nkind: Command\nmetadata: {name: show}\nspec:\n"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata:\n  text: |\n    ü\n    %s\n"

UNIT_FILES = {
    "nyl.toml": '[secrets]\nprovider = "file"\nfile = "clés.yaml"\n',
    ".gitignore": "clés.yaml\n.nyl/\n",
    "clés.yaml": "token: pässwört\n",
    "größe.txt": "1\n",
    "dev.yaml": f"apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: {{name: dev}}\nspec:\n"
    f"  admission: {{secrets: [token]}}\n  values:\n    größe: {TEXT}\n",
    "einheiten/grüße.yaml": UNIT
    + """\
  files: [größe.txt]
  env: {secrets: {TOKEN: token}, values: {NAME: é}}
  command:
  - sh
  - -c
  - |
    test -f größe.txt &&
    echo "{{ values.größe }} $TOKEN $NAME" > "${HOME%/*}/ran.log"
""",
}
BUNDLE_FILES = {
    **{path: str(text) for path, text in PROJECT.items()},
    "target.yaml": TARGET
    + """\
  releaseInputs:
    platform/web:
      a: {fromFile: {path: données.yaml, pointer: /é}}
      b: {fromFile: {path: données.json, pointer: /é}}
""",
    "données.yaml": f"é: {TEXT}\n",
    "données.json": f'{{\n"é": "{TEXT}"\n}}\n',
    "applications/platform/web.yaml": """\
apiVersion: k8s.nyl/v1
kind: Release
metadata: {name: web, namespace: web}
spec:
  inputs: {a: {type: string}, b: {type: string}}
  include: [web/*.yaml]
  includeRaw: [web/röh.yaml]
""",
    "applications/platform/web/ä.yaml": CONFIG_MAP % ("a", "{{ inputs.a }}"),
    "applications/platform/web/b.yaml": CONFIG_MAP % ("b", "{{ inputs.b }}"),
    "applications/platform/web/röh.yaml": CONFIG_MAP % ("raw", TEXT),
}


def save_as_on_windows(world: World, files: Mapping[str, str]) -> World:
    for path, text in files.items():
        world.write(path, text.replace("\n", "\r\n").encode("utf-8-sig"))
    return world


@pytest.mark.long
def test_units_accept_windows_files_in_an_ascii_locale(world: World) -> None:
    save_as_on_windows(world, UNIT_FILES).commit()
    world.nyl("state", "init", "-e", "dev")
    world.reconcile(environ=ASCII_LOCALE)
    assert world.log.read_text("utf-8") == f"{TEXT} pässwört é\n"
    world.forget().reconcile()
    assert world.ran() == []


def test_bundles_accept_windows_files_in_an_ascii_locale(world: World) -> None:
    save_as_on_windows(world, BUNDLE_FILES).commit()
    output = world.nyl("render", "applications/platform/web.yaml", "--target", "prod", environ=ASCII_LOCALE).stdout
    assert output.count(f"  text: |\n    ü\n    {TEXT}\n") == 3


@pytest.mark.slow
def test_any_json_value_reaches_a_command_unchanged(world: World) -> None:
    generator = random.Random(3)
    values = [random_value(generator) for _ in range(300)]
    environment = {"apiVersion": "gitops.nyl/v1", "kind": "Environment", "metadata": {"name": "dev"}}
    world.write("dev.yaml", json.dumps({**environment, "spec": {"values": {"all": values}}}))
    spec = """\
  command: [sh, -c, 'cp "$NYL_INPUTS" "${HOME%/*}/ran.log"']
  values:
    all:
    {% for value in values.all %}
    - - {{ value | tojson }}
      - {{ value | to_yaml }}
      - {% if value is string %}'{{ value }}'{% else %}{{ value }}{% endif %}
    {% endfor %}
"""
    world.write("show.yaml", UNIT + spec).commit()
    world.nyl("state", "init", "-e", "dev")
    world.reconcile()
    assert json.loads(world.log.read_bytes())["all"] == [[value] * 3 for value in values]
