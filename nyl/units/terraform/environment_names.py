"""Recognize environment names in paths.

`environment_directories` finds that `envs/dev/app` belongs to `dev`, and has the *pattern* `envs/*/app`. It mostly
looks for *known words*: usual names of environments, such as `dev` or `prd`. Such a word is *clear* unless it often
has another meaning, as `test` and `live` do.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable

from msgspec import Struct

PRODUCTION = "prod"
CONTAINERS = frozenset({"env", "envs", "environment", "environments", "workspaces"})
"""Directories whose entries are named after environments."""
_SYNONYMS = {
    **dict.fromkeys(("production", "prd", "pro", "live"), PRODUCTION),
    **dict.fromkeys(("development", "develop", "devel"), "dev"),
    **dict.fromkeys(("stage", "stg", "stag"), "staging"),
    **dict.fromkeys(("testing", "tst"), "test"),
    **dict.fromkeys(("preproduction", "preprd"), "preprod"),
    **dict.fromkeys(("nonproduction", "nonprd"), "nonprod"),
    "sbx": "sandbox",
    "int": "integration",
    "acc": "acceptance",
}
_KNOWN_WORDS = {*_SYNONYMS.values(), "qa", "uat", "sit", "demo", "perf", "preview"}
_AMBIGUOUS = {
    "live",
    "pro",
    "stage",
    "test",
    "testing",
    "int",
    "integration",
    "acc",
    "acceptance",
    "demo",
    "perf",
    "preview",
}
"""The known words that are not clear. A directory `test` counts only in `CONTAINERS`, or next to another known word."""
_WORD = re.compile(r"(?:(?:non|pre)[-_](?=pro?d))?[a-z0-9]+")
"""Letters and digits. `pre-prod` and `non_prd` are single words, so that they do not count as production."""
_MAX_NAME = 63
_Children = dict[tuple[str, ...], set[str]]
"""The names of each directory's subdirectories, by the parts of its path."""


class EnvironmentDirectory(Struct, frozen=True):
    """A directory that belongs to one environment."""

    environment: str
    pattern: str
    """The path with `*` in place of the environment. It is the same for a module's copies in other environments."""
    conflict: str | None = None
    """Another environment in the path, if exactly one of the two is production: `prod` for `prod/app-dev`."""


def words(text: str) -> list[str]:
    """Split a name or path into lower-case words."""
    return _WORD.findall(text.lower())


def as_name(parts: Iterable[str]) -> str:
    """Join words to form a valid resource name."""
    return "-".join(parts).replace("_", "-")[:_MAX_NAME].strip("-")


def known_environment(word: str) -> str | None:
    """Return the usual spelling of a well-known environment name, such as `prod` for `prd2`."""
    bare = re.sub(r"[-_]|\d+$", "", word)
    bare = _SYNONYMS.get(bare, bare)
    return bare if bare in _KNOWN_WORDS else None


def known_environments(text: str) -> list[str]:
    """Return the words of a name or path that are well-known environment names."""
    return [word for word in words(text) if known_environment(word)]


def clear_environments(text: str) -> list[str]:
    """Like `known_environments`, but without the words that often have another meaning."""
    return [word for word in known_environments(text) if word.rstrip("0123456789") not in _AMBIGUOUS]


def is_same_environment(first: str, second: str) -> bool:
    """Return whether two names differ only in spelling, such as `prod` and `production`."""
    return _usual_spelling(first) == _usual_spelling(second)


def _usual_spelling(name: str) -> list[str]:
    return [_SYNONYMS.get(word, word) for word in words(name)]


def is_production(name: str, stage_label: str | None = None) -> bool:
    """Return whether a name means production, as `prd` does, but not `pre-prod` or `live-dev`.

    `stage_label` is the value of the environment's label `stage`. It is enough that either means production.
    """
    return any(_intended_environments(text) == {PRODUCTION} for text in (name, stage_label or ""))


def is_test_environment(name: str, stage_label: str | None) -> bool:
    """Return whether a name or its `stage` label has a known word other than production. `monitoring` has none."""
    has_known_word = bool(known_environments(name) or known_environments(stage_label or ""))
    return has_known_word and not is_production(name, stage_label)


def _intended_environments(text: str) -> set[str | None]:
    """Return a name's known words as usually spelt: `prod` and `test` for `prd-test`, but only `prod` for `prd-int`."""
    found = set(map(known_environment, known_environments(text)))
    if clear_environments(text):
        # Next to a clear word, `int` means internal, as in `prod-int`, and `integration-prod` names a service.
        found.discard("integration")
    return found


def environment_directories(directories: Collection[str]) -> dict[str, EnvironmentDirectory]:
    """Find the directories whose path names an environment, as in `envs/dev`, `prod/app` or `app-staging`."""
    children: _Children = defaultdict(set)
    paths = [tuple(directory.split("/")) for directory in directories if directory]
    for path in paths:
        for depth, name in enumerate(path):
            children[path[:depth]].add(name)
    found = {"/".join(path): _environment_directory(path, children) for path in paths}
    return {directory: result for directory, result in found.items() if result is not None}


def without_environment(pattern: str) -> str:
    """Return the part of a pattern that identifies the module: `app` for `envs/*/app` or `app-*`."""
    parts = pattern.split("/")
    kept = (
        part
        for part, following in zip(parts, [*parts[1:], ""], strict=True)
        if (part.lower() not in CONTAINERS or following != "*")
    )
    return "/".join(filter(None, (part.replace("*", "").strip("-_.") for part in kept)))


def _environment_directory(path: tuple[str, ...], children: _Children) -> EnvironmentDirectory | None:
    """Return the environment of a path, or None.

    Each environment in the path becomes a `*`, and the innermost is returned: `prod/app-dev` belongs to `dev`
    and has the pattern `*/app-*`. Without a known word, the outermost custom name counts: `blue` in `envs/blue`.
    """
    pattern = list(path)
    environments = []
    for depth, name in enumerate(path):
        in_container = depth > 0 and path[depth - 1].lower() in CONTAINERS
        siblings = children[path[:depth]] - {name}
        word = _environment_word(name, siblings, in_container=in_container)
        if word and in_container:  # `envs/prod-eu` is the environment `prod-eu`
            environments.append(as_name(words(name)))
            pattern[depth] = "*"
        elif word:  # `app-prod` is the environment `prod`
            environments.append(as_name([word]))
            pattern[depth] = "-".join("*" if each == word else each for each in words(name))
    if not environments:
        depths = [depth for depth, name in enumerate(path) if words(name) and _is_custom_name(path, depth, children)]
        if not depths:
            return None
        outermost = depths[0]
        environments = [as_name(words(path[outermost]))]
        pattern[outermost] = "*"
    innermost = environments[-1]
    conflict = next((name for name in environments if is_production(name) != is_production(innermost)), None)
    return EnvironmentDirectory(innermost, "/".join(pattern), conflict)


def _environment_word(name: str, siblings: Collection[str], *, in_container: bool) -> str | None:
    """Return the word of a directory's name that is its environment, or None.

    A known word counts in `CONTAINERS` (`envs/test`), or if it is clear and either comes last (`app-dev`) or means
    production (`prod-app`). `dev-desktops` and `app-test` count only if a sibling directory has another known word.
    The last word that counts is returned. If the name has a clear word, its other known words are ignored.
    """
    name_words = words(name)
    clear = clear_environments(name)
    is_clear = bool(clear)
    for word in reversed(clear or known_environments(name)):
        needs_no_sibling = in_container or (
            is_clear and (word == name_words[-1] or known_environment(word) == PRODUCTION)
        )
        if needs_no_sibling or any(_confirms(words(each), word, name_words, is_clear=is_clear) for each in siblings):
            return word
    return None


def _confirms(sibling_words: list[str], word: str, name_words: list[str], *, is_clear: bool) -> bool:
    """Return whether a sibling's name shows that `word`, a known word among `name_words`, is an environment."""
    other_known = [each for each in sibling_words if known_environment(each) not in (None, known_environment(word))]
    if not other_known:
        return False
    rest_of_name = [each for each in name_words if each != word]
    rest_of_sibling = [each for each in sibling_words if each not in other_known]
    if rest_of_name == rest_of_sibling:  # `app-test` and `app-prod`
        return True
    both_start_with_known_word = name_words[0] == word and sibling_words[0] == other_known[0]
    return is_clear and both_start_with_known_word  # `dev-desktops` and `prod-servers`


def _is_custom_name(path: tuple[str, ...], depth: int, children: _Children) -> bool:
    """Return whether `path[depth]` is a custom environment name: `envs/blue`, or `blue/app` next to `prod/app`."""
    parent = path[:depth]
    if parent and parent[-1].lower() in CONTAINERS:
        return True
    # If the path ends here, any of its subdirectories counts, so that `blue` gets the same environment as `blue/app`.
    is_last = depth + 1 == len(path)
    subdirectories = children.get(path, set()) if is_last else {path[depth + 1]}
    if not subdirectories:
        return False
    # Look for a sibling that is named only after a clear word, and that has the same subdirectory.
    with_same_child = (name for name in children[parent] if subdirectories & children.get((*parent, name), set()))
    return any(clear_environments(name) == words(name) for name in with_same_child if name != path[depth])
