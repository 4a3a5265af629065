"""The KubernetesPublication driver, which renders manifests and commits them to a branch that Argo CD syncs.

    kind: KubernetesPublication
    spec:
      target: staging                    # the DeploymentTarget, which selects the Releases and the branch
      attestations: [{name: healthy}]    # optional: wait for the rollout

The rendered files are called the target's "tree". The Releases' inputs are declared in the target, not in the unit, so
nyl adds them to the spec in two steps before it computes the execution key:

1. `expand` copies references such as `fromUnit` from the target into `spec.releases`, where nyl resolves them.
2. `complete` renders the target, and fills `spec.releases` with the value of every input.
"""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.kubernetes.declared.declarations import declared_target
from nyl.project.loading.discovery import Project
from nyl.project.resources import UNITS
from nyl.units.claims import ClaimSource
from nyl.units.completion import Completion, Expansion
from nyl.units.driver import (
    Capability,
    ExecutionContext,
    ReceiptFacts,
    RecoveryPolicy,
    ResolvedUnit,
    TeardownOrder,
    confirms,
)
from nyl.units.inputs import Inputs
from nyl.units.outcomes import Outcome, PlanOutcome, TeardownOutcome, VerifyOutcome
from nyl.units.publication.cache import CompletionCache
from nyl.units.publication.expansion import RELEASES, expand, source_paths
from nyl.units.publication.waiting import TEARDOWN_WAIT_SCHEMA
from nyl.units.source_project import SourceProject
lazy from nyl.git.config import comparable_url
lazy from nyl.units.publication.publish import execute, plan, recheck, verify
lazy from nyl.units.publication.rendering import render_completion
lazy from nyl.units.publication.teardown import plan_teardown, tear_down

# Rendering and publishing are imported lazily, because most commands only read cached results.


class KubernetesPublicationDriver:
    """Kind KubernetesPublication of units.gitops.nyl/v1."""

    api_version = UNITS
    kind = "KubernetesPublication"
    behavior_version = 1
    default_timeout = timedelta(minutes=10)
    reference_fields: tuple[str, ...] = (f"/{RELEASES}",)
    neutral_fields: tuple[str, ...] = ("mode", "teardownWait")  # excluded from the execution key

    def schema(self) -> Mapping[str, Any]:
        """Return the JSON Schema of the kind-specific spec fields."""
        return {
            "type": "object",
            "properties": {
                "target": {"type": "string", "minLength": 1, "description": "Name of the DeploymentTarget to publish."},
                "mode": {
                    "type": "string",
                    "enum": ["publish"],
                    "description": "The publication mode. The only value is `publish`, the default.",
                },
                "teardownWait": TEARDOWN_WAIT_SCHEMA,
                RELEASES: {
                    "not": {},  # rejects every value, with `x-reason` as the message
                    "x-reason": "must not be set, because it is generated from the target's `spec.releaseInputs`",
                    "description": "Generated from the target's `spec.releaseInputs`. Do not set it.",
                },
            },
            "required": ["target"],
        }

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        """Support plans with digests, verification and teardown."""
        return frozenset({Capability.PLAN, Capability.DIGEST, Capability.VERIFY, Capability.TEARDOWN})

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Recover by publishing again."""
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        """Require a commit but no checkout, because rendering reads Git objects directly."""
        return Inputs(private=True, requires_commit=True)  # `private` checks out only the listed files, here none

    def claims(self, spec: Mapping[str, Any], source: ClaimSource) -> list[str] | None:
        """Claim the target's directory on its branch. The trailing `/` extends the claim to all subdirectories."""
        try:
            publication = declared_target(source.project(), spec["target"]).publication
        except NylError:
            # An invalid target needs no claim: an execution or teardown fails with this error before it has any effect.
            return None
        repository = comparable_url(publication.repository.pushed_to) if publication.repository else "this repository"
        branch = publication.revision.removeprefix("refs/heads/")
        directory = f"/{publication.prefix}/" if publication.prefix else "/"
        return [f"the published tree in {repository} at {branch}:{directory}"]

    def expand(self, spec: Mapping[str, Any], project: Project) -> Expansion:
        """Add the target's references to the spec. Raises NYL-TARGET-UNKNOWN and NYL-RESOURCE-INVALID."""
        return expand(spec, project)

    def complete(self, unit: ResolvedUnit, source: SourceProject) -> Completion:
        """Add all input values to the spec. On a cache miss, render the target, which can raise NylError."""
        cache = CompletionCache(unit.spec, source)
        cached = cache.recall()
        if cached is not None:
            return cached
        return render_completion(cache, source)

    def recall(self, unit: ResolvedUnit, source: SourceProject) -> Completion | None:
        """Return the cached result of `complete`, if any."""
        return CompletionCache(unit.spec, source).recall()

    def source_paths(self, spec: Mapping[str, Any], project: Project) -> list[str]:
        """Return the target's source paths. If `recall` finds nothing, `nyl status` checks these for changes."""
        return source_paths(project, spec["target"])

    # `@confirms` declares that the method calls `context.confirm` before its first effect, so nyl need not plan first.
    @confirms
    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        """Commit and push the tree if it changed. If the unit attests `healthy`, wait for the rollout."""
        return execute(unit, context)

    def plan(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Return the changes that publishing would make to the branch."""
        return plan(unit, context, receipt)

    def plan_teardown(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Return the files that a teardown would remove from the branch."""
        return plan_teardown(unit, context, receipt)

    def teardown_recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Recover by resuming from the branch's current contents."""
        return RecoveryPolicy.CONVERGE

    @confirms
    def teardown(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, order: TeardownOrder
    ) -> TeardownOutcome:
        """Remove the Argo CD Applications from the branch, wait as `teardownWait` specifies, and remove the rest."""
        return tear_down(unit, context, receipt, order)

    def verify(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
        """Check the published tree for drift. If the unit attests `healthy`, also check its Applications' health."""
        return verify(unit, context, receipt)

    def recheck_attestations(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts
    ) -> VerifyOutcome:
        """Wait until the tree that is already published is healthy, as an execution does after its push."""
        return recheck(unit, context, receipt)
