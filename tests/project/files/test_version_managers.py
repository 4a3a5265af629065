"""The files of tfenv, asdf and mise."""

import pytest

from nyl.project.files.version_managers import selected_versions


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        (".terraform-version", "\ufeff# 1.5.7 is too old\r\nv1.9.8  # for now\r\n", ["1.9.8"]),
        (".terraform-version", "latest:^1.9", []),
        (".terraform-version", ">= 1.9", []),
        (".tool-versions", "terraform-docs 0.19.0\n# terraform 1.5.7\nterraform\t1.16.0-rc2 system", ["1.16.0-rc2"]),
        ("mise.toml", '[env]\nterraform = "1.5.7"\n[tools]\nterraform = "1.9"', ["1.9"]),
        ("mise.toml", '[tools]\nterraform = {version = "1.9.8"}', ["1.9.8"]),
        (".mise.toml", '[tools]\n"aqua:hashicorp/terraform" = ["prefix:1.9", "1.5.7"]', ["1.9", "1.5.7"]),
        (".config/mise/config.toml", '[tools.terraform]\nversion = "1"', ["1"]),
        ("mise.toml", "[tools]\nterraform = 1.10", []),
        ("mise.toml", "tools = 1", []),
        ("mise.toml", "[tools", []),
    ],
)
def test_a_file_selects_releases_or_series(name: str, text: str, expected: list[str]) -> None:
    assert list(selected_versions("Terraform", [""], {name: text.encode()}.get)) == expected
