"""The entry point of `python -m nyl`."""

import runpy
import sys

if __name__ == "__main__":
    # `-m` puts the working directory first, where a project's `secrets.py` or `yaml.py` would replace a library.
    if not sys.flags.safe_path:
        del sys.path[0]
    runpy.run_module("nyl.cli.main", run_name="__main__")
