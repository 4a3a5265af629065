"""When a unit whose receipt's key includes its reads still declares the inputs that it was deployed with."""

from nyl.core.structs import replace
from nyl.engine.rules.executions.read_files import declares_same_inputs
from nyl.state.model.documents import InputFile, InputRecord
from nyl.units.terraform.driver import OpenTofuDriver, TerraformDriver
from tests.engine.builders import KEY, OTHER_KEY, desired, receipt
from tests.engine.rules.tables import table

SPEC = {"source": {"path": "app"}}
GUIDE = InputFile("docs/guide.md", KEY)
EDITED = replace(GUIDE, digest=OTHER_KEY)


@table(
    ("driver", "spec", "file", "expected"),
    {
        "no change": (TerraformDriver(), SPEC, GUIDE, True),
        "another tool": (OpenTofuDriver(), SPEC, GUIDE, False),
        "other globs with the same matches": (TerraformDriver(), {**SPEC, "files": ["**"]}, GUIDE, True),
        "an edited file": (TerraformDriver(), SPEC, EDITED, False),
        "an excluded file": (TerraformDriver(), {**SPEC, "files": ["!docs"]}, replace(EDITED, unused=True), True),
    },
)
def test_the_kind_and_the_used_files_are_compared(driver, spec, file, expected) -> None:
    deployed = desired(resolved_spec=SPEC, inputs=InputRecord((GUIDE,)))
    deployed = replace(deployed, unit=replace(deployed.unit, kind="Terraform"))

    assert declares_same_inputs(driver, spec, InputRecord((file,)), receipt(), deployed) == expected
