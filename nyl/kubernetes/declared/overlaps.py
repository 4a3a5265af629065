"""Check that each DeploymentTarget, or *target*, has its published directory to itself.

`overlapping_targets` rejects two targets that publish to directories such as `apps` and `apps/eu` on one Git branch.
`overlaps_of` does the same check for one target.
"""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.declared.targets import preview_template_name
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.model.tree import fold_path
from nyl.project.repositories import spellings


def overlapping_targets(targets: Iterable[DeploymentTarget], own_url: str | None) -> Iterator[NylError]:
    """Yield NYL-TARGET-OVERLAP for each pair of overlapping targets. `own_url` is the project's repository.

    Both fetch and push URLs are compared, after normalization. Each `pathPrefix` is compared case-insensitively, as on
    many file systems. A target that previews copy needs a whole branch, which only its copies may share.
    """
    seen: list[DeploymentTarget] = []
    for target in sorted(targets, key=lambda target: (target.location, target.name)):
        yield from overlaps_of(target, seen, own_url)
        seen.append(target)


def overlaps_of(
    target: DeploymentTarget, others: Iterable[DeploymentTarget], own_url: str | None
) -> Iterator[NylError]:
    """Yield NYL-TARGET-OVERLAP for each other target that overlaps `target`."""
    for other in others:
        if other.name != target.name and _overlap(target, other, own_url):
            yield _overlap_error(other, target)


def _overlap(one: DeploymentTarget, other: DeploymentTarget, own_url: str | None) -> bool:
    if one.publication.revision != other.publication.revision:
        return False
    urls = spellings(one.publication.repository, own_url)
    other_urls = spellings(other.publication.repository, own_url)
    if urls.isdisjoint(other_urls):
        return False
    template = preview_template_name(one)
    other_template = preview_template_name(other)
    if template or other_template:
        # The ApplicationSet that deploys previews would take over the Applications of every other target on their
        # branch. Only previews of the same target can therefore share a branch.
        return template != other_template
    prefix = _comparable_prefix(one)
    other_prefix = _comparable_prefix(other)
    return prefix.startswith(other_prefix) or other_prefix.startswith(prefix)


def _comparable_prefix(target: DeploymentTarget) -> str:
    prefix = target.publication.prefix
    return fold_path(f"{prefix}/") if prefix else ""


def _overlap_error(one: DeploymentTarget, other: DeploymentTarget) -> NylError:
    if original := preview_template_name(one) or preview_template_name(other):
        rival = other if preview_template_name(one) else one
        return NylError(
            Code.TARGET_OVERLAP,
            f"{rival.location}: DeploymentTarget {rival.name} publishes to {rival.publication.revision}, so the "
            f"ApplicationSet of the previews of DeploymentTarget {original} would take over its Applications.",
            f"give DeploymentTarget {original} a separate branch in `spec.publication.revision`",
            location=rival.location,
        )
    first, second = (
        repr(target.publication.prefix) if target.publication.prefix else "the root" for target in (one, other)
    )
    return NylError(
        Code.TARGET_OVERLAP,
        f"{other.location}: DeploymentTarget {other.name} publishes to {second} of {other.publication.revision}, "
        f"which overlaps {first} of DeploymentTarget {one.name} ({one.location}) in the same repository.",
        "change the `pathPrefix`, `revision` or repository in one target's `spec.publication`",
        location=other.location,
    )
