"""The environment a test starts programs with: a new home, no configuration but what the test gives."""

import os
import shutil
import sys
from pathlib import Path

TOOLS = Path(__file__).parents[2] / ".tools"
"""Where `scripts/tools` installs the pinned tools."""

IS_EXHAUSTIVE = "NYL_TEST_EXHAUSTIVE" in os.environ
"""Whether the tests with generated cases run all of them, as in `scripts/soak exhaustive`, instead of a sample."""

QUICK_PATH = os.environ.get("NYL_TEST_QUICK_PATH")
"""In the quick suite, the directory in which `scripts/test` links Python, Git and the basic utilities."""

SYSTEM_PATH = QUICK_PATH or os.defpath
"""A PATH with Git and the basic utilities. Use it instead of `/usr/bin`, which may contain optional tools."""

_MIRRORED = TOOLS / "terraformrc"
_USES_MIRROR = _MIRRORED.exists() and not QUICK_PATH
TERRAFORM_CONFIGURATION = _MIRRORED if _USES_MIRROR else Path(__file__).with_name("offline.tfrc")
"""The CLI configuration for terraform and tofu. Providers come from the local mirror, never from a registry."""

_UNPINNED = [
    shutil.which(each) for each in ("terraform", "tofu", "helm", "kubectl") if not (TOOLS / "bin" / each).exists()
]
TOOL_PATH = QUICK_PATH or os.pathsep.join(
    [str(TOOLS / "bin"), *(str(Path(each).parent) for each in _UNPINNED if each), "/usr/local/bin", "/usr/bin", "/bin"]
)
"""A PATH with the pinned tools, the user's copies of those that are not installed, and the system directories.

In the quick suite, it has no tools.
"""

QUIET_GIT = Path(__file__).with_name("quiet.gitconfig")
"""A Git configuration without an identity, which only disables background work."""

UNCOMPRESSED = "[core]\n\tcompression = 0\n"
"""Saves a sixth of the CPU of a test that commits and clones a copy of the Action. It distorts counts of bytes."""

KEEP_FREED_MEMORY = {"MALLOC_TRIM_THRESHOLD_": str(64 * 1024 * 1024)}
"""By default, glibc shrinks Git's heap after each object that it writes. That causes a fifth of Git's page faults."""

GIT_CONFIGURATION = f"""\
{QUIET_GIT.read_text()}
[user]
\tname = Alice Example
\temail = alice@example.com
[init]
\tdefaultBranch = main
[advice]
\tdetachedHead = false
[protocol "file"]
\tallow = always
"""

HELM_REPOSITORIES = "repositories:\n- {name: other, url: 'https://127.0.0.1:9/other'}\n"
"""Helm's repository list after `helm repo add`, which most users have run."""


def nyl_executable() -> Path:
    """The installed `nyl`: NYL_EXE, or the one next to the running Python."""
    return Path(os.environ.get("NYL_EXE", Path(sys.executable).parent / "nyl"))


def clean_environment(home: Path, configuration: str = GIT_CONFIGURATION) -> dict[str, str]:
    """Variables for a child process. `home` gets a `.gitconfig` of this text, and Terraform and Helm settings."""
    home.mkdir(parents=True, exist_ok=True)
    config = home / ".gitconfig"
    config.write_text(configuration)
    shutil.copyfile(TERRAFORM_CONFIGURATION, home / ".terraformrc")
    repositories = home / ".config/helm/repositories.yaml"
    if not repositories.exists():
        repositories.parent.mkdir(parents=True, exist_ok=True)
        repositories.write_text(HELM_REPOSITORIES)
    return {
        "PATH": f"{nyl_executable().parent}:{TOOL_PATH}",
        "HOME": str(home),
        "LANG": "C.UTF-8",
        "GIT_CONFIG_GLOBAL": str(config),
        "GIT_CONFIG_NOSYSTEM": "1",
        **KEEP_FREED_MEMORY,
    }
