"""Install the relay, the Python script that Terragrunt runs in place of terraform or tofu.

tofu              a copy of `relay.py` that starts with `#!/usr/bin/env nyl-python`
bin/nyl-python    starts nyl's own interpreter, whose path may contain spaces, which a shebang does not allow
"""

import os
import shlex
import shutil
import sys
import sysconfig
from pathlib import Path

from nyl.units.terraform.terragrunt import relay

_PYTHON = "nyl-python"


def install_relay(script: Path, bin_directory: Path) -> None:
    """Write the relay to `script`. It runs only with the new `bin_directory` on PATH. Raises OSError."""
    bin_directory.mkdir(mode=0o700, parents=True)
    install_python(bin_directory / _PYTHON)
    script.write_bytes(f"#!/usr/bin/env {_PYTHON}\n".encode() + Path(relay.__file__).read_bytes())
    script.chmod(0o700)


def install_python(command: Path) -> None:
    """Create a command that starts nyl's interpreter in a unit's environment. Raises OSError."""
    python = os.path.realpath(sys.executable)
    libraries = _moved_libraries()
    bash = shutil.which("bash", path=os.defpath)
    if libraries is None or bash is None:
        command.symlink_to(python)
        return
    # A moved Python needs LD_LIBRARY_PATH. The script saves the unit's value, which the relay restores.
    # `${X+=$X}` gives `=VALUE` if X is set and nothing otherwise, which tells an empty value from an unset one.
    # Unlike sh, Bash keeps variables with a hyphen, such as `TF_VAR_my-name`. With -p, it ignores BASH_ENV.
    script = (
        f"#!{bash} -p\n"
        f'export {relay.UNIT_LIBRARY_PATH}="${{LD_LIBRARY_PATH+=$LD_LIBRARY_PATH}}"\n'
        f'export LD_LIBRARY_PATH={shlex.quote(str(libraries))}"${{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}}"\n'
        f'exec {shlex.quote(python)} "$@"\n'
    )
    command.write_bytes(os.fsencode(script))
    command.chmod(0o700)


def _moved_libraries() -> Path | None:
    """Return libpython's directory if Python was moved after its build, as by setup-python on a self-hosted runner."""
    libraries = Path(sys.base_prefix, "lib").resolve()
    built_for = Path(sysconfig.get_config_var("LIBDIR") or libraries).resolve()
    if libraries != built_for and any(libraries.glob("libpython*.so*")):
        return libraries
    return None
