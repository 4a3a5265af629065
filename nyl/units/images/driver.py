"""The OciImage driver, which builds an image from committed files and pushes it to a registry."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from nyl.project.resources import UNITS
from nyl.units.driver import Capability, ExecutionContext, ReceiptFacts, RecoveryPolicy, ResolvedUnit
from nyl.units.images.spec import SCHEMA, image_spec, secret_keys
from nyl.units.inputs import Inputs
from nyl.units.outcomes import Outcome, VerifyOutcome
lazy from nyl.units.images.publish import publish_image, verify_image


class OciImageDriver:
    """Kind OciImage of units.gitops.nyl/v1."""

    api_version = UNITS
    kind = "OciImage"
    behavior_version = 1
    default_timeout = timedelta(minutes=60)
    reference_fields: tuple[str, ...] = ("/buildArgs",)
    neutral_fields: tuple[str, ...] = ("builder", "cache", "moveTags")

    def schema(self) -> Mapping[str, Any]:
        """Return the JSON Schema of the kind-specific spec fields."""
        return SCHEMA

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        """Support verification only. Images are never deleted, because they may still be in use."""
        return frozenset({Capability.VERIFY})

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Recover by building and pushing again."""
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        """Return the Dockerfile and the context files that are not ignored."""
        return image_spec(spec).inputs

    def secrets(self, spec: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the secret keys in `spec.registryAuth` and `spec.buildSecrets`."""
        return secret_keys(spec)

    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        """Build and push the image unless the registry has one for the execution key, and set its tags."""
        return publish_image(unit, context)

    def verify(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
        """Check that the receipt's image is still in the registry."""
        return verify_image(unit, context, receipt)
