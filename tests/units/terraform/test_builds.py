"""The `prepare` command, and the plans of a unit that has one."""

import pytest

from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.stops import check_change
from nyl.units.outcomes import AwaitingApproval, Failed, Planned, Removed, Succeeded
from nyl.units.terraform.builds import without_built_values
from tests.units.building import unit
from tests.units.terraform.modules import LOCAL, Module

BUILT = 'resource "terraform_data" "a" { input = file("../../built") }\noutput "a" { value = file("../../built") }\n'


@pytest.mark.parametrize("operation", [Module.apply, Module.destroy])
@pytest.mark.tools
def test_a_timeout_is_a_failure_without_effects(module, operation):
    module.spec["prepare"] = "echo compiling; exec sleep 60"
    module.seconds = 0.3
    outcome = operation(module)
    assert isinstance(outcome, Failed)
    assert (outcome.retryable, outcome.started, outcome.detail.strip()) == (True, False, "compiling")
    assert "`prepare` timed out" in outcome.message


@pytest.mark.tools
def test_a_cancelled_build_is_not_uncertain(module):
    module.spec["prepare"] = "echo compiling; exec sleep 60"
    module.context.sink = lambda _: module.cancellation.cancel()
    outcome = module.apply()
    assert isinstance(outcome, Failed)
    assert not outcome.started


@pytest.mark.tools
def test_a_build_receives_the_environment_the_unit_and_the_commit(module):
    module.context.revision = "c0ffee"
    module.spec["prepare"] = 'echo "$NYL_ENVIRONMENT $NYL_UNIT $NYL_SOURCE_COMMIT"; false'
    assert module.apply().detail.split() == [module.unit.environment, module.unit.name, "c0ffee"]


@pytest.mark.tools
def test_a_sensitive_variable_is_masked_in_the_output(module):
    module.write(LOCAL + 'variable "pin" { sensitive = true }')
    module.admit(TF_VAR_pin="correct-horse")
    module.spec["prepare"] = 'echo "pin $TF_VAR_pin"; false'
    assert module.apply().detail.strip() == module.text.strip() == "pin ***"


@pytest.mark.tools
def test_a_reviewed_plan_does_not_cover_a_resource_that_another_build_adds(module):
    module.write(LOCAL + 'resource "terraform_data" "page" { for_each = fileset("../..", "*.html") }')
    module.spec["prepare"] = "touch $$.html"
    reviewed = module.planned()
    ceiling = Ceiling(reviewed.digest, reviewed.resources, values=reviewed.values)
    assert "it would also create" in check_change(module.planned(), Permission(ceiling)).text


@pytest.mark.tools
def test_a_digest_covers_the_inputs_and_actions_of_any_build(module):
    module.write(LOCAL + BUILT)
    module.spec["prepare"] = "echo $$ > built"
    created = module.planned().digest
    module.context.execution_key = "other"
    assert isinstance(module.apply(created), AwaitingApproval)
    module.context.execution_key = ""
    assert isinstance(module.apply(created), Succeeded)
    assert isinstance(module.apply(created), AwaitingApproval)  # now an update
    assert isinstance(module.destroy(module.destroy("sha256:other").digest), Removed)


def test_a_digest_depends_on_the_execution_key_but_not_on_the_built_values():
    def digest(key, built):
        return without_built_values(Planned(built, f"sha256:{built}"), {}, unit({}), key).digest

    assert digest("reviewed", "first") == digest("reviewed", "second")
    assert digest("reviewed", "first") != digest("edited", "first")
