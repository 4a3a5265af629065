"""Build PromotionPaths from validated documents."""

from collections.abc import Iterable, Mapping
from typing import Any

from nyl.core.diagnostics import Location
from nyl.core.durations import parse_duration
from nyl.project.resources import EvidenceLevel, PromotionPath, ValueSelector


def build_promotion_paths(found: Iterable[tuple[Mapping[str, Any], Location]]) -> dict[str, PromotionPath]:
    """Build PromotionPaths by name."""
    result = {}
    for document, location in found:
        name, spec = document["metadata"]["name"], document["spec"]
        result[name] = PromotionPath(
            name=name,
            from_environment=spec["from"]["environment"],
            to_environment=spec["to"]["environment"],
            evidence=EvidenceLevel(spec.get("evidence", EvidenceLevel.PUBLISHED)),
            required_soak_time=parse_duration(spec["requiredSoakTime"]) if "requiredSoakTime" in spec else None,
            values={key: ValueSelector(**value["select"]) for key, value in spec.get("values", {}).items()},
            location=location,
        )
    return result
