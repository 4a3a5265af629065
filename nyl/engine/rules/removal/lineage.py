"""Find a removed unit's newest *declarations*, its YAML documents in the source history.

Suppose that an environment deployed `db` at commit A, and now deploys C:

    A  declares `db`
    B  renames it to `store` with `movedFrom: db`, and adds `deletionPolicy: Retain`
    C  deletes `store`

The Retain must apply, although the environment never deployed B. `find_lineage` finds it in three steps:

1. `_search_back` starts at the *tip*, C. It stops at A, where the environment *selects* `db`: its selector matches the
   labels of a declaration with that name.
2. `_follow_forward` follows the unit through the rename, to its newest declaration in B.
3. `_disappearances` finds the removal, the pair (B, C).

With merges, each branch is searched in this way, and can have its own newest declaration.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from nyl.project.units import DeletionPolicy


class Declaration(Struct, frozen=True):
    """A unit document in one commit, rendered for one environment. `policy` is None if it cannot be rendered."""

    name: str
    file: str
    policy: DeletionPolicy | None
    selected: bool = True
    """Whether the environment selects the unit by its labels."""
    labels: Mapping[str, str] = {}
    moved_from: tuple[str, ...] = ()
    templated: bool = False
    """Whether the spec has template tags."""
    enabled: bool = True


type _Parents = Mapping[str, Sequence[str]]
"""Commit -> its parents. The tip comes first, and every commit comes before its parents."""
type _DeclarationsAt = Callable[[str], Sequence[Declaration]]
"""Returns a commit's declarations of the unit's kind."""


class Lineage(Struct, frozen=True):
    """The result of searching a commit's history for a unit."""

    newest: Mapping[str, Declaration] = {}
    """The last declaration on each merged branch, by commit."""
    removals: tuple[tuple[str, str], ...] = ()
    """Where the unit was removed: pairs of a commit of `newest` and its child, which does not declare the unit."""
    roots: tuple[str, ...] = ()
    """The commits without parents at which a branch of the search ended without finding a declaration."""


def find_lineage(unit: str, graph: _Parents, declared: _DeclarationsAt) -> Lineage:
    """Search a history for a unit's newest declarations.

    `declared` is called only for the commits since the environment last selected the unit, and their parents.
    """
    tip = next(iter(graph))
    searched, last_selected = _search_back(unit, graph, declared)
    roots = tuple(commit for commit in searched if commit not in last_selected and not graph[commit])
    found = _follow_forward(unit, graph, declared, searched, last_selected)
    if tip in found:
        return Lineage(newest={tip: found[tip]}, roots=roots)

    disappearances = _disappearances(tip, graph, searched, found)
    newest = {parent: found[parent] for parent, _ in disappearances}
    # Suppose that main removes `db`, and then merges an older branch that still has it. The merge lacks `db` too, but
    # did not remove it. So prefer the commits whose first parent has the unit, and use the others if there are none.
    from_first_parents = [(parent, child) for parent, child in disappearances if graph[child][0] == parent]
    return Lineage(newest=newest, removals=tuple(from_first_parents or disappearances), roots=roots)


def selected_declaration(unit: str, declarations: Iterable[Declaration]) -> Declaration | None:
    """Return the declaration with the unit's name that the environment selects, even if it is disabled."""
    return _safest(each for each in declarations if each.selected and each.name == unit)


def _search_back(unit: str, graph: _Parents, declared: _DeclarationsAt) -> tuple[list[str], dict[str, Declaration]]:
    """Go back from the tip until each branch reaches a commit at which the environment selects the unit.

    Return the visited commits, children first, and the declarations at which the search stopped.
    """
    searched = list[str]()
    last_selected = dict[str, Declaration]()
    open_branches = {next(iter(graph))}  # the next commit of each branch that has not reached a declaration yet
    ancestors_of_found = set[str]()
    for commit, parents in graph.items():
        if not open_branches:
            break
        open_branches.discard(commit)
        if commit in ancestors_of_found:
            ancestors_of_found.update(parents)
            continue
        searched.append(commit)
        if declaration := selected_declaration(unit, declared(commit)):
            last_selected[commit] = declaration
            ancestors_of_found.update(parents)
        else:
            open_branches.update(parents)
    return searched, last_selected


def _follow_forward(
    unit: str,
    graph: _Parents,
    declared: _DeclarationsAt,
    searched: Sequence[str],
    last_selected: Mapping[str, Declaration],
) -> dict[str, Declaration]:
    """Add the unit's declarations in the later commits, in which it was renamed or the environment deselected it."""
    found = dict(last_selected)
    for commit in reversed(searched):
        if commit in found or not declared(commit):
            continue
        parents = {parent: declared(parent) for parent in graph[commit]}
        if continuation := _continuation(unit, declared(commit), parents, found):
            found[commit] = continuation
    return found


def _continuation(
    unit: str,
    declarations: Sequence[Declaration],
    parents: Mapping[str, Sequence[Declaration]],
    found: Mapping[str, Declaration],
) -> Declaration | None:
    """Find a renamed or deselected unit among a commit's `declarations`, by comparing them with the parent commits.

    `parents` has the documents of the commit's parents, and `found` the unit's declarations that are known so far.
    """
    previous = list[Declaration]()
    other_units = list[Declaration]()
    for parent, documents in parents.items():
        # A parent that is also the ancestor of another declaration was not searched, so it is missing from `found`.
        own = found.get(parent) or selected_declaration(unit, documents)
        if own is not None:
            previous.append(own)
        other_units += [each for each in documents if each != own]
    matches = (new for new in declarations if any(_is_same_unit(new, old, other_units) for old in previous))
    return _safest(matches)


def _is_same_unit(new: Declaration, old: Declaration, other_units: Iterable[Declaration]) -> bool:
    """Return whether `new` declares the same unit as `old`. `other_units` are the rest of the parents' documents."""
    # A match makes the policy of `new` apply, so a doubtful match counts only if that policy keeps the resources.
    if new == old:
        return True
    if new.name != old.name:
        is_renamed = old.name in new.moved_from
        is_doubtful = not new.selected  # The new name may be that of another environment's unit.
        return is_renamed and (not is_doubtful or new.policy is DeletionPolicy.RETAIN)
    # dev and prod can each have a document named `db`. If dev's is deleted, prod's must not count as its continuation.
    # `new` is taken for such a namesake if it has the namesake's labels or file.
    namesakes = [other for other in other_units if other.name == new.name]
    if any(other.labels == new.labels for other in namesakes):
        return False
    if any(other.file == new.file for other in namesakes):
        # If the file contained both units, `new` could be either. An unknown policy (None) counts as keeping here.
        return new.file == old.file and new.policy is not DeletionPolicy.TEARDOWN
    return True


def _disappearances(
    tip: str, graph: _Parents, searched: Iterable[str], found: Mapping[str, Declaration]
) -> list[tuple[str, str]]:
    """Return the pairs (parent, child) nearest to the tip in which the parent has the unit and the child lacks it."""
    reached = {tip}
    edges = list[tuple[str, str]]()
    for commit in searched:
        if commit in reached and commit not in found:
            reached.update(graph[commit])
            edges += [(parent, commit) for parent in graph[commit] if parent in found]
    return edges


def _safest(declarations: Iterable[Declaration]) -> Declaration | None:
    """Choose one declaration, preferring any policy to Teardown."""
    return min(declarations, key=lambda each: each.policy is DeletionPolicy.TEARDOWN, default=None)
