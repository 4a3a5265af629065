"""Shell scripts that replace third-party actions under act and on GitHub's runner, which have no network.

They read the variables PYTHON, TOFU and ARTIFACTS, and optionally INSTALLED_NYL.
"""

import json
import sys

SCRIPTS = {
    # Installing nyl in every job would take too long, so this can also put the nyl of the tests in its place.
    "actions/setup-python": """
        [ -n "$INSTALLED_NYL" ] || exit 0
        action=.github/actions/nyl
        venv=$RUNNER_TEMP/nyl-$("$PYTHON" -I $action/scripts/action_digest.py $action)
        mkdir -p "$venv/bin" && ln -sf "$INSTALLED_NYL" "$venv/bin/nyl"
    """,
    "actions/cache/restore": "true",
    "actions/cache/save": "true",
    "actions/upload-artifact": """
        if [ ! -e "${{ inputs.path }}" ] && [ "${{ inputs.if-no-files-found }}" = ignore ]; then exit 0; fi
        mkdir -p "$ARTIFACTS/${{ inputs.name }}"
        find "${{ inputs.path }}" -type f -exec cp {} "$ARTIFACTS/${{ inputs.name }}" \\;
    """,
    "actions/download-artifact": 'cp -r "$ARTIFACTS/${{ inputs.name }}" "${{ inputs.path }}"',
    "opentofu/setup-opentofu": 'dirname "$TOFU" >> "$GITHUB_PATH"',
}
_INPUTS = (
    *("persist-credentials", "ref"),
    *("python-version", "update-environment"),
    *("key", "restore-keys"),
    *("name", "path", "if-no-files-found", "overwrite"),
    *("tofu_version", "tofu_wrapper"),
    *("role-to-assume", "aws-region"),
)
"""GitHub's runner warns about an input that an action does not declare."""


def composite_action(script: str) -> str:
    """Return an action.yml that runs a script."""
    action = {
        "inputs": {name: {} for name in _INPUTS},
        "outputs": {"python-path": {"value": sys.executable}},
        "runs": {"using": "composite", "steps": [{"shell": "bash", "run": script}]},
    }
    return json.dumps(action)
