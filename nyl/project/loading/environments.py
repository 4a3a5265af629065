"""Build Environments and the other non-unit resources from documents that have passed their JSON Schema.

Most functions take the documents of one kind with their locations, and return typed resources by name.
Build repositories and groups first, because an Environment can refer to the former and gets defaults from the latter.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from nyl.core.clock import parse_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.project.loading.group_defaults import merged_spec
from nyl.project.loading.state_collisions import check_state_collisions
from nyl.project.repositories import GitRepository, repository_location, resolve_repository
from nyl.project.resources import (
    RESOURCES,
    Admission,
    DriftRepair,
    Enforcement,
    Environment,
    EnvironmentGroup,
    EnvironmentSource,
    EnvironmentTemplate,
    EvidenceLevel,
    Policy,
    PromotionPath,
    StateLocation,
    ValueSelector,
)
lazy from nyl.git.refs import check_ref_name, full_ref

_Document = Mapping[str, Any]


def build_repositories(documents: Iterable[tuple[_Document, Location]], problems: Problems) -> dict[str, GitRepository]:
    """Build GitRepositories by name, reporting invalid URLs."""
    result = {}
    for document, location in documents:
        name = document["metadata"]["name"]
        try:
            result[name] = GitRepository(name, repository_location(document["spec"], location), location)
        except NylError as error:
            problems.add(error)
    return result


def build_groups(documents: Iterable[tuple[_Document, Location]]) -> dict[str, EnvironmentGroup]:
    """Build EnvironmentGroups by name."""
    result = {}
    for document, location in documents:
        name = document["metadata"]["name"]
        spec = document["spec"]
        labels = spec["environmentSelector"].get("matchLabels", {})
        result[name] = EnvironmentGroup(name, labels, spec.get("defaults", {}), location)
    return result


def build_environments(
    documents: Iterable[tuple[_Document, Location]],
    groups: Mapping[str, EnvironmentGroup],
    repositories: Mapping[str, GitRepository],
    problems: Problems,
) -> dict[str, Environment]:
    """Build Environments by name with their group defaults, reporting conflicts."""
    result = {}
    for document, location in documents:
        metadata = document["metadata"]
        name = metadata["name"]
        labels = metadata.get("labels", {})
        spec = merged_spec(document.get("spec", {}), name, labels, groups.values(), problems)
        try:
            result[name] = _environment(name, labels, spec, location, repositories)
        except NylError as error:
            problems.add(error.about(environment=name))
    check_state_collisions(result.values(), problems)
    return result


def build_templates(documents: Iterable[tuple[_Document, Location]]) -> dict[str, EnvironmentTemplate]:
    """Build EnvironmentTemplates by name."""
    result = {}
    for document, location in documents:
        metadata = document["metadata"]
        spec = dict(document["spec"])
        name = metadata["name"]
        ttl = parse_duration(spec.pop("ttl"))
        requires_claims = spec.pop("requireClaims", False)
        result[name] = EnvironmentTemplate(name, metadata.get("labels", {}), spec, ttl, location, requires_claims)
    return result


def build_promotion_paths(documents: Iterable[tuple[_Document, Location]]) -> dict[str, PromotionPath]:
    """Build PromotionPaths by name."""
    result = {}
    for document, location in documents:
        name = document["metadata"]["name"]
        spec = document["spec"]
        result[name] = PromotionPath(
            name=name,
            from_environment=spec["from"]["environment"],
            to_environment=spec["to"]["environment"],
            evidence=EvidenceLevel(spec.get("evidence", EvidenceLevel.PUBLISHED)),
            required_soak_time=parse_duration(spec["requiredSoakTime"]) if "requiredSoakTime" in spec else None,
            values={key: ValueSelector(**value["select"]) for key, value in spec.get("values", {}).items()},
            location=location,
            plan_pull_requests=spec.get("planPullRequests"),
        )
    return result


def build_policies(documents: Iterable[tuple[_Document, Location]]) -> dict[str, Policy]:
    """Build Policies by name."""
    result = {}
    for document, location in documents:
        name = document["metadata"]["name"]
        spec = document["spec"]
        result[name] = Policy(
            name=name,
            spec=spec,
            enforcement=Enforcement(spec.get("enforcement", Enforcement.DENY)),
            files=tuple(spec["files"]) if "files" in spec else None,
            timeout=parse_duration(spec.get("timeout", "5m")),
            environment_labels=spec.get("environmentSelector", {}).get("matchLabels", {}),
            unit_labels=spec.get("unitSelector", {}).get("matchLabels", {}),
            location=location,
        )
    return result


def build_preview(
    name: str, labels: Mapping[str, str], spec: Mapping[str, Any], location: Location, commit: str | None = None
) -> Environment:
    """Build a preview that deploys `commit`, which needs no branch. Without it, build a sample to check a template."""
    return replace(
        _environment(name, labels, spec, location, {}),
        source=EnvironmentSource(commit=commit, is_preview=commit is not None),
        state=StateLocation.of_preview(name),
        allow_unprotected_source=True,
    )


def other_preview(preview: Environment) -> Environment:
    """Return a fictitious second preview, such as `pr-0` for `pr-7`. Only the name's last character differs.

    Rendering a unit for both shows which of its values, such as image tags, the previews would share.
    """
    name = preview.name[:-1] + ("1" if preview.name.endswith("0") else "0")
    metadata = {**preview.document["metadata"], "name": name}
    document = {**preview.document, "metadata": metadata}
    return replace(preview, name=name, state=StateLocation.of_preview(name), document=document)


def _environment(
    name: str,
    labels: Mapping[str, str],
    spec: Mapping[str, Any],
    location: Location,
    repositories: Mapping[str, GitRepository],
) -> Environment:
    source = spec.get("source", {})
    admission = spec.get("admission", {})
    protected = spec.get("protectedRefs")
    if "revision" in source:
        _checked_ref(source["revision"], "source.revision", location)
    if source.get("commit") and not source.get("revision"):
        message = f"{location}: Environment {name} sets `spec.source.commit` without `spec.source.revision`."
        raise NylError(
            Code.RESOURCE_INVALID, message, "set `spec.source.revision` to a branch or tag", location=location
        )
    return Environment(
        name=name,
        labels=labels,
        match_labels=spec.get("unitSelector", {}).get("matchLabels", {}),
        values=spec.get("values", {}),
        source=EnvironmentSource(
            source.get("revision"), source.get("commit"), source.get("fromPromotion", {}).get("path")
        ),
        state=_state(name, spec.get("state", {}), location, repositories),
        protected_refs=tuple(protected) if protected is not None else None,
        allow_unprotected_source=spec.get("allowUnprotectedSource", False),
        drift_repair=DriftRepair(spec["driftRepair"]) if "driftRepair" in spec else None,
        admission=Admission(tuple(admission.get("passthrough", ("*",))), tuple(admission.get("secrets", ("*",)))),
        location=location,
        document=_jinja_document(name, labels, spec),
    )


def _checked_ref(name: str, field: str, location: Location) -> str:
    try:
        return full_ref(check_ref_name(name))
    except NylError as error:
        raise error.at(location, f"`spec.{field}`") from None


def _state(
    name: str, state: Mapping[str, Any], location: Location, repositories: Mapping[str, GitRepository]
) -> StateLocation:
    default = StateLocation.usual(name)
    prefix = state.get("coordinationRefPrefix", default.coordination_prefix)
    return StateLocation(
        repository=resolve_repository(state, repositories, location),
        desired_ref=_checked_ref(state.get("desiredRef", default.desired_ref), "state.desiredRef", location),
        observed_ref=_checked_ref(state.get("observedRef", default.observed_ref), "state.observedRef", location),
        path=_state_path(state.get("path", ""), location),
        coordination_prefix=_checked_ref(prefix.rstrip("/"), "state.coordinationRefPrefix", location),
    )


def _state_path(path: str, location: Location) -> str:
    parts = [part for part in path.split("/") if part not in ("", ".")]
    leaves_tree = path.startswith("/") or ".." in parts
    enters_git_directory = ".git" in map(str.lower, parts)
    if leaves_tree or enters_git_directory or "\0" in path:
        message = f"{location}: `spec.state.path` must be a relative path without `..` or `.git`, not {path!r}."
        raise NylError(Code.PATH_REFUSED, message, "use a directory name such as `dev`", location=location)
    return "/".join(parts)


def _jinja_document(name: str, labels: Mapping[str, str], spec: Mapping[str, Any]) -> _Document:
    """Return the `environment` variable of Jinja templates: the merged resource, without repository URLs."""
    visible = dict(spec)
    if "state" in visible:
        visible["state"] = {key: value for key, value in visible["state"].items() if key != "repository"}
    return {
        "apiVersion": RESOURCES,
        "kind": "Environment",
        "metadata": {"name": name, "labels": dict(labels)},
        "spec": {"values": {}, **visible},
    }
