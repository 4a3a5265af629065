"""Rank a workflow's jobs by how likely they are to deploy.

A job has the highest rank of its commands and actions:

    tofu fmt -check || echo "Run tofu fmt to apply the style"    FORMATS
    tofu validate                                                CHECKS
    ./scripts/ship.sh                                            RUNS_SCRIPT
    npm run deploy                                               DEPLOYS
    aws-vault exec prod -- tofu apply                            APPLIES

Scripts and makefiles are not read, so only their names count: `./lint.sh` checks, and `make apply` applies.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from enum import IntEnum, auto
from itertools import pairwise

from nyl.project.scaffold.workflow_steps import WorkflowStep


class JobRank(IntEnum):
    """What a job or a command does, from the least to the most likely to deploy."""

    FORMATS = auto()
    CHECKS = auto()
    UNKNOWN = auto()
    RUNS_SCRIPT = auto()
    PLANS = auto()
    DEPLOYS = auto()
    APPLIES = auto()


_RANK_BY_WORD = {
    "apply": JobRank.APPLIES,
    "plan": JobRank.PLANS,
    "deploy": JobRank.DEPLOYS,
    **dict.fromkeys(("fmt", "format", "hclfmt"), JobRank.FORMATS),
    **dict.fromkeys(("check", "init", "lint", "test", "tflint", "validate"), JobRank.CHECKS),
}
"""The first entry that a name contains decides, so `fmt-check` formats."""
_TOOLS = ("terraform", "terragrunt", "tofu")
_SCRIPT_RUNNERS = ("bash", "just", "make", "pwsh", "python", "python3", "sh", "task")
_OPTION = re.compile(r"(?<!\S)(?:-C \S+|-\S+|\w+=\S*)")
"""An argument of a script runner that names no script or target, such as `-C infra` or `STAGE=prod`."""
_UTILITY = re.compile(r"\[+|cat|cd|done|echo|esac|exit|export|false|fi|for|git|grep|ls|printf|set|tee|test|true")
"""Commands that say nothing about a job, whatever their arguments."""
_COMMAND_INPUT = re.compile(r"(?:action|args|cmd|command|mode|operation)s?$")
"""The name of an action's input that selects what it runs, such as `tg_command`."""
_TEXT = re.compile(
    r"""
    <<-?\s*["']?(?P<end>\w+).*?\n\s*(?P=end)\b      # a here-document
    | (?<!\S)\#[^\n]*                               # a comment
    | \\\n                                          # a line continuation
    | '[^']*' | "(?:\\.|[^"\\])*"
    """,
    re.DOTALL | re.VERBOSE,
)
_EXPANSION = re.compile(r"\$\{\{.*?\}\}|\$\{\w+\}")
_REDIRECTION = re.compile(r"[\d&]?>+&?[ \t]*[^\s;|&)]+")
_BEFORE_PROGRAM = re.compile(r"^\s*(?:(?:!|do|elif|else|env|if|sudo|then|time|until|while|\w+=\S*)(?:\s+|$))*")


def job_rank(steps: Sequence[WorkflowStep]) -> JobRank:
    """Return the highest rank of a job's commands and actions."""
    return max((rank for step in steps for rank in _step_ranks(step) if rank), default=JobRank.UNKNOWN)


def _step_ranks(step: WorkflowStep) -> Iterator[JobRank | None]:
    yield _name_rank(step.action)
    yield from (_name_rank(value) for name, value in step.inputs.items() if _COMMAND_INPUT.search(name))
    yield from map(_command_rank, _commands(step.script))


def _command_rank(words: Sequence[str]) -> JobRank | None:
    program, *arguments = words
    if _UTILITY.fullmatch(program):
        return None
    name = posixpath.basename(program)
    if name in _SCRIPT_RUNNERS:
        targets = _OPTION.sub("", " ".join(arguments)).split()
        return max((_name_rank(target) or JobRank.RUNS_SCRIPT for target in targets), default=JobRank.RUNS_SCRIPT)
    if name not in _TOOLS and ("/" in program or program.startswith("$")):
        non_paths = (word for word in arguments if "/" not in word)
        return _name_rank(" ".join([name, *non_paths])) or JobRank.RUNS_SCRIPT
    if any(word in _TOOLS for word in (name, *arguments)):  # a wrapper such as `aws-vault` may come first
        subcommand = next((_RANK_BY_WORD[word] for word in arguments if word in _RANK_BY_WORD), None)
        has_variable = any(word.startswith("$") for word in arguments)  # such as `tofu $ACTION`
        return subcommand or (JobRank.RUNS_SCRIPT if has_variable else None)
    return _RANK_BY_WORD.get(program) or _task_rank(arguments)


def _task_rank(arguments: Sequence[str]) -> JobRank:
    """Rank another program by its task, as in `npm run deploy`. A subcommand, as in `firebase deploy`, is no task."""
    tasks = (task for verb, task in pairwise(arguments) if verb == "run")
    return JobRank.DEPLOYS if JobRank.DEPLOYS in map(_name_rank, tasks) else JobRank.UNKNOWN


def _name_rank(name: str) -> JobRank | None:
    """Return the rank that a name such as `dflook/tofu-apply` or `lint.sh` suggests."""
    words = re.findall(r"[a-z]+", name)
    return next((rank for word, rank in _RANK_BY_WORD.items() if word in words), None)


def _commands(script: str) -> Iterator[list[str]]:
    """Yield the words of each command in a shell script, without messages, comments and redirections."""
    code = _REDIRECTION.sub("", _TEXT.sub(_code_in, _EXPANSION.sub("$VALUE", script)))
    for command in re.split(r"\$\(|[\n;&|(){}`]", code):
        if words := _BEFORE_PROGRAM.sub("", command).split():
            yield words


def _code_in(text: re.Match[str]) -> str:
    """Return the part of a match of `_TEXT` that may run: a single quoted word, or the commands in `"$(...)"`."""
    if word := re.fullmatch(r"""["']([\w$./=-]+)["']""", text[0]):
        return word[1]
    return "".join(re.findall(r"\$\([^)]*\)", text[0])) if text[0].startswith('"') else ""
