"""Build the environment variables of Git processes, so that Git behaves the same wherever nyl is started.

Suppose that nyl runs in a pre-push hook, for which Git sets GIT_DIR, and that the user has enabled `fetch.prune`. With
the result of `git_environment`, nyl's Git commands do not inherit that directory, and prune nothing.

Settings are passed in Git's *command scope*. Like `git -c`, it overrides all configuration files:

    GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=fetch.prune GIT_CONFIG_VALUE_0=false

`with_config`, `without_user_config` and `with_users_hooks` each return an adjusted copy of these variables.
"""

from collections.abc import Iterable, Mapping

_INHERITED_GIT_VARIABLES = frozenset(
    {
        "GIT_SSH",
        "GIT_SSH_COMMAND",
        "GIT_SSH_VARIANT",
        "GIT_ASKPASS",
        "GIT_EXEC_PATH",
        "GIT_ALLOW_PROTOCOL",
        "GIT_PROXY_COMMAND",
        "GIT_CONFIG_GLOBAL",
        "GIT_CONFIG_SYSTEM",
        "GIT_CONFIG_NOSYSTEM",
    }
)
_INHERITED_GIT_PREFIXES = ("GIT_SSL_", "GIT_HTTP_")
_COMMAND_SCOPE_PREFIXES = ("GIT_CONFIG_COUNT", "GIT_CONFIG_KEY_", "GIT_CONFIG_VALUE_")

_NO_HOOKS = ("core.hooksPath", "/dev/null")
_OVERRIDES = (
    _NO_HOOKS,
    ("core.fsmonitor", "false"),
    ("core.quotePath", "false"),
    ("core.pager", "cat"),
    ("core.safecrlf", "false"),
    ("core.splitIndex", "false"),
    ("add.ignoreErrors", "false"),
    ("color.ui", "false"),
    ("tag.gpgSign", "false"),
    ("push.gpgSign", "false"),
    ("push.followTags", "false"),
    ("push.recurseSubmodules", "no"),
    ("push.useForceIfIncludes", "false"),
    ("push.pushOption", ""),
    ("fetch.prune", "false"),
    ("fetch.pruneTags", "false"),
    ("fetch.recurseSubmodules", "no"),
    ("fetch.writeCommitGraph", "false"),
    ("submodule.recurse", "false"),
    # Wait for another process that is packing refs. Git's defaults, 100 and 1000 ms, are too short on a busy machine.
    ("core.filesRefLockTimeout", "1000"),
    ("core.packedRefsTimeout", "10000"),
    ("gc.auto", "0"),
    ("maintenance.auto", "false"),
    ("receive.autogc", "false"),
    ("advice.addEmbeddedRepo", "false"),
)
_EXACT_CHECKOUT_SETTINGS = (
    ("core.autocrlf", "false"),
    ("core.eol", "lf"),
    ("core.attributesFile", "/dev/null"),
    ("core.excludesFile", "/dev/null"),
    ("core.symlinks", "true"),
    ("core.fileMode", "true"),
    ("core.trustctime", "true"),
)

DEFAULT_TIMEOUT = 60.0
"""The seconds after which a transfer without progress fails."""

_MIN_BYTES_PER_SECOND = 10
"""The speed below which an HTTP request counts as stalled. A server's keepalive packets stay below it."""


def git_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables for Git processes, given nyl's own.

    Of the GIT_* variables, only those for transports, TLS and configuration files are inherited. Prompts, translations
    and optional locks are turned off.

    The user's command-scope settings are kept too, but nyl's overrides come later and take precedence. They disable
    hooks, signing, pruning, implicit pushes and garbage collection.
    """
    kept = {name: value for name, value in environ.items() if not name.startswith("GIT_") or _is_inherited(name)}
    kept.update(
        LC_ALL="C",
        LANGUAGE="C",
        GIT_TERMINAL_PROMPT="0",
        GIT_OPTIONAL_LOCKS="0",
        GIT_NO_REPLACE_OBJECTS="1",
        GCM_INTERACTIVE="never",
    )
    # Every command gets a limit for stalled transfers, because in a partial clone any command can fetch objects.
    kept = low_speed_variables(int(DEFAULT_TIMEOUT)) | kept
    return with_config(kept, (*_command_scope_settings(environ), *_OVERRIDES))


def low_speed_variables(seconds: int) -> dict[str, str]:
    """Return the environment variables that end an HTTP request after it has stalled for this long."""
    return {"GIT_HTTP_LOW_SPEED_LIMIT": str(_MIN_BYTES_PER_SECOND), "GIT_HTTP_LOW_SPEED_TIME": str(seconds)}


def with_config(variables: Mapping[str, str], settings: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Append command-scope settings. Later settings take precedence."""
    result = dict(variables)
    count = int(result.get("GIT_CONFIG_COUNT", "0"))
    for name, value in settings:
        result[f"GIT_CONFIG_KEY_{count}"] = name
        result[f"GIT_CONFIG_VALUE_{count}"] = value
        count += 1
    result["GIT_CONFIG_COUNT"] = str(count)
    return result


def without_user_config(variables: Mapping[str, str]) -> dict[str, str]:
    """Disable user and system configuration and attributes, for byte-exact checkouts."""
    kept = {name: value for name, value in variables.items() if not name.startswith("GIT_CONFIG_")}
    kept.update(GIT_CONFIG_GLOBAL="/dev/null", GIT_CONFIG_NOSYSTEM="1", GIT_ATTR_NOSYSTEM="1")
    return with_config(kept, (*_OVERRIDES, *_EXACT_CHECKOUT_SETTINGS))


def with_users_hooks(variables: Mapping[str, str]) -> dict[str, str]:
    """Remove the core.hooksPath override, so that Git reports the user's hooks directory."""
    settings = [setting for setting in _command_scope_settings(variables) if setting != _NO_HOOKS]
    kept = {name: value for name, value in variables.items() if not name.startswith(_COMMAND_SCOPE_PREFIXES)}
    return with_config(kept, settings)


def _command_scope_settings(environ: Mapping[str, str]) -> list[tuple[str, str]]:
    count = environ.get("GIT_CONFIG_COUNT", "")
    if not count.isdecimal():
        return []
    pairs = [(environ.get(f"GIT_CONFIG_KEY_{n}"), environ.get(f"GIT_CONFIG_VALUE_{n}")) for n in range(int(count))]
    return [(name, value) for name, value in pairs if name and value is not None]


def _is_inherited(name: str) -> bool:
    return name in _INHERITED_GIT_VARIABLES or name.startswith(_INHERITED_GIT_PREFIXES)
