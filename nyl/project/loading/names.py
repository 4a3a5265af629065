"""List the names that a project declares, for shell completion.

Discovery validates every resource and takes too long to run on a key press. This module only parses the documents.
"""

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import yaml

from nyl.core.diagnostics import NylError
from nyl.git.repository import Repository
from nyl.project.config import FILE_NAME, load_config
from nyl.project.files.paths import excluded_directories
from nyl.project.parsing.envelopes import RawDocument, decode, split_documents, split_unit
from nyl.project.parsing.template_tags import has_template_tags
from nyl.project.resources import KUBERNETES, RESOURCES

UNIT = "Unit"
"""Stands for the kinds of all drivers."""

_PATTERNS = ("*.yaml", "*.yml", "*.json")


def declared_names(repository: Repository, cwd: Path, kind: str, unit_groups: Collection[str]) -> list[str]:
    """Return the working tree's sorted names of one kind. Without a project, or in a broken one, there are none."""
    try:
        envelopes = list(_envelopes(repository, cwd, {RESOURCES, KUBERNETES, *unit_groups}))
        matching = [
            envelope
            for envelope in envelopes
            if kind == (UNIT if envelope["apiVersion"] in unit_groups else envelope["kind"])
        ]
        return sorted({str(envelope["metadata"]["name"]) for envelope in matching})
    except NylError, OSError, yaml.YAMLError, KeyError, TypeError, RecursionError:
        return []


def _envelopes(repository: Repository, cwd: Path, groups: Collection[str]) -> Iterator[Any]:
    for file in _resource_files(repository, cwd):
        data = file.read_bytes()
        if not any(group.encode() in data for group in groups):
            continue
        for document in split_documents(decode(data, file.name)):
            if document.api_version() in groups:
                yield _envelope(document, file.name)


def _envelope(document: RawDocument, file: str) -> Any:
    is_template = has_template_tags(document.text)
    text = split_unit(document, file).envelope if is_template else document.text
    return yaml.load(text, yaml.CBaseLoader)


def _resource_files(repository: Repository, cwd: Path) -> list[Path]:
    if repository.root is None:
        return []
    root = repository.root.resolve()
    here = cwd.resolve()
    ancestors = [directory for directory in (here, *here.parents) if directory.is_relative_to(root)]
    project = next((directory for directory in ancestors if (directory / FILE_NAME).is_file()), None)
    if project is None:
        return []
    config = load_config((project / FILE_NAME).read_bytes())
    listing = repository.checked("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *_PATTERNS)
    paths = listing.decode(errors="surrogateescape").split("\0")
    excluded = excluded_directories(paths, "/".join(project.relative_to(root).parts), config)
    files = (root / path for path in paths if path and not path.startswith(excluded))
    return [file for file in files if file.is_relative_to(project) and file.is_file()]
