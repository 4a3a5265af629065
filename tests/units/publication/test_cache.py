"""What completing a unit comes to, and how long that holds."""

import json

import pytest
from msgspec import msgpack

from nyl.core.cache import Cache
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.units.completion import Completion
from nyl.units.publication.cache import CompletionCache
from tests.support.kubernetes.project import RELEASE
from tests.support.kubernetes.publishing import DRIVER, Publisher
from tests.support.worlds.trees import WEB, TreeWorld

FROM_UNIT = "{platform/web: {image: {fromUnit: {unit: image, output: reference}}}}"
CONFIG = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: part}
"""
STATE = "{platform/web: {image: {fromPublication: {path: state/images.json, pointer: /web}}}}"
CARRIED = (
    "{platform/web: {image: {fromPublication: "
    "{path: state/images.json, pointer: /web, carryFileFromWorktree: build/images.json}}}}"
)


def recalled(publisher: Publisher) -> Completion | None:
    return DRIVER.recall(publisher._unit(publisher._resolved), publisher.source())


def included(world: TreeWorld) -> None:
    """A Release that has other files, and an input whose value appears in one."""
    release = (world.project / WEB).read_text().replace("spec: {inputs", "spec: {include: [parts/*.yaml], inputs", 1)
    world.write(WEB, release).write("applications/platform/parts/old.yaml", CONFIG)
    world.write("values/image.yaml", "web: some\n").bind(
        "{platform/web: {image: {fromFile: {path: values/image.yaml, pointer: /web}}}}"
    ).commit()


def rendered(publisher: Publisher) -> bool:
    """Whether something was rendered since the last look."""
    texts = [each.text for each in publisher.reported if hasattr(each, "text")]
    publisher.reported.clear()
    return any(each.startswith("rendering") for each in texts)


@pytest.mark.slow
def test_every_effective_input_is_reported_defaults_included(publisher: Publisher) -> None:
    assert publisher.complete().spec == {"target": "prod", "releases": {"platform/web": {"image": "none"}}}
    publisher.world.bind(FROM_UNIT).commit()
    publisher.values = {"image": "web@sha256:1"}
    assert publisher.complete().spec["releases"] == {"platform/web": {"image": "web@sha256:1"}}


@pytest.mark.slow
@pytest.mark.parametrize(
    "files",
    [
        {},
        {"README.md": "unrelated"},
        {"environments.yaml": "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: {name: new}\nspec: {}\n"},
        {"applications/platform/other/note.yaml": "a: 1\n"},
    ],
)
def test_a_result_is_cached_until_one_of_its_inputs_changes(publisher: Publisher, files: dict[str, str]) -> None:
    included(publisher.world)
    assert recalled(publisher) is None
    response = publisher.complete()
    assert rendered(publisher)
    for path, text in files.items():
        publisher.world.write(path, text)
    publisher.world.commit("Nothing")
    assert (recalled(publisher), publisher.complete()) == (response, response)
    assert not rendered(publisher)


@pytest.mark.slow
@pytest.mark.parametrize(
    "files",
    [
        {"applications/platform/api.yaml": RELEASE.replace("web", "api")},
        {"applications/platform/parts/new.yaml": CONFIG},
        {"applications/platform/parts/old.yaml": CONFIG.replace("part", "other")},
        {"values/image.yaml": "web: other\n"},
        {"_nyl/index.json": "{}"},
        {"vendor/index.json": '{"files": {}, "version": 1}'},
        {"applications/platform/parts/_nyl/index.json": "{}"},
    ],
)
def test_files_that_rendering_reads_or_looks_for_invalidate_the_cache(
    publisher: Publisher, files: dict[str, str]
) -> None:
    included(publisher.world)
    publisher.complete()
    for path, text in files.items():
        publisher.world.write(path, text)
    publisher.world.commit()
    kept = recalled(publisher)
    try:
        fresh = publisher.complete(replace(publisher.source(), cache=Cache(None)))
    except NylError:
        fresh = None
    assert kept in (None, fresh)


@pytest.mark.parametrize("file", [WEB, "group.yaml", "cluster.yaml", "target.yaml", "nyl.toml"])
def test_a_change_of_a_file_that_the_tree_is_made_of_is_another_fingerprint(publisher: Publisher, file: str) -> None:
    response = publisher.complete()
    publisher.world.write(file, (publisher.world.project / file).read_text() + "\n# a comment\n").commit()
    other = publisher.complete()
    assert other.spec == response.spec
    assert other.fingerprint != response.fingerprint


def test_other_values_are_another_question(publisher: Publisher) -> None:
    publisher.world.bind(FROM_UNIT).commit()
    publisher.values = {"image": "a"}
    response = publisher.complete()
    publisher.values = {"image": "b"}
    assert recalled(publisher) is None
    assert publisher.complete().fingerprint != response.fingerprint


@pytest.mark.slow
def test_state_of_the_publication_is_part_of_the_question(publisher: Publisher) -> None:
    publisher.world.bind(STATE).commit()
    assert publisher.complete().spec["releases"] == {"platform/web": {"image": "none"}}
    publisher.world.by_hand({"prod/state/images.json": json.dumps({"web": "a"})})
    assert recalled(publisher) is None
    response = publisher.complete()
    assert response.spec["releases"] == {"platform/web": {"image": "a"}}
    publisher.world.by_hand({"elsewhere.txt": "x"})
    assert recalled(publisher) == response


@pytest.mark.slow
def test_a_carry_file_is_part_of_the_cache_key_and_the_same_content_gives_the_same_result(publisher: Publisher) -> None:
    publisher.world.bind(CARRIED).write(".gitignore", ".nyl/\nbuild/\n").commit()
    publisher.world.write("build/images.json", json.dumps({"web": "a"}))
    response = publisher.complete()
    assert response.spec["releases"] == {"platform/web": {"image": "a"}}
    publisher.publish(completion=response)
    publisher.world.remove("build")
    assert recalled(publisher) is None
    assert publisher.complete() == response
    publisher.world.write("build/images.json", json.dumps({"web": "b"}))
    assert publisher.complete().fingerprint != response.fingerprint


def test_a_corrupt_cache_entry_is_a_miss(publisher: Publisher) -> None:
    completion = publisher.complete()
    cache = CompletionCache(publisher.spec, publisher.source())
    assert cache.recall() == completion
    cache.source.cache.put_many(cache._table._namespace, {cache._key: msgpack.encode({"releases": 1})})
    assert cache.recall() is None
    assert publisher.complete() == completion


def test_a_value_of_another_type_is_rejected(publisher: Publisher) -> None:
    publisher.world.bind(FROM_UNIT).commit()
    publisher.values = {"image": 7}
    with pytest.raises(NylError) as caught:
        publisher.complete()
    assert caught.value.diagnostic.code is Code.INPUT_INVALID
    assert "must be a string, not 7 (from output reference of unit image)" in caught.value.diagnostic.message
