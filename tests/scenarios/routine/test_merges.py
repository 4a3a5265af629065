"""A few everyday pull requests. `scripts/soak routine` plays the others."""

import pytest

from tests.scenarios.routine.cases import select
from tests.scenarios.routine.merges import play

LONG = ("redeploy-with-plantimestamp", "upload-with-absolute-path", "edit-same-generator", "rotate-secret")
SAMPLE = ("remove-server", *(pytest.param(name, marks=pytest.mark.long) for name in LONG))


@pytest.fixture(scope="session")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("routine")


@pytest.mark.tools
@pytest.mark.parametrize("name", SAMPLE)
def test_the_merge_alone_deploys_production(directory, name):
    [case] = select([name])

    result = play(directory, case)

    assert result.holds, "\n".join([*result.transcript, result.describe()])
    assert [verdict.change for verdict in result.verdicts if verdict.is_deployed] == list(case.changes)


def test_each_pull_request_selects_only_its_case():
    for case in select():
        assert all(select([change.name]) == [case] for change in case.changes)


def test_a_mistyped_name_is_rejected():
    with pytest.raises(ValueError, match="kustomise is neither a project nor a pull request"):
        select(["helm", "kustomise"])
