"""Load charts from the Release's repository (`local_chart`), or from a tag or commit of another (`git_chart`).

A chart is a directory such as `./charts/web`, or an archive such as `./charts/web-1.2.3.tgz`. Files that Git ignores
are never read. A parameter `title` names the chart in error messages, as in "the chart ./charts/web".
"""

import re
from collections.abc import Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.expansion.chart_archives import CHART_FILE, ChartContent, unpack_chart
from nyl.kubernetes.expansion.chart_references import ChartOrigin, ChartReference
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.kubernetes.sources.git_files import GitFiles
from nyl.project.files.paths import local_path

ARCHIVES = (".tgz", ".tar.gz")
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class FoundChart(Struct, frozen=True):
    """A chart, and everything that was read to load it. A cached render is valid while these are unchanged."""

    content: ChartContent
    sources: Mapping[str, str] = {}
    """The hex SHA-256 of each file, by repository path."""
    folders: frozenset[str] = frozenset()
    """The directories that were listed."""
    artifacts: Mapping[str, str] = {}
    """The hex SHA-256 of each download, by a key such as `@chart/<reference>`."""
    directory: str = ""
    """A local chart's directory in its repository."""
    links: Mapping[str, str] = {}
    """The target of each symlink that was followed, and '' for each path that was not found."""


def local_chart(reference: ChartReference, project: ExpansionProject) -> FoundChart:
    """Load a chart directory or archive from the first search path that contains it.

    Raises NYL-CHART-MISSING, and NYL-PATH-REFUSED for a path or symlink that leaves the repository.
    """
    candidates = _candidate_paths(reference, project)
    reader = TreeReader(project.files)  # records every file, directory and symlink that it reads
    found = _find_chart(reader, candidates)
    if found is None:
        raise _not_found(reference, project, candidates)
    directory, content = found
    return FoundChart(content, reader.sources, frozenset(reader.folders), directory=directory, links=reader.links)


def git_chart(git: GitFiles, reference: ChartReference, title: str) -> ChartContent:
    """Load the chart in the directory `reference.name` of the repository `reference.base`, at a tag or commit.

    Raises NYL-CHART-UNPINNED, NYL-CHART-MISSING, NYL-SOURCE-MISSING and NYL-REMOTE-UNAVAILABLE.
    """
    commit = pinned_commit(git, reference, title)
    tree = git.tree(reference.base, commit, title)
    found = _find_chart(TreeReader(tree), [reference.name])
    if found is None:
        message = f"{title} was not found: commit {commit} has no {reference.name or '.'}/{CHART_FILE}."
        raise NylError(Code.CHART_MISSING, message, "set `name` to the chart's directory in the repository")
    _directory, content = found
    return content


def pinned_commit(git: GitFiles, reference: ChartReference, title: str) -> str:
    """Resolve a Git reference's tag or commit ID. Raises NYL-CHART-UNPINNED for a branch."""
    if _COMMIT.fullmatch(reference.version):
        return reference.version
    commit = git.tagged(reference.base, reference.version)
    if commit is None:
        message = f"{title} refers to {reference.version!r}, which is not a tag in the repository."
        fix = "use a tag or a full commit ID; branches are not reproducible"
        raise NylError(Code.CHART_UNPINNED, message, fix)
    return commit


def _candidate_paths(reference: ChartReference, project: ExpansionProject) -> list[str]:
    if reference.origin is ChartOrigin.LOCAL:  # `base` is a path, such as ./charts/web.
        return [local_path(reference.base, project.folder)]
    # `base` is a name to search for: a chart's, such as web, or that of a component kind, such as example.com/v1/Web.
    is_component = reference.origin is ChartOrigin.COMPONENT
    searched = project.components_search_paths if is_component else project.helm_chart_search_paths
    return [local_path(f"{path}/{reference.base}", project.folder) for path in searched]


def _find_chart(reader: TreeReader, candidates: list[str]) -> tuple[str, ChartContent] | None:
    """Return the first candidate path that is a chart, and its files. Plain directories take precedence."""
    for path in candidates:
        if (content := _chart_directory(reader, path)) is not None:
            return path, content
    # Only then try directories behind symlinks, and archives.
    for path in candidates:
        resolved = reader.resolve(path)
        if (content := _chart_directory(reader, resolved)) is not None:
            return path, content
        title = f"the chart {path}"
        if path.endswith(ARCHIVES) and (archive := reader.file(resolved, title)) is not None:
            return path, unpack_chart(archive, title)
    return None


def _chart_directory(reader: TreeReader, folder: str) -> ChartContent | None:
    entries = reader.listing(folder)
    if f"{folder}/{CHART_FILE}".lstrip("/") not in entries:
        return None
    return ChartContent(reader.directory(folder, entries, f"the chart in {folder or 'the root'}"))


def _not_found(reference: ChartReference, project: ExpansionProject, candidates: list[str]) -> NylError:
    files = (path if path.endswith(ARCHIVES) else f"{path or '.'}/{CHART_FILE}" for path in candidates)
    searched = " and ".join(files) or "no search path"
    message = f"the chart {reference} was not found in {project.files.name}: looked for {searched}."
    fix = "correct the reference or add the chart; check `git status --ignored`, as ignored files are not read"
    return NylError(Code.CHART_MISSING, message, fix)
