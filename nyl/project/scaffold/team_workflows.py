"""Inspect the team's own workflows, mainly to check that nyl's generated ones can call the one in `github.needs`.

With `needs = "ci.yml"` under `[github]` in nyl.toml, these chains of calls run ci.yml before a deployment:

    a merge        `push`                 nyl-reconcile -> ci.yml
    an approval    `workflow_dispatch`    nyl-approve -> nyl-reconcile -> ci.yml

GitHub validates every called workflow before it starts a run, so one that cannot be called stops all deployments.
`files` has the YAML files under `.github`, by path. They are parsed into PyYAML's nodes, which have line numbers.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import PurePosixPath

import yaml
from yaml import MappingNode, Node, ScalarNode, SequenceNode

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, NylErrors
from nyl.core.text import enumerated, suggest
from nyl.project.scaffold.generated_files import WORKFLOWS
from nyl.project.scaffold.workflow_templates import combined_permissions

_DIRECTORY = ".github/workflows"
_LOADER = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_SCOPE = re.compile(r"[a-z]+(-[a-z]+)*")
_TRUE = re.compile(r"true|\$\{\{\s*true\s*\}\}", re.IGNORECASE)
_EXPRESSION = re.compile(r"\$\{\{.*?\}\}", re.DOTALL)
_EVENT_TEST = re.compile(
    r"""
    github\.event_name \s*[=!]=\s* '\w+'    # github.event_name == 'push'
    | '\w+' \s*[=!]=\s* github\.event_name  # 'push' != github.event_name
    | contains\( \s* (?:fromJSON\('[^']*'\)|'[^']*') \s*,\s* github\.event_name \s* \)  # contains(LIST, EVENT)
    | (?:contains|startsWith)\( \s* github\.event_name \s*,\s* '\w+' \s* \)             # startsWith(EVENT, 'push')
    """,
    re.IGNORECASE | re.VERBOSE,
)
_CALLING_EVENTS = ("push", "workflow_dispatch", "workflow_call")


def called_permissions(files: Mapping[str, bytes], name: str, setting: Location) -> dict[str, str]:
    """Check a workflow, and return the permissions to grant it. Raises NYL-WORKFLOW-NEEDS with all problems."""
    own = _team_workflows(files)
    if name not in own:
        message = f"`github.needs` refers to {name}, which is not one of your workflows in {_DIRECTORY}."
        fix = f"remove the setting, or correct it: {suggest(name, own, 'workflow')}"
        raise NylError(Code.WORKFLOW_NEEDS, message, fix, location=setting)
    problems = list[Diagnostic]()
    permissions = _CallCheck(own, (name,), problems).run(caller=None)
    if problems:
        ordered = sorted(dict.fromkeys(problems), key=_position)
        raise NylErrors(NylError(each.code, each.message, each.fix, location=each.location) for each in ordered)
    return permissions


def push_workflows(files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the file names of the team's workflows that run when a branch is pushed."""
    for name, content in _team_workflows(files).items():
        with suppress(yaml.YAMLError):
            events = _at(yaml.compose(content, _LOADER), "on")
            filters = {key.removesuffix("-ignore") for key in _names(_at(events, "push"))}
            is_only_for_tags = "tags" in filters and "branches" not in filters
            if "push" in _names(events) and not is_only_for_tags:
                yield name


def missing_permissions(requested: Mapping[str, str], granted: Mapping[str, str]) -> list[str]:
    """Return the `requested` permissions that `granted` does not cover, as in "`contents: write`"."""
    return [f"`{scope}: {level}`" for scope, level in requested.items() if granted.get(scope) not in (level, "write")]


def _team_workflows(files: Mapping[str, bytes]) -> dict[str, bytes]:
    paths = (PurePosixPath(path) for path in files if path not in WORKFLOWS)
    return {path.name: files[str(path)] for path in paths if str(path.parent) == _DIRECTORY}


def _position(problem: Diagnostic) -> tuple[str, int]:
    return (problem.location.file, problem.location.line or 0) if problem.location else ("", 0)


class _CallCheck:
    """Checks that a workflow can be called, and likewise each local workflow that it calls. Appends to `problems`.

    `chain` ends with the workflow to check. It is `("ci.yml", "lint.yml")` for a lint.yml that ci.yml calls.
    """

    def __init__(self, workflows: Mapping[str, bytes], chain: tuple[str, ...], problems: list[Diagnostic]) -> None:
        self._workflows = workflows
        self._chain = chain
        self._problems = problems
        self._name = chain[-1]

    def run(self, caller: Node | None) -> dict[str, str]:
        """Return the permissions that the workflow requests. `caller` is the calling job, or None if nyl calls it."""
        workflow = self._parse()
        if workflow is None:
            return {}
        self._check_trigger(workflow, caller)
        for mapping in _mappings(workflow):
            self._check_keys(mapping)
            self._check_event_tests(mapping, workflow)
        jobs = [job for _, job in _entries(_at(workflow, "jobs"))]
        for workflow_or_job in (workflow, *jobs):
            self._check_cancellation(workflow_or_job)
        for job in jobs:
            self._check_dependencies(job, workflow)
            self._check_nested_call(job, workflow)
        if caller is None:
            self._check_explicit_permissions(workflow)
        return combined_permissions(*(self._permissions(_at(each, "permissions")) for each in (workflow, *jobs)))

    def _parse(self) -> Node | None:
        try:
            workflow: Node | None = yaml.compose(self._workflows[self._name], _LOADER)
        except yaml.YAMLError as error:
            mark = getattr(error, "problem_mark", None)
            problem = getattr(error, "problem", None) or "it is not UTF-8 text"
            self._add(mark.line + 1 if mark else 1, f"{self._name} is not valid YAML: {problem}.", "correct the file")
            return None
        if not _entries(_at(workflow, "jobs")):
            self._add(1, f"{self._name} has no jobs.", "add a job under `jobs`")
            return None
        return workflow

    def _check_trigger(self, workflow: Node, caller: Node | None) -> None:
        events = _at(workflow, "on")
        names = _names(events)
        if "workflow_call" not in names:
            fix = "add `workflow_call:` under `on`"
            if not isinstance(events, MappingNode):
                fix = f"write `on: [{', '.join([*names, 'workflow_call'])}]`"
            if "push" in names:
                fix += ", and remove `push` unless other branches or tags need it"
            self._add(_key_line(workflow, "on"), f"{self._name} has no `workflow_call` trigger.", fix)
        passed = {name.lower() for name in _names(_at(caller, "with"))}
        for key, declared in _entries(_at(events, "workflow_call", "inputs")):
            if _is_true(_at(declared, "required")) and _text(key).lower() not in passed:
                message = f"{self._name} requires the input `{_text(key)}`, which its caller does not pass."
                self._add(_key_line(declared, "required"), message, "remove `required`, and give the input a `default`")

    def _check_keys(self, mapping: Node) -> None:
        seen = set[str]()
        for key, _ in _entries(mapping):
            if _text(key) == "<<":
                self._add(_line(key), "GitHub does not support the merge key `<<`.", "write out the merged keys")
            elif _text(key) in seen:
                self._add(_line(key), f"The key `{_text(key)}` appears twice.", "combine the two entries")
            seen.add(_text(key))

    def _check_event_tests(self, mapping: Node, workflow: Node) -> None:
        """Reject `if: github.event_name == 'push'` and the like. A called workflow sees the event of its caller.

        In an approval, that is `workflow_dispatch`. The job would be skipped, and a commit that failed it deployed.
        """
        # The fix excludes the workflow's other events instead, as in `github.event_name != 'pull_request'`.
        triggers = _names(_at(workflow, "on"))
        other_events = [event for event in triggers if event not in _CALLING_EVENTS] or ["pull_request"]
        replacement = " && ".join(f"github.event_name != '{event}'" for event in other_events)
        for key, value in _entries(mapping):
            if _text(key) == "cancel-in-progress":
                continue  # The replacement is true in a deployment, so here it would let one cancel another.
            # GitHub evaluates all of an `if`, and only the `${{ ... }}` parts of other values.
            expressions = [_text(value)] if _text(key) == "if" else _EXPRESSION.findall(_text(value))
            for test in (test for expression in expressions for test in _push_only_tests(expression)):
                message = f"`{test}` is false in an approval, which could then skip a job that failed after the merge."
                fix = f"replace it with `{replacement}`"
                if test.endswith("event_name)"):  # contains(LIST, github.event_name)
                    fix = "add `workflow_dispatch` to its list"
                self._add(self._line_of(test, value), message, fix)

    def _check_cancellation(self, workflow_or_job: Node) -> None:
        concurrency = _at(workflow_or_job, "concurrency")
        if _is_true_in_a_deployment(_at(concurrency, "cancel-in-progress")):
            self._add(
                _key_line(concurrency, "cancel-in-progress"),
                "With this `cancel-in-progress`, a merge or an approval could cancel a running deployment.",
                "write `cancel-in-progress: ${{ github.event_name == 'pull_request' }}`",
            )

    def _check_dependencies(self, job: Node, workflow: Node) -> None:
        known = _names(_at(workflow, "jobs"))
        for name in _names(_at(job, "needs")):
            if name.lower() not in map(str.lower, known):
                fix = f"remove it, or correct it: {suggest(name, known, 'job')}"
                self._add(_key_line(job, "needs"), f"`needs` refers to the unknown job {name}.", fix)

    def _check_nested_call(self, job: Node, workflow: Node) -> None:
        uses = _text(_at(job, "uses"))
        if not uses.startswith(("./", "$/")):  # GitHub's two prefixes for a path in the same repository
            return
        name = uses.partition("/")[2].removeprefix(f"{_DIRECTORY}/")
        line = _key_line(job, "uses")
        if name not in self._workflows or name in self._chain:
            problem = "the calls would form a cycle" if name in self._chain else "it is not one of your workflows"
            self._add(line, f"Cannot call {uses}: {problem}.", "correct the path, or remove the job")
            return
        requested = _CallCheck(self._workflows, (*self._chain, name), self._problems).run(job)
        granted = _at(job, "permissions") or _at(workflow, "permissions")
        if missing := missing_permissions(requested, self._permissions(granted)):
            message = f"{name} requests permissions that this job does not declare."
            self._add(line, message, f"add {enumerated(missing)} to the job's `permissions`")

    def _check_explicit_permissions(self, workflow: Node) -> None:
        """nyl's calling job must list the permissions, and a guess could be less than the repository's default."""
        implicit = [_text(key) for key, job in _entries(_at(workflow, "jobs")) if _at(job, "permissions") is None]
        if implicit and _at(workflow, "permissions") is None:
            self._add(
                _key_line(workflow, "jobs"),
                f"These jobs use the repository's default permissions, which nyl cannot copy: {enumerated(implicit)}.",
                "add `permissions: {contents: read}` above `jobs`, with any other permissions that they use",
            )

    def _permissions(self, declared: Node | None) -> dict[str, str]:
        if declared is not None and not isinstance(declared, MappingNode):
            # nyl-approve would have to spell out `read-all`, and would fail when GitHub adds a scope.
            message = "`permissions` must list each scope, so that nyl can combine them with its own."
            fix = "write `permissions: {contents: read}`, with any other permissions that the jobs use"
            self._add(_line(declared), message, fix)
        permissions = {}
        for scope, level in _entries(declared):
            if _SCOPE.fullmatch(_text(scope)) and _text(level) in ("read", "write", "none"):
                permissions[_text(scope)] = _text(level)
            else:
                message = f"`{_text(scope)}: {_text(level)}` is not a permission."
                self._add(_line(scope), message, "set a scope such as `contents` to `read`, `write` or `none`")
        return permissions

    def _line_of(self, text: str, value: Node) -> int:
        """Return the line of some text in a value that may span several lines."""
        lines = self._workflows[self._name].splitlines()[value.start_mark.line : value.end_mark.line + 1]
        return _line(value) + next((offset for offset, line in enumerate(lines) if text.encode() in line), 0)

    def _add(self, line: int, message: str, fix: str) -> None:
        location = Location(f"{_DIRECTORY}/{self._name}", line)
        self._problems.append(Diagnostic(Code.WORKFLOW_NEEDS, message, fix, location=location))


def _push_only_tests(expression: str) -> list[str]:
    """Return the event tests in an expression that are true after a merge, but false in an approval."""
    tests = _EVENT_TEST.findall(expression)
    # An expression that also has `github.event_name == 'workflow_dispatch'` already handles approvals.
    if any(_is_true_for(test, "workflow_dispatch") and not _is_true_for(test, "push") for test in tests):
        return []
    return [test for test in tests if _is_true_for(test, "push") and not _is_true_for(test, "workflow_dispatch")]


def _is_true_in_a_deployment(value: Node | None) -> bool:
    """Return whether a value is `true`, or an expression that is certain to be true in a merge or an approval."""
    # `${{ A && B || C }}` is certain if both A and B, or C alone, are event tests that hold for the same event.
    for alternative in _text(value).strip("${} \n").split("||"):
        terms = [term.strip() for term in alternative.split("&&")]
        for event in ("push", "workflow_dispatch"):
            if all(_EVENT_TEST.fullmatch(term) and _is_true_for(term, event) for term in terms):
                return True
    return _is_true(value)


def _is_true_for(test: str, event: str) -> bool:
    """Evaluate a match of `_EVENT_TEST`, such as `github.event_name != 'push'`, for an event."""
    is_listed = event in re.findall(r"\w+", test.lower())
    return not is_listed if "!=" in test else is_listed


def _mappings(root: Node) -> Iterator[Node]:
    """Yield each mapping once, however many aliases refer to it."""
    seen = set[Node]()
    pending = [root]
    while pending:
        node = pending.pop()
        if node in seen:
            continue
        seen.add(node)
        if isinstance(node, SequenceNode):
            pending += node.value
        elif isinstance(node, MappingNode):
            pending += (value for _, value in node.value)
            yield node


def _entries(node: Node | None) -> list[tuple[Node, Node]]:
    return list(node.value) if isinstance(node, MappingNode) else []


def _at(node: Node | None, *keys: str) -> Node | None:
    for wanted in keys:
        node = next((value for key, value in _entries(node) if _text(key) == wanted), None)
    return node


def _names(node: Node | None) -> list[str]:
    """Return a string, a list's items or a mapping's keys, which are the three forms of `on`."""
    if isinstance(node, SequenceNode):
        return [_text(item) for item in node.value]
    return [_text(node)] if _text(node) else [_text(key) for key, _ in _entries(node)]


def _text(node: Node | None) -> str:
    return str(node.value) if isinstance(node, ScalarNode) else ""


def _is_true(node: Node | None) -> bool:
    return _TRUE.fullmatch(_text(node).strip()) is not None


def _line(node: Node) -> int:
    return int(node.start_mark.line) + 1


def _key_line(mapping: Node | None, name: str) -> int:
    return next((_line(key) for key, _ in _entries(mapping) if _text(key) == name), 1)
