"""Match environments against the lines of `github.stages` and `github.pipelines`."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment

OTHERS = "*"


def listed_stage(lines: Sequence[str], name: str, labels: Mapping[str, str]) -> int | None:
    """Return the index of the last line that lists an environment by name, pattern or label. `*` does not count."""
    for index in reversed(range(len(lines))):
        if _lists(lines[index], name, labels):
            return index
    return None


def unlisted_stage(lines: Sequence[str]) -> int:
    """Return the index of the line with `*`, or else the position after the last line."""
    return next((index for index, line in enumerate(lines) if OTHERS in stage_words(line)), len(lines))


def matching_pipelines(pipelines: Mapping[str, str], environment: Environment) -> list[str]:
    """Return the pipelines that list an environment, or else those with `*`."""
    listing = [key for key, line in pipelines.items() if _lists(line, environment.name, environment.labels)]
    return listing or [key for key, line in pipelines.items() if OTHERS in stage_words(line)]


def environment_pipelines(project: Project) -> dict[str, str]:
    """Map each environment that is in exactly one pipeline to that pipeline. `nyl validate` rejects the others."""
    declared = project.config.github.pipelines
    matches = {name: matching_pipelines(declared, each) for name, each in project.environments.items()}
    return {name: found[0] for name, found in matches.items() if len(found) == 1}


def unrecorded_commit_fix(project: Project, environment: str) -> str | None:
    """Return how a promotion's source records a commit whose merge left out its pipeline, or None if no merge does."""
    pipeline = environment_pipelines(project).get(environment)
    is_source = any(path.from_environment == environment for path in project.promotion_paths.values())
    if pipeline is None or not is_source or project.environments[environment].source.promotion_path:
        return None
    return (
        f"a merge that changes no unit of {environment} is not recorded there; if this is the branch's newest commit, "
        f"run the `nyl-reconcile` workflow with `pipelines: {pipeline}`, and try again"
    )


def stage_words(line: str) -> list[str]:
    """Split a line into its names, patterns and labels."""
    return line.partition("#")[0].replace(",", " ").split()


def _lists(line: str, name: str, labels: Mapping[str, str]) -> bool:
    return any(_matches(word, name, labels) for word in stage_words(line))


def _matches(pattern: str, name: str, labels: Mapping[str, str]) -> bool:
    key, separator, value = pattern.partition("=")
    return labels.get(key) == value if separator else pattern != OTHERS and fnmatchcase(name, pattern)
