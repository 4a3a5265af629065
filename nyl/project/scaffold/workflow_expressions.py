"""Write the YAML values and GitHub expressions that the workflow templates insert.

One job deploys any environment, so a setting that differs between environments becomes an expression:

    runs-on: ${{ fromJSON(inputs.environment == 'prod' && '"gpu"' || '"ubuntu-latest"') }}

Here, `environment_expression` is `inputs.environment`. It is None for a job that has no per-environment settings.
"""

import json
import re
from collections.abc import Mapping
from itertools import chain

from nyl.project.github_settings import GitHubSettings, Runner

_EXPRESSION = re.compile(r"\$\{\{((?:'[^']*'|[^'])*?)\}\}")
"""A `${{ }}` and its content. A `}}` inside a quoted string does not end it."""
_NEEDS_NO_QUOTES = re.compile(r"(?!(?:y|n|yes|no|on|off|true|false|null)$)[a-z_][\w./-]*", re.ASCII | re.IGNORECASE)


def runs_on(settings: GitHubSettings, environment_expression: str | None) -> str:
    """Return a job's `runs-on`. If environments have different runners, it is an expression that selects one."""
    environments = settings.environments if environment_expression else {}
    overrides = {name: section.runner for name, section in environments.items() if section.runner}
    default = _runner_value(settings.runner)
    if not overrides:
        return _yaml_scalar(default) if isinstance(default, str) else _json(default)
    choices = [
        f"{environment_expression} == {string_literal(name)} && {_json_expression(_runner_value(runner))}"
        for name, runner in overrides.items()
    ]
    return _expression(f"fromJSON({' || '.join([*choices, _json_expression(default)])})")


def job_env(settings: GitHubSettings, environment_expression: str | None) -> dict[str, str]:
    """Return a job's `env`, such as `{"TOKEN": "${{ secrets.TOKEN }}"}`.

    A variable that only other environments have evaluates to ''. NYL_ACTION_PASSED lists all the names, so that the
    Action can unset the empty ones.
    """
    shared = settings.passed()  # for example, {"TOKEN": "secrets.TOKEN"}
    environments = settings.environments if environment_expression else {}
    by_environment = {name: settings.passed(name) for name in environments}
    variable_names = dict.fromkeys(chain(shared, *by_environment.values()))
    env = {}
    for variable in variable_names:
        shared_source = shared.get(variable)
        overrides = {
            name: sources[variable]
            for name, sources in by_environment.items()
            if sources.get(variable) != shared_source
        }
        env[variable] = _expression(_source_expression(environment_expression or "", overrides, shared_source))
    if env:
        env["NYL_ACTION_PASSED"] = _yaml_scalar(" ".join(env))
    return {_yaml_scalar(name): value for name, value in env.items()}


def branch_filter(branch: str) -> str:
    """Escape `+` and `!` for `on.push.branches`. Git forbids the other wildcard characters in branch names."""
    return _yaml_scalar(re.sub(r"[+!]", r"\\\g<0>", branch))


def verbatim_scalar(value: str) -> str:
    """Return a YAML scalar that GitHub does not evaluate."""
    return _expression(string_literal(value)) if "${{" in value else _yaml_scalar(value)


def string_literal(value: str) -> str:
    """Quote a string for use inside a GitHub expression."""
    return "'" + value.replace("'", "''") + "'"


def _json_expression(value: object) -> str:
    """Return a GitHub expression that evaluates to a value's JSON text.

    Expressions cannot be nested, so `gpu-${{ vars.SIZE }}` becomes `format('"gpu-{0}"', vars.SIZE)`.
    """
    parts = _EXPRESSION.split(_json(value))  # alternates between text and the content of a `${{ }}`
    if len(parts) == 1:
        return string_literal(parts[0])
    texts = [re.sub(r"[{}]", r"\g<0>\g<0>", text) for text in parts[::2]]  # `format` needs doubled braces
    # Put `{0}`, `{1}` and so on between the texts, and undo the JSON escapes in the expressions that fill them.
    template = "".join(f"{text}{{{number}}}" for number, text in enumerate(texts[:-1])) + texts[-1]
    arguments = (json.loads(f'"{source}"').strip() for source in parts[1::2])
    return f"format({string_literal(template)}, {', '.join(arguments)})"


def _runner_value(runner: Runner) -> object:
    if runner.group is not None:
        return {"group": runner.group, **({"labels": runner.labels} if runner.labels else {})}
    return runner.labels[0] if len(runner.labels) == 1 else runner.labels


def _source_expression(environment_expression: str, overrides: Mapping[str, str], shared: str | None) -> str:
    """Return an expression such as `ENV == 'prod' && secrets.PROD_TOKEN || ENV != 'prod' && secrets.TOKEN || ''`.

    Without the `!=` test, an empty PROD_TOKEN would fall back to the credential of the other environments.
    """
    if shared and not overrides:
        return shared
    choices = [f"{environment_expression} == {string_literal(name)} && {source}" for name, source in overrides.items()]
    if shared:
        choices.append(
            " && ".join([*(f"{environment_expression} != {string_literal(name)}" for name in overrides), shared])
        )
    return " || ".join([*choices, "''"])


def _expression(text: str) -> str:
    """Return `${{ TEXT }}` as a YAML scalar, quoted if necessary."""
    expression = f"${{{{ {text} }}}}"
    return _json(expression) if re.search(r": | #|[^ -~]", text) else expression


def _yaml_scalar(value: str) -> str:
    return value if _NEEDS_NO_QUOTES.fullmatch(value) else _json(value)


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
