"""Values that a template inserts arrive unchanged or get a diagnostic."""

import json
import random
import re
from pathlib import Path
from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.yaml.io import load_document
from nyl.project.templating.jinja import TemplateEngine, TemplateFailed
from tests.project.builders import ENVIRONMENT, UNIT, project_of, spec_of, the_problem
from tests.support.json_values import random_value

ENGINE = TemplateEngine()


def insert(template: str, value: Any) -> tuple[Any, list[str]]:
    context, text = ENGINE.at({"x": value}), f"a: {template}\n"
    problems = ["error" if problem.is_error else "warning" for problem in context.problems(text)]
    return load_document(context.render(text).encode(), "f")["a"], problems


@pytest.mark.parametrize("template", ["{{ x }}", "'{{ x }}'", '"{{ x }}"', "|-\n  {{ x }}", "{{ x | quote }}"])
def test_strings_are_escaped_for_their_scalar(template: str) -> None:
    for text in ("build #42", "#fff", "one\ntwo", "C:\\temp\\new", "Bob's", 'a "b"', "a: b", "*.example", "1.10", "😀"):
        assert insert(template, text) == (text, [])


@pytest.mark.parametrize("template", ["'{{ x | native }}'", '"{{ x | native }}"', "{{ x | native }}"])
def test_native_keeps_the_type_of_a_value(template: str) -> None:
    for value in (3, 1.5, 1e22, True, None, "3", "", "Bob's #\n😀", [], ["'"], {"fromUnit": {"unit": "a"}}):
        assert insert(template, value) == (value, [])
        assert insert(f"{{b: [{template}, 1]}}", value) == ({"b": [value, 1]}, [])


@pytest.mark.parametrize("template", ["'v{{ x | native }}'", "v{{ x | native }}", "|\n  {{ x | native }}"])
def test_native_inside_a_string_is_an_error(template: str) -> None:
    assert ENGINE.at({"x": 3}).problems(f"a: {template}\n")[0].is_error


@pytest.mark.parametrize("expression", ["x + 1", "x == 1", "not x", "x ~ x", "x and x"])
def test_native_needs_parentheses_around_an_operation(expression: str) -> None:
    assert insert(f"'{{{{ ({expression}) | native }}}}'", 1)[1] == []
    with pytest.raises(TemplateFailed, match="whole expression"):
        insert(f"'{{{{ {expression} | native }}}}'", 1)


@pytest.mark.parametrize("template", ["'x-{{ x }}'", "|\n  echo {{ x }}"])
def test_a_reference_in_a_string_is_not_fixed_with_tojson(template: str) -> None:
    [problem] = ENGINE.at({"x": {"fromUnit": {"unit": "db"}}}).problems(f"a: {template}\n")
    assert ("native" in problem.fix, "tojson" in problem.fix) == (True, False)


@pytest.mark.parametrize(
    ("template", "value", "expected"),
    [
        ("{{ x }}", None, None),
        ("{{ x }}", {"b": None, "c": ["\n"]}, {"b": None, "c": ["\n"]}),
        ("{{ x }}", "42", 42),
        ("{{ x | string | lower }}", True, True),
        ("{{ y | default('[]') }}", None, []),
        ("[{{ x | join(', ') }}]", ["b", "c"], ["b", "c"]),
        ("""["{{ x | join('", "') }}"]""", ["b", "c"], ["b", "c"]),
        ("[{% for y in x %}'{{ y }}'{{ ',' if not loop.last }}{% endfor %}]", ["'", "c"], ["'", "c"]),
        ("""'{{ x | replace("'", "''") }}'""", "Bob's", "Bob's"),
        ("'{{ x | tojson }}'", {"b": "😀"}, '{"b": "\\ud83d\\ude00"}'),
        ("|\n  {{ x | indent(2) }}", "b\nc", "b\nc\n"),
        ("|\n{{ x | indent(2, true) }}\n  '{{ x }}'", "b\nc", "b\nc\n'b\nc'\n"),
        ("first\n  second {{ x }}", "#1", "first second #1"),
        ("\n  {{ 'b: 1' if x }}\n  c: {{ x }}", "#", {"b": 1, "c": "#"}),
        ("\n  {{ x | to_yaml }}\n  d: 3", {"b": 1, "c": 2}, {"b": 1, "c": 2, "d": 3}),
        ("{% macro f(y) %}{{ y }}{% endmacro %}{{ f(x) }}", None, None),
        ("{% filter b64encode %}{{ x }}{% endfilter %}", "é #", "w6kgIw=="),
        ("[{{ x.items }}, {{ x.items() | length }}, {{ x.keys | default(3) }}]", {"items": 7}, [7, 1, 3]),
        ("|\n  b:\n    {{ x | to_yaml }}", {"c": 1, "d": 2}, "b:\n  c: 1\n  d: 2\n"),
        ("{{ x[80] }}", {"80": "http"}, "http"),
        ("[{{ x | default(1) | string }}, {{ '{:d}'.format(x) }}, {{ '%d' % x }}]", 2**60, [2**60] * 3),
        ("|\n  ${#y}\n  {{ x }}{# gone #}\n  ${#}", "kept", "${#y}\nkept\n${#}\n"),
        ("{{ x }} # {{ gone }}\n# it's {{ .Go }} {{", 1, 1),
        ("| # {{ gone }}\n  # {{ x }}\n# {{ gone }}", 1, "# 1\n"),
        ("\n# {% if x %} {{ gone }}\n- 1\n# {% endif %}\n- 2 # {{ gone }}", False, [2]),
        ("\n  b: 1\n  # {{ x | indent(2) }}", "c: 2\nd: 3", {"b": 1}),
    ],
)
def test_common_templates_render_without_diagnostics(template: str, value: Any, expected: Any) -> None:
    assert insert(template, value) == (expected, [])


@pytest.mark.parametrize(
    ("template", "value", "expected"),
    [
        ("'{{ x }}'", True, "True"),
        ("{{ '--debug=' ~ x }}", False, "--debug=False"),
        ("{{ x }}", "true", True),
        ("{{ x }}", "3.0", 3.0),
        (r'''"{{ x | join('\\') }}"''', ["a", "tb"], "a\tb"),
        ("{{ x }}", "[b]", ["b"]),
        ("[{{ x }}]", "b, c", ["b", "c"]),
        ("|\n  hosts: {{ x }}", ["b"], "hosts: ['b']\n"),
        ("{% macro f(y) %}{{ y }}{% endmacro %}{{ f(x) }}", "b #c", "b"),
    ],
)
def test_ambiguous_values_get_a_warning(template: str, value: Any, expected: Any) -> None:
    assert insert(template, value) == (expected, ["warning"])


@pytest.mark.parametrize("template", ['"{{ x }}"', "v{{ x }}", "\"{{ 'v' ~ x }}\"", '"{{ [x] | join }}"'])
@pytest.mark.parametrize("value", [None, ["b"]])
def test_python_notation_in_a_string_is_an_error(template: str, value: Any) -> None:
    assert insert(template, value)[1] == ["error"]


@pytest.mark.parametrize("expression", ["[gone]", "[gone] | to_yaml", "gone | quote", "x | b64encode", "[range]"])
def test_only_defined_data_is_printed(expression: str) -> None:
    with pytest.raises(TemplateFailed):
        insert(f"{{{{ {expression} }}}}", None)


@pytest.mark.parametrize("template", ["{{ x | tojson }}", "{{ x | to_yaml }}", "\n  {{ x | to_yaml | indent(2) }}"])
def test_serializing_filters_preserve_any_value(template: str) -> None:
    generator = random.Random(1)
    for _ in range(300):
        value = random_value(generator)
        assert insert(template, value) == (value, [])


@pytest.mark.parametrize(
    "template",
    ["@", "'@'", '"@"', "[@]", "{b: @}", "b @ c", "\n- @", "\n  @", "\n  @: b", "|-\n  @", ">-\n  b @", "['b@']"],
)
def test_any_string_arrives_unchanged_or_gets_a_diagnostic(template: str) -> None:
    generator = random.Random(2)
    shape = json.dumps(insert(template.replace("@", "VALUE"), None)[0])
    for _ in range(500):
        value = random_value(generator, depth=0)
        if not isinstance(value, str) or re.fullmatch(r"-?[\d.]+", value):
            continue
        try:
            received, problems = insert(template.replace("@", "{{ x }}"), value)
        except NylError:
            continue
        assert problems or json.dumps(received) == shape.replace("VALUE", json.dumps(value)[1:-1]), repr(value)


def test_warnings_have_a_source_line_and_survive_the_cache(tmp_path: Path) -> None:
    unit = UNIT + "  values:\n    a: |\n      {{ 'b\\nc' }}\n      {{ true }}\n"
    project = project_of(tmp_path, {"e.yaml": ENVIRONMENT, "u.yaml": unit})
    for _ in range(2):
        [warning] = project.render(project.environments["dev"]).warnings
        assert (warning.code, warning.location) == (Code.TEMPLATE_VALUE, Location("u.yaml", 10))


def test_null_in_a_string_fails_only_an_enabled_unit(tmp_path: Path) -> None:
    files = {"e.yaml": ENVIRONMENT.replace("small", "null"), "u.yaml": UNIT}
    the_problem(tmp_path, files, Code.TEMPLATE_INVALID, "u.yaml", 6)
    project = project_of(tmp_path, {**files, "u.yaml": UNIT + "  enabled: false\n"})
    assert project.render(project.environments["dev"]).disabled == {"web"}


def test_metadata_anchors_annotations_and_empty_fields_are_accepted(tmp_path: Path) -> None:
    unit = UNIT.replace("name: web", "name: &name web # {{ old }}\n  annotations: {owner: shop}\n  labels:")
    unit = unit.replace("'{{ values.size }}'", "*name, '*name'") + "  values:\n  dependsOn:\n"
    assert spec_of(tmp_path, unit, ENVIRONMENT.replace("{size: small}", "")) == {
        "command": ["./web.sh", "web", "*name"]
    }


def test_arguments_and_variables_keep_their_spelling(tmp_path: Path) -> None:
    spec = spec_of(tmp_path, UNIT.replace("'./web.sh'", "+2, 0755, 1, true") + "  env: {values: {A: 0.50, B: 1}}\n")
    assert spec == {"command": ["+2", "0755", "1", "true", "small"], "env": {"values": {"A": "0.50", "B": 1}}}


@pytest.mark.parametrize("text", ["{{ environment }}.tfstate", "{{ environment }}"])
def test_a_whole_environment_in_a_string_is_fixed_with_its_name(text: str) -> None:
    [problem] = ENGINE.at({"environment": load_document(ENVIRONMENT.encode(), "f")}).problems(f'a: "{text}"\n')
    assert problem.fix.startswith("use `environment.metadata.name` for its name")
