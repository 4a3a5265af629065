"""Read and add Argo CD's `Name=value` options, which annotations hold as comma-separated lists.

    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: ServerSideDiff=true

`split_options` reads such a list, and `with_options` adds to it without overriding what the user wrote.
`with_matching_diff` chooses the compare options that suit an Application's sync options.
"""

from collections.abc import Iterable, Mapping

from nyl.core.structs import replace
from nyl.kubernetes.catalog.objects import without_repeats
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ResourcePolicy

SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
"""The annotation that sets sync options, such as `Prune=false`, on an individual resource."""
COMPARE_OPTIONS = "argocd.argoproj.io/compare-options"
"""The annotation that sets how Argo CD compares manifests with live objects."""
_IGNORED_GENERATIONS = {
    "group": "*",
    "kind": "*",
    "jsonPointers": ["/metadata/generation", "/metadata/annotations/deprecated.daemonset.template.generation"],
}
"""An `ignoreDifferences` rule for Applications that Argo CD compares with a server-side dry run.

The dry run increments an object's generation for any difference. Without this rule, even a field that the user ignores
would leave the Application OutOfSync.
"""
_POLICY_OPTION_VALUES = {ResourcePolicy.CONFIRM: "confirm", ResourcePolicy.RETAIN: "false"}


def split_options(annotation: object) -> list[str]:
    """Split the value of an annotation that is a comma-separated list."""
    return [option.strip() for option in str(annotation).split(",") if option.strip()]


def with_options(annotations: Mapping[str, str], options: Iterable[str], key: str = SYNC_OPTIONS) -> dict[str, str]:
    """Add options to one of a resource's annotations. Existing options take precedence."""
    text = ",".join(merged_options(options, split_options(annotations.get(key, ""))))
    return {**annotations, key: text} if text else dict(annotations)


def merged_options(options: Iterable[str], others: Iterable[str]) -> list[str]:
    """Merge `Name=value` options in order. `options` are the defaults, and `others` override them by name."""
    by_key = {_option_name(option): option for option in options}
    by_key |= {_option_name(option): option for option in others}
    return list(by_key.values())


def _option_name(option: str) -> str:
    return option.partition("=")[0].strip()


def policy_options(**policies: ResourcePolicy) -> list[str]:
    """Convert policies to sync options: `Prune=ResourcePolicy.CONFIRM` becomes `["Prune=confirm"]`."""
    return [
        f"{name}={_POLICY_OPTION_VALUES[policy]}"
        for name, policy in policies.items()
        if policy in _POLICY_OPTION_VALUES
    ]


def with_matching_diff(application: Manifest) -> Manifest:
    """Set the compare options of an Application that uses server-side apply, and add `_IGNORED_GENERATIONS`.

    The server-side diff, which compares each live object with a dry run of the apply, is turned on where possible.
    Argo CD's local diff would report defaults inside lists, such as those of `volumeClaimTemplates`, as OutOfSync
    forever. Compare options that the Application already has take precedence.
    """
    metadata = application.value["metadata"]
    spec = application.value["spec"]
    if "ServerSideApply=true" not in spec["syncPolicy"]["syncOptions"]:
        return application
    rules = spec.get("ignoreDifferences") or []
    options = [
        # A `managedFieldsManagers` rule needs the local diff. Argo CD drops the ignored manager's fields from the live
        # object but not from the dry run, so the two would differ.
        "ServerSideDiff=false" if _ignores_field_managers(rules) else "ServerSideDiff=true",
        # Without this option, Argo CD attributes every field that the manifest does not set to a webhook, and ignores
        # it. If you removed a field that has a default, Argo CD would see no difference and never apply the removal.
        "IncludeMutationWebhook=true",
    ]
    metadata = {**metadata, "annotations": with_options(metadata.get("annotations") or {}, options, COMPARE_OPTIONS)}
    if isinstance(rules, list):
        spec = {**spec, "ignoreDifferences": without_repeats((*rules, _IGNORED_GENERATIONS))}
    return replace(application, value={**application.value, "metadata": metadata, "spec": spec})


def _ignores_field_managers(rules: object) -> bool:
    """Check whether `ignoreDifferences` selects fields by manager. A Release's override may set it to any type."""
    if not isinstance(rules, list):
        return False
    return any(isinstance(rule, Mapping) and rule.get("managedFieldsManagers") for rule in rules)
