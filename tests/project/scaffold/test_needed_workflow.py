"""The edits that a workflow needs before `github.needs` can call it."""

import pytest

from nyl.core.diagnostics import Location, NylError
from nyl.project.scaffold.team_workflows import called_permissions, push_workflows
from tests.support.worlds.world import World

CALLABLE = "on: [pull_request, workflow_call]\npermissions: {contents: read}\njobs:\n  test:\n    runs-on: linux\n"
UNSAFE = """\
on: [push, pull_request, merge_group]
concurrency:
  group: ci
  cancel-in-progress: true
jobs:
  image:
    if: >-
      always()
      && github.event_name == 'push'
"""


def files(**texts: str) -> dict[str, bytes]:
    return {f".github/workflows/{name}.yml": text.encode() for name, text in texts.items()}


def permissions(**texts: str) -> dict[str, str]:
    return called_permissions(files(**texts), "ci.yml", Location("nyl.toml"))


def edits(**texts: str) -> list[str]:
    with pytest.raises(NylError) as caught:
        permissions(**texts)
    return [f"{each.location} {each.fix}".removeprefix(".github/workflows/") for each in caught.value.diagnostics]


@pytest.mark.parametrize("text", [UNSAFE, "\ufeff" + UNSAFE.replace("\n", "\r\n")], ids=["lf", "windows"])
def test_all_edits_are_listed_with_their_lines(text: str) -> None:
    trigger, cancel, explicit, event = edits(ci=text)
    assert trigger.startswith("ci.yml:1 write `on: [push, pull_request, merge_group, workflow_call]`")
    assert cancel.startswith("ci.yml:4 write `cancel-in-progress: ${{")
    assert explicit.startswith("ci.yml:5 add `permissions:")
    assert (
        event == "ci.yml:9 replace it with `github.event_name != 'pull_request' && github.event_name != 'merge_group'`"
    )


@pytest.mark.parametrize(
    ("line", "fix"),
    [
        ("if: github.event_name != 'workflow_dispatch'", "replace"),
        ("if: ${{ 'push'==github.event_name }}", "replace"),
        ("""if: contains(fromJSON('["push"]'), github.event_name)""", "add `workflow_dispatch`"),
        ("""steps: [{with: {push: "${{ github.event_name == 'push' }}"}}]""", "replace"),
        ("concurrency: {group: a, cancel-in-progress: True}", "write `cancel"),
        ("""concurrency: {cancel-in-progress: "${{ github.event_name == 'push' }}"}""", "write `cancel"),
        ("""concurrency: {cancel-in-progress: "${{ github.event_name != 'schedule' }}"}""", "write `cancel"),
        ("needs: [renamed]", "remove it"),
        ("permissions: read-all", "write `permissions"),
        ("permissions: {contents: yes}", "set a scope"),
        ("uses: ./.github/workflows/ci.yml", "correct the path"),
        ("uses: ./.github/workflows/missing.yml", "correct the path"),
        ("uses: $/.github/workflows/missing.yml", "correct the path"),
        ("<<: {name: a}", "write out"),
        ("runs-on: other", "combine"),
        ("name: a: b", "correct the file"),
    ],
)
def test_an_unsafe_line_is_rejected(line: str, fix: str) -> None:
    [edit] = edits(ci=f"{CALLABLE}    {line}\n")
    assert edit.startswith(f"ci.yml:6 {fix}")


@pytest.mark.parametrize(
    "line",
    [
        "if: github.event_name == 'push' || github.event_name == 'workflow_dispatch'",
        "if: github.event_name != 'pull_request' # was github.event_name == 'push'",
        """concurrency: {group: a, cancel-in-progress: "${{ github.ref != 'refs/heads/main' }}"}""",
        """concurrency: {cancel-in-progress: "${{ github.event_name == 'pull_request' }}"}""",
        """concurrency: {cancel-in-progress: "${{ github.event_name == 'push' && github.ref_name != 'main' }}"}""",
        "uses: acme/shared/.github/workflows/test.yml@v1",
    ],
)
def test_a_safe_line_is_accepted(line: str) -> None:
    assert permissions(ci=f"{CALLABLE}    {line}\n") == {"contents": "read"}


@pytest.mark.parametrize("events", ["workflow_call", "[workflow_call]", "\n  workflow_call:"])
def test_the_caller_needs_the_highest_level_of_each_scope(events: str) -> None:
    jobs = "a: &a {permissions: {packages: write, issues: none}}, b: *a, c: {permissions: {packages: read}}"
    assert permissions(ci=f"on: {events}\njobs: {{{jobs}}}") == {"packages": "write"}


@pytest.mark.parametrize("root", ".$")
def test_a_nested_workflow_must_receive_its_inputs_and_permissions(root: str) -> None:
    inner = "on: {workflow_call: {inputs: {tag: {required: true}}}}\njobs: {a: {permissions: {packages: write}}}"
    ci = f"{CALLABLE}  image:\n    uses: {root}/.github/workflows/inner.yml\n"
    assert edits(ci=ci, inner=inner) == [
        "ci.yml:7 add `packages: write` to the job's `permissions`",
        "inner.yml:1 remove `required`, and give the input a `default`",
    ]
    ci += "    with: {tag: a}\n    permissions: {packages: write}\n"
    assert permissions(ci=ci, inner=inner) == {"contents": "read", "packages": "write"}


def test_only_workflows_for_pushed_branches_are_suggested() -> None:
    found = files(a="on: push", b="on: {push: {tags: [v1]}}", c=CALLABLE, d="[", e="on: {push: {branches: [main]}}")
    assert list(push_workflows(found)) == ["a.yml", "e.yml"]


@pytest.mark.slow
def test_a_release_branch_whose_workflows_lack_the_call_gets_a_warning(tmp_path):
    world = World(tmp_path).environment(source={"revision": "release"}, protectedRefs=["release"]).unit("app")
    world.write(".github/workflows/ci.yml", CALLABLE).commit()
    world.git("push", "origin", "HEAD:release")
    world.nyl("init", "--github", "--action", "OWNER/nyl@v1")
    world.commit()
    world.git("push", "origin", "HEAD:release")
    world.write("nyl.toml", '[github]\nneeds = "ci.yml"\n')
    assert "without waiting for ci.yml" in world.nyl("update", "github").stderr
