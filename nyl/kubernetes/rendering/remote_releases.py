"""Load the Releases of *remote groups*: ApplicationGroups whose source is a locked commit of another repository.

For example, a group's source may be the directory `releases` of a team's repository. `RemoteReleases.source` fetches
the commit, and `documents` parses the Releases in that directory.

These Releases receive the DeploymentTarget's `values` and the inputs that it binds. They cannot read the project's
files or the target's `spec.releaseInputs`. The nyl.toml at their repository's root configures chart lookup.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.diagnostics import NylError, NylErrors, Problems
from nyl.git.lfs import is_lfs_pointer
from nyl.git.refs import without_credentials
from nyl.kubernetes.declared.declarations import remote_release_document
from nyl.kubernetes.declared.group_releases import source_files
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.model.resources import ApplicationGroup, ReleaseDocument
from nyl.kubernetes.sources.includes import SUFFIXES
from nyl.project.config import FILE_NAME, ProjectConfig, load_config
from nyl.project.files.trees import WholeTree
from nyl.project.parsing.documents import parse_file
from nyl.project.parsing.envelope_scan import skipped_documents
from nyl.project.resources import BUILT_IN_API_VERSIONS, RELEASES
from nyl.project.unreadable import Unreadable, UnreadableCause


class RemoteSource(Struct, frozen=True):
    """The repository of a remote group at its locked commit."""

    tree: WholeTree
    url: str
    commit: str
    project: ExpansionProject

    @property
    def shown(self) -> str:
        """The URL without credentials, for provenance and messages."""
        return without_credentials(self.url)

    def key(self, path: str) -> str:
        """Return a file's name in the rendered tree's index of sources. A `fromGit` input has the same format."""
        return f"@git/{self.url}@{self.commit}/{path}"


class RemoteReleases:
    """Reads the repositories of remote groups, each once."""

    def __init__(self, session: RenderSession) -> None:
        self._session = session
        self._sources: dict[tuple[str, str], RemoteSource] = {}

    def source(self, group: ApplicationGroup) -> RemoteSource | None:
        """Return a group's repository, or None for a local group. Raises the errors of `GitFiles.tree`."""
        locked = group.source
        if locked.repository is None or locked.commit is None:
            return None
        url, commit = locked.repository.url, locked.commit
        if (url, commit) not in self._sources:
            self._session.announce(f"reading {without_credentials(url)} at {commit} for ApplicationGroup {group.name}")
            tree = self._session.git_trees.tree(url, commit, f"ApplicationGroup {group.name}")
            self._sources[url, commit] = RemoteSource(tree, url, commit, repository_project(tree))
        return self._sources[url, commit]

    def documents(self, group: ApplicationGroup) -> dict[str, ReleaseDocument]:
        """Return a remote group's Releases by file. Raises all their errors together."""
        source = self.source(group)
        if source is None:
            return {}
        problems = Problems()
        releases = {}
        for path, data in _group_files(source.tree, group).items():
            parsed = parse_file(data, path, RELEASES)
            for problem in parsed.problems:
                problems.add(with_repository_url(problem, source.shown))
            for record in parsed.record.releases:
                try:
                    releases[path] = remote_release_document(record, path)
                except NylError as error:
                    problems.add(with_repository_url(error, source.shown))
        problems.raise_any()
        return releases

    def unreadable(self, group: ApplicationGroup) -> Iterator[Unreadable]:
        """Yield the paths and documents that may declare a Release but cannot be read, such as a submodule."""
        source = self.source(group)
        if source is None:
            return
        for path, entry in source.tree.under(group.source.path):
            if not entry.is_regular:
                yield Unreadable.at_path(
                    UnreadableCause.SUBMODULE if entry.is_submodule else UnreadableCause.SYMLINK, path
                )
        for path, data in _group_files(source.tree, group).items():
            if is_lfs_pointer(data):
                yield Unreadable.at_path(UnreadableCause.LFS, path)
            else:
                yield from skipped_documents(data, path, BUILT_IN_API_VERSIONS)


def _group_files(tree: WholeTree, group: ApplicationGroup) -> dict[str, bytes]:
    regular = (path for path, entry in tree.under(group.source.path) if entry.is_regular)
    files = source_files(group.source, (path for path in regular if path.endswith(SUFFIXES)))
    return tree.read_many(files) if files else {}


def expansion_project(tree: WholeTree, config: ProjectConfig) -> ExpansionProject:
    """Return a project's chart and component lookup settings."""
    project = config.project
    return ExpansionProject(
        tree, tree.project_folder, project.components_search_paths, project.helm_chart_search_paths, project.aliases
    )


def repository_project(tree: WholeTree) -> ExpansionProject:
    """Read the lookup settings from a repository's root nyl.toml. Raises NYL-CONFIG-INVALID."""
    entry = tree.entry(FILE_NAME)
    data = tree.read_many([FILE_NAME])[FILE_NAME] if entry is not None and entry.is_regular else None
    return expansion_project(tree, load_config(data, FILE_NAME))


def with_repository_url(error: NylError, shown: str) -> NylError:
    """Add a repository's URL, as in `RemoteSource.shown`, to an error. An empty URL adds nothing."""
    if not shown:
        return error
    return NylErrors(
        NylError(cause.code, f"{cause.message} The file is in {shown}.", cause.fix, location=cause.location)
        for cause in error.diagnostics
    )
