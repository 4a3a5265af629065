"""Which of the files that `terragrunt stack generate` has copied belong to other units' templates."""

import pytest

from nyl.units.terraform.terragrunt.stack_templates import copies_for_other_units

DB = {"out/db/terragrunt.hcl": "catalog/db/terragrunt.hcl", "out/db/main.tf": "catalog/db/main.tf"}


@pytest.mark.parametrize(
    ("unit", "edited", "expected"),
    [
        pytest.param("app", "out/app/backend.tf", DB, id="another template"),
        pytest.param("app/nested", "out/app/backend.tf", DB, id="inside a copy"),
        pytest.param("app", "out/app/main.tf", {}, id="the unit's copy was edited"),
        pytest.param("app", "out/db/main.tf", {}, id="the other copy was edited"),
    ],
)
def test_a_template_is_recognized_by_all_its_files(tmp_path, unit, edited, expected):
    read = set()
    for name in ("app", "db"):
        for parent in ("catalog", "out"):
            (tmp_path / parent / name).mkdir(parents=True)
            (tmp_path / parent / name / "terragrunt.hcl").write_text("# the same in both")
            (tmp_path / parent / name / "main.tf").write_text(f"# {name}")
        (tmp_path / "out" / name / ".terragrunt-stack-manifest").touch()
        read |= {f"catalog/{name}/{file}" for file in ("", "terragrunt.hcl", "main.tf")}
    (tmp_path / edited).write_text("# edited")

    assert copies_for_other_units(tmp_path, tmp_path / "out" / unit, read) == expected
