"""Workflows that a team has written itself, without `nyl init --github`."""

from tests.support.actions.hosting import Hosting

CHECKOUT = {"uses": "actions/checkout@v5"}


class OwnWorkflow(Hosting):
    """Runs `plan.yml` for a pull request, and `deploy.yml` for a push."""

    def _trigger(self, workflow, event, branch):
        return super()._trigger("plan" if event.name == "pull_request" else "deploy", event, branch)


def step(command, **inputs):
    inputs = {name.replace("_", "-"): value for name, value in inputs.items()}
    selection = {} if "selector" in inputs else {"environment": "dev"}
    return {"id": command, "uses": "OWNER/nyl@COMMIT", "with": {"command": command, **selection, **inputs}}
