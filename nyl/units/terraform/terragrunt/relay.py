"""The program that Terragrunt runs in place of terraform or tofu. It runs the tool and records the call.

Terragrunt can skip a command, ignore its errors or replace a dependency's outputs with mocks, and still exit with code
0. The records show what happened. nyl starts this file with `--launch`, and it executes Terragrunt. Terragrunt then
starts it again for each call of the tool:

* The command that nyl requested, such as `plan`, is run and recorded in `call.json`. See `_run_requested`.
* A dependency's outputs are read once, and recorded in `outputs-*`. See `_read_dependency`.
* Any other call, including one from a hook, goes to the tool unchanged.

This file runs as a script and imports only the standard library. A shell script would drop inputs whose names contain a
hyphen.
"""

# ruff: noqa: TID251 (a separate process)

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from hashlib import sha256
from itertools import pairwise
from pathlib import Path
from typing import Any, NoReturn

SETTINGS = "NYL_TERRAGRUNT"
"""The environment variable with nyl's instructions, as a JSON object:

* `tool`, `records` and `root`: the paths of the real tool, the directory for records, and the checkout.
* `expected`: the words that identify the requested call, such as `["destroy"]`.
* `command`: the subcommand to run for that call, such as `apply`. If it is null, the call is only recorded.
* `saved_plan`: for an apply, the keyword arguments of `for_saved_plan`.
* `generated`: globs for the generated files that must be the same for a plan and its apply.
* `variable_options`: for an apply that Terragrunt runs without the plan's path, the keyword arguments of
  `with_plan_file`.
"""
UNIT_LIBRARY_PATH = "NYL_UNIT_LIBRARY_PATH"
"""Set if LD_LIBRARY_PATH was changed to start Python. Contains `=` and the unit's value, if the unit has one."""
LAUNCH = "--launch"
CACHE = ".terragrunt-cache"
CALL = "call.json"
"""The record of the requested call. `_describe` lists its fields."""
OUTPUTS = "outputs-"
"""The prefix of a dependency's record, which contains its directory, a NUL byte and the text of `output -json`."""
_DEPENDENCY_INIT = ["init", "-get=false"]
"""The call with which Terragrunt prepares to read a dependency's outputs."""
_PLAN_RECORD = "plan.json"
"""The record of the last `plan`, which an apply is checked against."""
_INPUT_PREFIXES = ("TF_VAR_", "TF_WORKSPACE")
"""The prefixes of the environment variables that must be the same for a plan and its apply."""
VAR_FILES = ("terraform.tfvars", "terraform.tfvars.json", "*.auto.tfvars", "*.auto.tfvars.json")
_LOGIN = re.compile(
    r"assume_role\w*|role_arn|profile|(access|secret)_key|(access_)?token|credentials|impersonate_service_account\w*"
    r"|client_(id|secret)|username|password"
)
"""The settings of a provider or backend that select who logs in, and not what is deployed."""
_TAKES_VALUE = re.compile(
    r"--?(backup|deprecation|json-into|lock-timeout|parallelism|replace|state(-out)?|(exclude|target|var)(-file)?)"
)
"""The options whose value can be a separate word, as in `-parallelism 2`."""
_TOOL_STDOUT = 9
"""The descriptor on which the tool writes to nyl. The stdout of Terragrunt and its hooks goes to stderr."""


def main(arguments: list[str]) -> int:
    """Start Terragrunt, or run one of its calls of the tool."""
    _restore_library_path()
    if arguments[:1] == [LAUNCH]:
        os.dup2(1, _TOOL_STDOUT)
        os.dup2(2, 1)
        _exec(arguments[1:])
    settings = json.loads(os.environ[SETTINGS])
    is_from_hook = "TG_CTX_HOOK_NAME" in os.environ
    if not is_from_hook:
        if arguments[:2] in (_DEPENDENCY_INIT, ["output", "-json"]):
            return _read_dependency(settings, arguments)
        if arguments[:1] == settings["expected"][:1] and set(arguments).issuperset(settings["expected"]):
            return _run_requested(settings, arguments[1:])
    return _exec([settings["tool"], *arguments])


def _restore_library_path() -> None:
    """Restore the unit's LD_LIBRARY_PATH for the tool and hooks. Python's OpenSSL could break `ssh`, for example."""
    saved = os.environ.pop(UNIT_LIBRARY_PATH, None)
    if saved:
        os.environ["LD_LIBRARY_PATH"] = saved.removeprefix("=")
    elif saved is not None:
        os.environ.pop("LD_LIBRARY_PATH", None)


def _exec(argv: list[str]) -> NoReturn:
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores SIGPIPE, and the program would inherit that.
    os.execv(argv[0], argv)


def _run_requested(settings: dict[str, Any], arguments: list[str]) -> int:
    """Record the call, run the tool and add its exit code. An apply with other settings than its plan does not run."""
    file = Path(settings["records"], CALL)
    command = settings["command"]
    call = _describe(arguments, settings["root"], settings["generated"])
    if command == "plan":
        file.with_name(_PLAN_RECORD).write_text(json.dumps(call), "utf-8")
    elif "saved_plan" in settings:
        plan = json.loads(file.with_name(_PLAN_RECORD).read_bytes())
        if "variable_options" in settings:
            call = with_plan_file(call, plan, **settings["variable_options"])
        call = for_saved_plan(call, plan, **settings["saved_plan"])
    file.write_text(json.dumps(call), "utf-8")
    if call["unplanned"] or call["by_command"]:
        return 1
    argv = [settings["tool"], command, *call["arguments"]]
    # nyl signals the whole process group, including the tool. Terragrunt also forwards the signal to this process.
    # Passing that on as a second signal would make the tool exit without saving state.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    status = subprocess.call(argv, stdout=_TOOL_STDOUT, env=call["variables"]) if command else 0
    if command == "plan" and status in (0, 2):  # With `-detailed-exitcode`, 2 is a plan with changes.
        copy_plan(arguments, Path.cwd(), Path(settings["root"]))
    file.write_text(json.dumps({**call, "status": status}), "utf-8")
    return status


def copy_plan(arguments: list[str], directory: Path, root: Path) -> None:
    """Copy the saved plan to each `-out` path from `extra_arguments`, so that hooks find it there.

    The tool writes only to the last `-out`, which is nyl's. A path outside the checkout is skipped, because a plan
    contains secrets and could be applied later.
    """
    joined = (f"{word}={value}" if word in ("-out", "--out") else word for word, value in pairwise([*arguments, ""]))
    paths = [directory / word.partition("=")[2] for word in joined if word.startswith(("-out=", "--out="))]
    for path in paths[:-1]:
        if path.resolve().is_relative_to(root):
            with suppress(OSError):  # only a hook needs the copy, and it reports a missing file
                shutil.copyfile(paths[-1], path)


def _describe(arguments: list[str], root: str, generated: Iterable[str]) -> dict[str, Any]:
    """Return the record of a call. `status` becomes the tool's exit code, and `for_saved_plan` fills the two lists."""
    directory = Path.cwd()
    return {
        "directory": str(directory),
        "arguments": arguments,
        "variables": with_relative_paths(os.environ, root, str(directory)),
        "files": {name: sha256(content).hexdigest() for name, content in _read(VAR_FILES).items()},
        "generated": {name: sha256(without_logins(text)).hexdigest() for name, text in _read(generated).items()},
        "unplanned": [],
        "by_command": [],
        "status": None,
    }


def _read(globs: Iterable[str]) -> dict[str, bytes]:
    return {str(file): file.read_bytes() for pattern in globs for file in Path().glob(pattern) if file.is_file()}


def without_logins(content: bytes) -> bytes:
    """Drop the lines of a generated file that deploy nothing: logins such as `assume_role`, and top-level comments."""
    kept = []
    blocks: list[str] = []  # the first word of each line whose brace is still open
    for line in content.splitlines():
        word = re.split(rb"[^\w-]", line.strip())[0].decode()
        outermost, *inner = [*blocks, word]
        is_settings = outermost in ("provider", "terraform")
        is_login = is_settings and "default_tags" not in inner and any(map(_LOGIN.fullmatch, inner))
        # Inside a resource, such a line may be part of a heredoc.
        is_filler = (is_settings or not blocks) and line.strip()[:1] in (b"", b"#")
        if not (is_login or is_filler):
            kept.append(line)
        opened = 0 if is_filler else line.count(b"{") - line.count(b"}")
        blocks = blocks[:opened] if opened < 0 else blocks + [word] * opened
    return b"\n".join(kept)


def with_relative_paths(variables: Mapping[str, str], root: str, directory: str) -> dict[str, str]:
    """Make the checkout's paths in input variables relative to `directory`, so that they are the same in every run."""
    absolute = re.compile(rf"(?<![\w./-]){re.escape(root)}(?![\w.-])")
    relative = os.path.relpath(root, directory)
    inputs = {name: absolute.sub(relative, value) for name, value in variables.items() if name.startswith("TF_VAR_")}
    return {**variables, **inputs}


def with_plan_file(
    call: Mapping[str, Any], plan: Mapping[str, Any], *, appended: list[str], names: list[str]
) -> dict[str, Any]:
    """Check the variable options of an apply against those of its plan, and replace them with `appended`.

    `appended` has nyl's variable options and the plan's path. The variables in `names` are compared. A variable file
    that only the plan has is accepted, because teams that save plans commonly pass their files only to `plan`.
    """
    words = joined_variable_options(call["arguments"])
    planned = joined_variable_options(plan["arguments"])
    differing = [name for name in names if _assignment(words, name) != _assignment(planned, name)]
    differences = [f"the variable `{name}`" for name in differing]
    files = (word.partition("=")[2] for word in words if word.startswith("-var-file=") and word not in planned)
    differences += [f"the variable file {Path(file).name}" for file in files]
    kept = [word for word in words if not word.startswith(("-var=", "-var-file="))]
    return {**call, "arguments": [*kept, *appended], "by_command": differences}


def joined_variable_options(words: Iterable[str]) -> list[str]:
    """Write each variable option as one word, such as `-var=a=1` for `-var a=1`."""
    joined: list[str] = []
    for word in words:
        if joined[-1:] in (["-var"], ["-var-file"]):
            joined[-1] += f"={word}"
        else:
            joined.append(word)
    return joined


def _assignment(words: list[str], name: str) -> list[str]:
    """Return the `-var` option that takes effect for a variable, if there is one."""
    return [word for word in words if word.startswith(f"-var={name}=")][-1:]


def for_saved_plan(
    call: Mapping[str, Any],
    plan: Mapping[str, Any],
    *,
    is_teardown: bool,
    is_rollback: bool,
    shared: list[str],
    options: list[str],
    by_command: list[str],
    ephemeral: list[str],
) -> dict[str, Any]:
    """Check the record of an apply against that of its plan, and return it with the plan's input variables.

    If `TF_VAR_size` differs between the two, the result's `unplanned` is `["TF_VAR_size"]`, which stops the apply.
    Variable files and the command-line options named in `options`, such as `target`, are compared too.

    The variables in `shared` are not compared. One `extra_arguments` block sets them for both commands, and a value
    such as a token can differ each time.

    The variables in `by_command` and the generated files are computed from Terragrunt's command. Their differences are
    listed in the result's `by_command`, and stop the apply too, except in a rollback, which restores what was
    deployed, and cannot edit its commit. The variables in `ephemeral` keep the apply's values.
    """
    apply_inputs = _inputs(call)
    plan_inputs = _inputs(plan)
    # For a saved plan, Terragrunt removes the `-var` of `-var a=1` but leaves `a=1`. `kept` omits such stray values.
    *words, plan_file = call["arguments"]
    kept = [word for before, word in pairwise(["", *words]) if word.startswith("-") or _TAKES_VALUE.fullmatch(before)]

    compared_names = sorted({*apply_inputs, *plan_inputs} - {*shared, *by_command, *ephemeral})
    unplanned = [name for name in compared_names if apply_inputs.get(name) != plan_inputs.get(name)]
    unplanned += [name for name, digest in sorted(call["files"].items()) if digest != plan["files"].get(name)]
    stray_values = [word for word in words if word not in kept]
    if any(value not in plan["arguments"] for value in stray_values):
        unplanned.append("a `-var` or `-var-file` option")
    for name in options:
        if _option_values(call, "apply", name) - _option_values(plan, "plan", name):
            unplanned.append(f"`-{name}` in TF_CLI_ARGS")

    changed = (name for name in by_command if apply_inputs.get(name) != plan_inputs.get(name))
    differences = [f"the variable `{name.removeprefix('TF_VAR_')}`" for name in changed]
    differences += [f"the file {name}" for name in _changed_files(plan["generated"], call["generated"])]

    other_variables = {name: value for name, value in call["variables"].items() if name not in apply_inputs}
    own_inputs = {name: value for name, value in apply_inputs.items() if name in ephemeral}
    # A teardown is never stopped: its deployed configuration cannot be edited, and its plan has the deployed variables.
    return {
        **call,
        "arguments": [*kept, plan_file],
        "variables": other_variables | plan_inputs | own_inputs,
        "unplanned": [] if is_teardown else unplanned,
        "by_command": [] if is_teardown or is_rollback else call["by_command"] + differences,
    }


def _changed_files(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Compare digests by file name. A variable file may be meant for the plan alone, so it may disappear."""
    names = {*after, *(name for name in before if ".tfvars" not in name)}
    return sorted(name for name in names if before.get(name) != after.get(name))


def _inputs(call: Mapping[str, Any]) -> dict[str, str]:
    return {name: value for name, value in call["variables"].items() if name.startswith(_INPUT_PREFIXES)}


def _option_values(call: Mapping[str, Any], command: str, option: str) -> set[str]:
    """Return an option's values in TF_CLI_ARGS and a plan's arguments: `a` for `-target=a`, and "" for a switch."""
    added = (call["variables"].get(name, "") for name in ("TF_CLI_ARGS", f"TF_CLI_ARGS_{command}"))
    words = " ".join([*added, *(call["arguments"] if command == "plan" else ())])
    unquoted = re.sub("[\"']", "", words)
    # Matches `-target=a`, `--target a`, or the option without a value.
    return set(re.findall(rf"(?:^| )--?{option}(?:[= ]+([^- ]\S*)|(?= |$))", unquoted))


def _read_dependency(settings: dict[str, Any], arguments: list[str]) -> int:
    """Read each dependency's outputs once, so that `init`, `plan` and `apply` use the same values."""
    directory = Path.cwd()
    unit_directory = str(directory).rpartition(f"/{CACHE}/")[0] or str(directory)
    # `vpc/.terragrunt-cache/123` is temporary, so the key is `vpc`. For `x/.terragrunt-cache/a/b`, the key is the whole
    # path, because `x/.terragrunt-cache` may be a `download_dir` that several dependencies share.
    is_temporary = directory.parent.name == CACHE
    key = sha256(os.fsencode(unit_directory if is_temporary else directory)).hexdigest()
    file = Path(settings["records"], OUTPUTS + key)
    if arguments[:2] == _DEPENDENCY_INIT:
        return 0 if file.exists() else _exec([settings["tool"], *arguments])
    if not file.exists():
        result = subprocess.run([settings["tool"], *arguments], stdout=subprocess.PIPE, check=False)
        if result.returncode != 0:
            return result.returncode
        draft = file.with_name(f"draft-{os.getpid()}")
        draft.write_bytes(os.fsencode(unit_directory) + b"\0" + result.stdout)
        draft.replace(file)
    sys.stdout.buffer.write(file.read_bytes().partition(b"\0")[2])
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # exit without a traceback
    sys.exit(main(sys.argv[1:]))
