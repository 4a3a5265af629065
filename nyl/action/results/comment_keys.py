"""Choose the key of a step's pull request comment. A later comment with the same key replaces it."""

from collections.abc import Mapping
lazy import hashlib

from nyl.action.inputs import ActionInputs, Command

_KEPT_KEY_LENGTH = 120
"""How much of a long comment key is kept, before a hash. The result stays below a key's maximum length."""


def base_key(inputs: ActionInputs) -> str:
    """Return the input `comment-key`, or else the command with its PromotionPath or environments: `plan dev`."""
    if inputs.comment_key:
        return inputs.comment_key
    folder = [] if inputs.working_directory == "." else [inputs.working_directory]
    selection = [inputs.path] if inputs.path else [*inputs.environments, *inputs.selectors, *inputs.groups]
    return _shortened(" ".join([inputs.command.value, *selection, *folder]))


def step_key(inputs: ActionInputs, environ: Mapping[str, str]) -> str:
    """Return the key of a step's comment.

    The key of a deployment's result includes the run and the attempt, so that no later run replaces that comment.
    """
    key = base_key(inputs)
    if inputs.command not in (Command.RECONCILE, Command.TEARDOWN, Command.WAIT):
        return key
    # A `comment-key` input may have the maximum length, which leaves no room for the suffix.
    return f"{_shortened(key)} {environ.get('GITHUB_RUN_ID', '')}.{environ.get('GITHUB_RUN_ATTEMPT', '')}"


def _shortened(key: str) -> str:
    if len(key) <= _KEPT_KEY_LENGTH:
        return key
    return f"{key[:_KEPT_KEY_LENGTH]}#{hashlib.sha256(key.encode()).hexdigest()[:16]}"
