"""References between units: their syntax, where they may appear, and their valid targets."""

from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.references import Reference, check_reference, find_references, is_reference, substitute
from nyl.engine.model.unit_graph import cycle_of, cycles_of, dependency_order, dependents_of
from nyl.project.units import OutputDeclaration, UnitAddress
from tests.engine.builders import artifact, output, unit


def found(values: Any, *fields: str) -> tuple[Reference, ...]:
    return find_references(unit("web", values=values), fields or ("/values",))


def refusal(values: Any, *fields: str) -> NylError:
    with pytest.raises(NylError) as caught:
        found(values, *fields)
    assert caught.value.diagnostic.location is not None
    assert caught.value.diagnostic.unit == "web"
    return caught.value


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (output("host", "db"), Reference("/values/x", UnitAddress("db"), output="host")),
        (output("id", "net", "infra"), Reference("/values/x", UnitAddress("net", "infra"), output="id")),
        (
            artifact("plan", "db", "/a/0/b~1c"),
            Reference("/values/x", UnitAddress("db"), artifact="plan", artifact_pointer="/a/0/b~1c"),
        ),
        (artifact("plan", "db"), Reference("/values/x", UnitAddress("db"), artifact="plan")),
        (
            {"fromUnit": {"unit": "db", "output": "host", "evidence": "published"}},
            Reference("/values/x", UnitAddress("db"), output="host"),
        ),
    ],
)
def test_a_reference_names_an_output_or_a_location_in_an_artifact(written: Any, expected: Reference) -> None:
    assert found({"x": written}) == (expected,)


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"unit": "db"},
        {"output": "host"},
        {"unit": "db", "output": "host", "artifact": "plan"},
        {"unit": "db", "output": "host", "pointer": "/a"},
        {"unit": "db", "output": 7},
        {"unit": "db", "output": "host", "other": "x"},
        {"unit": "db", "output": "host", "evidence": "rumoured"},
        {"unit": "db", "artifact": "plan", "pointer": "a"},
        {"unit": "db", "artifact": "plan", "pointer": "/a~2"},
        {"unit": "db", "artifact": "plan", "pointer": "/a~"},
        "db",
        None,
        ["db"],
    ],
)
def test_a_malformed_reference_is_rejected_with_an_example(body: Any) -> None:
    error = refusal({"x": {"fromUnit": body}}).diagnostic
    assert error.code is Code.REFERENCE_INVALID
    assert "`spec.values.x`" in error.message
    assert error.fix


def test_a_reference_represents_the_whole_value() -> None:
    assert refusal({"x": {**output("host", "db"), "default": "y"}}).diagnostic.code is Code.REFERENCE_INVALID


@pytest.mark.parametrize("addition", [{"evidence": "tested"}, {"attestations": "built"}, {"attestations": [1]}])
def test_malformed_attestation_requirements_are_rejected(addition: dict[str, Any]) -> None:
    error = refusal({"x": {"fromUnit": {"unit": "db", "output": "host", **addition}}})
    assert error.diagnostic.code is Code.REFERENCE_INVALID


def test_references_are_found_at_any_depth_of_a_field_that_takes_them() -> None:
    values = {"a/b": [{"deep": output("x", "db")}, output("y", "db")], "plain": [1, None, "fromUnit"]}
    assert [each.pointer for each in found(values)] == ["/values/a~1b/0/deep", "/values/a~1b/1"]


def test_a_reference_outside_such_a_field_is_rejected_naming_the_fields() -> None:
    error = refusal({"x": output("host", "db")}, "/variables", "/value").diagnostic
    assert error.code is Code.REFERENCE_INVALID
    assert error.fix == "use references only in: spec.variables, spec.value, spec.env.values"


def test_an_undeclared_output_is_rejected_with_a_suggestion() -> None:
    (reference,) = found({"x": output("hst", "db")})
    with pytest.raises(NylError, match="declares host, port") as caught:
        check_reference(reference, unit("web"), unit("db", outputs={"host": "string", "port": "integer"}))
    assert caught.value.diagnostic.fix == "did you mean host?"


def test_a_sensitive_output_can_never_be_referenced() -> None:
    (reference,) = found({"x": output("password", "db")})
    producer = unit("db", outputs={"password": OutputDeclaration("string", sensitive=True)})
    with pytest.raises(NylError) as caught:
        check_reference(reference, unit("web"), producer)
    assert caught.value.diagnostic.code is Code.REFERENCE_SENSITIVE


def test_an_artifact_is_not_declared_so_none_is_requested() -> None:
    (reference,) = found({"x": artifact("plan", "db", "/a")})
    check_reference(reference, unit("web"), unit("db"))


def test_references_report_what_they_mean() -> None:
    one, two, three = found(
        {"a": output("id", "net", "infra"), "b": artifact("plan", "db", "/x"), "c": artifact("p", "d")}
    )
    assert [str(one), str(two), str(three)] == [
        "output id of infra/net",
        "/x of artifact plan of db",
        "all of artifact p of d",
    ]


_plain = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)
_references = st.text(min_size=1, max_size=3).map(lambda name: output(name, "db"))
_values = st.recursive(
    _plain | _references,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.slow
@given(st.dictionaries(st.text(max_size=3), _values, max_size=3), _plain)
def test_every_reference_is_replaced_by_its_value_and_nothing_else_is(values: dict[str, Any], value: Any) -> None:
    spec = unit("web", values=values).spec
    references = find_references(unit("web", values=values), ("/values",))
    resolved = substitute(spec, {each.pointer: value for each in references})
    assert resolved == _replaced(spec, value)


def _replaced(spec: Any, value: Any) -> Any:
    if is_reference(spec):
        return value
    if isinstance(spec, dict):
        return {key: _replaced(each, value) for key, each in spec.items()}
    return [_replaced(each, value) for each in spec] if isinstance(spec, list) else spec


def test_a_value_that_looks_like_a_reference_is_data() -> None:
    tricky = output("host", "elsewhere")
    assert substitute({"x": output("a", "db")}, {"/x": tricky}) == {"x": tricky}


@pytest.mark.parametrize("key", ["fromunit", "from_unit", "FROM-UNIT", "fromUnits", "formUnit", "fromPromtion"])
@pytest.mark.parametrize("siblings", [{}, {"default": "x"}])
def test_a_misspelt_reference_is_an_error(key: str, siblings: dict[str, str]) -> None:
    intended, body = ("fromPromotion", {"value": "v"}) if "Prom" in key else ("fromUnit", {"unit": "a", "output": "b"})
    diagnostic = refusal({"x": [{key: body, **siblings}]}).diagnostic
    assert diagnostic.fix == f"did you mean `{intended}`?"
    assert "`spec.values.x[0]`" in diagnostic.message


@pytest.mark.parametrize(
    "data",
    [
        {"from_unit": "kg", "to_unit": "g"},
        {"fromUnits": {"unit": "kg", "factor": 2}},
        {"fromProduction": {"value": "v"}},
        {"source": {"unit": "a", "output": "b"}},
    ],
)
def test_data_with_a_similar_key_is_accepted(data: Any) -> None:
    assert found(data) == ()


# Order and cycles of names that depend on each other.


_NAMES = st.sampled_from("abcdef")
_GRAPHS = st.dictionaries(_NAMES, st.frozensets(_NAMES, max_size=3), max_size=6)


def test_producers_come_first_and_names_break_ties() -> None:
    graph = {"web": {"db", "net"}, "db": {"net"}, "net": set(), "audit": set()}
    assert dependency_order(graph) == ("audit", "net", "db", "web")


def test_names_outside_the_graph_are_not_part_of_the_order() -> None:
    assert dependency_order({"b": {"elsewhere"}, "a": {"b"}}) == ("b", "a")


def test_a_cycle_is_a_path_along_producers_back_to_its_start() -> None:
    cycle = cycle_of({"a": {"b"}, "b": {"c"}, "c": {"a"}, "d": set()})
    assert cycle[0] == cycle[-1]
    assert " → ".join(cycle) in {"a → b → c → a", "b → c → a → b", "c → a → b → c"}


def test_a_self_dependency_is_a_cycle() -> None:
    assert cycle_of({"a": {"a"}}) == ("a", "a")


def test_cycles_without_a_common_name_are_all_found() -> None:
    found = cycles_of({"a": {"b"}, "b": {"a", "c"}, "c": {"c"}, "d": {"a"}})
    assert sorted(sorted(set(each)) for each in found) == [["a", "b"], ["c"]]


def test_dependents_are_the_graph_the_other_way_round() -> None:
    assert dependents_of({"web": {"db"}, "db": {"net"}}) == {"web": set(), "db": {"web"}, "net": {"db"}}


@given(_GRAPHS)
def test_either_there_is_an_order_or_a_cycle(graph: dict[str, frozenset[str]]) -> None:
    cycle = cycle_of(graph)
    if cycle:
        assert cycle[0] == cycle[-1]
        assert all(need in graph[name] for name, need in pairwise(cycle))
        return
    order = dependency_order(graph)
    assert sorted(order) == sorted(graph)
    assert all(order.index(need) < order.index(name) for name in graph for need in graph[name] if need in graph)


@given(_GRAPHS)
def test_the_order_does_not_depend_on_how_the_graph_is_written(graph: dict[str, frozenset[str]]) -> None:
    backwards = dict(reversed(graph.items()))
    assert bool(cycle_of(graph)) == bool(cycle_of(backwards))
    if not cycle_of(graph):
        assert dependency_order(graph) == dependency_order(backwards)
