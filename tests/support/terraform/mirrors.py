"""A filesystem mirror with packed providers."""

from pathlib import Path
from zipfile import ZipFile

from tests.support import tools


def packed_mirror(root: Path) -> Path:
    for program in tools.providers().glob("*/hashicorp/random/*/*/terraform-provider-*"):
        host, _, _, version, platform, _ = program.parts[-6:]
        (root / host / "hashicorp/random").mkdir(parents=True)
        with ZipFile(root / host / f"hashicorp/random/terraform-provider-random_{version}_{platform}.zip", "w") as zip_:
            zip_.write(program, program.name)
    (root / "rc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{root}" }}\n}}\n')
    return root
