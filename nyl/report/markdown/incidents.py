"""The block that shows a failed deployment next to the last complete one, and how to roll back."""

from nyl.engine.model.results import EnvironmentReport, Incident
from nyl.report.incidents import (
    follow_up,
    missing_deployment,
    next_merge_advice,
    precautions,
    review_advice,
    rollback_script,
    rotation_advice,
    safe_revert,
    secrets_advice,
)
from nyl.report.markdown.budget import Block, MarkdownContext, Part, Rank, joined
from nyl.report.markdown.escape import code, fence, prose
from nyl.report.markdown.problems import linked_prose
from nyl.report.markdown.workflow_hints import rollback_workflows


def incident_block(section: EnvironmentReport, context: MarkdownContext) -> Block | None:
    """Return the attempted and the last complete commit with the rollback, or None if the deployment did not fail."""
    incident = section.incident
    if incident is None:
        return None
    paragraphs = [f"**The deployment to {code(section.environment)} failed.**", _commits(incident)]
    if incident.rollback:
        paragraphs += map(linked_prose, rotation_advice(section))
    paragraphs.append(prose(secrets_advice(incident)))
    if incident.rollback:
        paragraphs += _rollback(section, incident, context)
    return Block.title(Rank.ERRORS, joined(paragraphs), Part.ORIGIN)


def _commits(incident: Incident) -> str:
    deployment = incident.last_complete
    if deployment is None:
        last_complete = missing_deployment(incident)
    else:
        last_complete = f"{code(deployment.source_commit[:12])}, deployed at {code(deployment.at.iso_seconds())}"
    return f"- Attempted: {code(incident.attempted[:12])}\n- Last complete: {last_complete}"


def _rollback(section: EnvironmentReport, incident: Incident, context: MarkdownContext) -> list[str]:
    """Prefer workflows, because a command runs with the reader's credentials and bypasses the required reviewers."""
    workflows = rollback_workflows(section, incident, context)
    if workflows:
        steps = ", then ".join(map(linked_prose, workflows))
        advice = (*precautions(incident), *next_merge_advice(incident))
        return [" ".join([f"To roll back, run {steps}.", *map(prose, advice)])]
    review = prose(review_advice(incident))
    script = fence(rollback_script(incident.rollback), "sh")
    if context.in_workflow and incident.rollback[-1].has("source"):
        revert = prose(f"To roll back, merge {safe_revert(incident)}.")
        opening = f"{revert} To restore the last complete deployment sooner, run in a terminal:"
        return [review, opening, script]
    return [review, "To roll back, run:", script, prose(follow_up(incident))]
