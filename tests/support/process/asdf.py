"""A fake asdf, with shims for Helm and Kustomize."""

from pathlib import Path

SHIM = '#!/usr/bin/env bash\n# asdf-plugin: {0} 1.0.0\n# asdf-plugin: {0} 2.0.0\nexec {1} exec "{0}" "$@"'
PROGRAMS = ("helm", "kustomize")


def install(file: Path, text: str = "#!/bin/sh\n") -> None:
    file.parent.mkdir(exist_ok=True)
    file.write_text(text)
    file.chmod(0o755)


def install_asdf(root: Path, directory: str = "system", command: str = "asdf", **selected: str) -> None:
    """Install shims that start `command`, and an asdf that selects a directory for some programs."""
    for program in PROGRAMS:
        install(root / "shims" / program, SHIM.format(program, command))
        install(root / "system" / program)
        install(root / f"{program}-2" / program)
    cases = "".join(f'"which {program}") echo {root / name / program};; ' for program, name in selected.items())
    install(root / directory / "asdf", f'#!/bin/sh\ncase "$*" in {cases}*) exit 1;; esac\n')
