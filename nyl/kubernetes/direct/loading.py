"""Load the Release that is named in a command such as `nyl render applications/shop/web.yaml`.

`load_from_project` loads a file of the project, and `load_from_checkout` a file in a checkout of another repository.
"""

from collections.abc import Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.kubernetes.declared.declarations import remote_release_document
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.model.resources import ReleaseDocument
from nyl.kubernetes.rendering.jobs import BundleSource
from nyl.kubernetes.rendering.remote_releases import expansion_project, repository_project
from nyl.kubernetes.rendering.selection import excluded_source_directories
from nyl.kubernetes.rendering.tree_warnings import has_objects
from nyl.project.files.trees import WholeTree
from nyl.project.parsing.documents import parse_file
from nyl.project.parsing.envelopes import decode, split_documents
from nyl.project.parsing.release_texts import is_release
from nyl.project.resources import RELEASES


class ReleaseFile(Struct, frozen=True):
    """A Release file, ready to render."""

    bundle: BundleSource
    """Locates the Release's *bundle*: its own file, and the files that it includes."""
    project: ExpansionProject
    """The files and settings with which the Release's charts are found."""
    is_own: bool
    """Whether the file is in this project and can therefore belong to one of its ApplicationGroups."""

    @property
    def document(self) -> ReleaseDocument:
        """The Release."""
        return self.bundle.document


def load_from_project(session: RenderSession, file: str, allow_plain: bool = False) -> ReleaseFile:
    """Load a project's Release. `file` is relative to the repository root. Raises NYL-RELEASE-MISSING.

    `allow_plain` also accepts a manifest file without a Release.
    """
    document = session.declarations.releases.get(file)
    project = expansion_project(session.tree, session.project.config)
    if document is None:
        if allow_plain and (bundle := _plain_bundle(session.tree, file)):
            return ReleaseFile(bundle, project, is_own=True)
        raise _missing_release_error(session.tree, file, sorted(session.declarations.releases))
    return ReleaseFile(BundleSource(session.tree, document, excluded_source_directories(session)), project, is_own=True)


def load_from_checkout(tree: WholeTree, file: str, allow_plain: bool = False) -> ReleaseFile:
    """Load a Release from another repository, whose root nyl.toml configures chart lookup.

    Raises NYL-RELEASE-MISSING, and errors in the Release or the configuration.
    """
    entry = tree.entry(file)
    if entry is None or not entry.is_regular:
        raise _missing_release_error(tree, file)
    parsed = parse_file(tree.read_many([file])[file], file, RELEASES)
    problems = Problems()
    for problem in parsed.problems:
        problems.add(problem)
    problems.raise_any()
    if not parsed.record.releases:
        if allow_plain and (bundle := _plain_bundle(tree, file)):
            return ReleaseFile(bundle, repository_project(tree), is_own=False)
        raise _missing_release_error(tree, file)
    document = remote_release_document(parsed.record.releases[0], file)
    return ReleaseFile(BundleSource(tree, document), repository_project(tree), is_own=False)


def _plain_bundle(tree: WholeTree, file: str) -> BundleSource | None:
    """Return the source of a file that contains manifests but no Release."""
    entry = tree.entry(file)
    if entry is None or not entry.is_regular:
        return None
    content = tree.read_many([file])[file]
    if not has_objects(content) or any(map(is_release, split_documents(decode(content, file)))):
        return None
    placeholder = ReleaseDocument(name=file, namespace=None, inputs={}, location=Location(file), index=0)
    return BundleSource(tree, placeholder, has_release=False)


def _missing_release_error(tree: WholeTree, file: str, known: Sequence[str] = ()) -> NylError:
    if tree.entry(file) is None:
        reason = "does not exist or is ignored by Git"
    else:
        reason = "does not contain a Release, or is in an excluded directory such as rendered output"
    fix = (
        f"specify a file that contains a Release, such as {known[0]}"
        if known
        else "specify a file that contains a Release"
    )
    return NylError(Code.RELEASE_MISSING, f"{file} {reason}.", fix, location=Location(file))
