"""The result of converting one Argo CD Application to a Release, for `nyl discover`."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from nyl.adoption.argocd.applications import Application, NotConvertible
from nyl.adoption.argocd.drafts import Draft
from nyl.adoption.argocd.search import ApplicationDocument
from nyl.adoption.argocd.targets import TargetChoice
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.kubernetes.model.manifests import ObjectIdentity


@dataclass
class ConversionOutcome:
    """The result for one Application, which the steps of `convert` fill in.

    With a `draft`, the Application is converted, and with a `problem`, it is skipped. With neither, nyl already
    generates it, or it repeats an earlier Application.
    """

    document: ApplicationDocument
    application: Application | None = None
    target: TargetChoice | None = None
    draft: Draft | None = None
    problem: Diagnostic | None = None
    secrets: Sequence[str] = ()
    """The fields whose values were replaced with a placeholder."""
    settings: Mapping[str, Any] = field(default_factory=dict)
    """The settings that the Release's group needs, such as the sync policy."""
    objects: Sequence[ObjectIdentity] = ()

    def skip(self, error: NylError) -> None:
        """Record why the Application is not converted."""
        self.draft = None
        self.problem = error.diagnostic

    @contextmanager
    def skipping_on_error(self) -> Iterator[None]:
        """Skip the Application if a step of its conversion fails, even unexpectedly."""
        try:
            yield
        except NylError as error:
            self.skip(error)
        except Exception as error:
            self.skip(NotConvertible(f"Its conversion failed: {type(error).__name__}: {error}."))
