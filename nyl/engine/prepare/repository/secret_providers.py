"""Open the provider that nyl.toml configures for the secrets of an environment's units."""

from collections.abc import Sequence

from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.config import SecretsProviderKind
lazy from nyl.project.secrets import SecretsProvider, secrets_provider
lazy from nyl.units.commands.project_programs import ProjectPrograms


def secrets_name(workspace: Workspace, environment: str) -> str:
    """Return the name that selects an environment's secrets. The previews of a template share the template's."""
    declared = workspace.worktree.environments.get(environment)
    return declared.template if declared and declared.template else environment


def secrets_scope(workspace: Workspace, environment: str | None) -> str | None:
    """Return the `secrets_name`, or None if all environments share their secrets.

    Outside an environment, as in `nyl render`, the user can select one with NYL_ENVIRONMENT.
    """
    config = workspace.config.secrets
    # The placeholder is the environment's name in the provider's settings, as in a SOPS file's path. A `command`
    # provider needs none, because it receives the name in NYL_ENVIRONMENT.
    is_per_environment = config.has_placeholder or config.provider is SecretsProviderKind.COMMAND
    if not is_per_environment:
        return None
    if environment is None:
        return workspace.environ.get("NYL_ENVIRONMENT") or None
    return secrets_name(workspace, environment)


def project_secrets(workspace: Workspace, environment: str | None = None) -> SecretsProvider:
    """Return an environment's provider, which reads secrets only on demand."""
    config = workspace.config.secrets
    environ = workspace.environ
    scope = secrets_scope(workspace, environment)
    if scope is not None:
        config = config.of(scope)
        environ = {**environ, "NYL_ENVIRONMENT": scope}

    def run(argv: Sequence[str], seconds: float) -> bytes:
        return ProjectPrograms(workspace.folder, environ, workspace.cancellation)(argv, seconds)

    provider = secrets_provider(config, workspace.folder, environ, run, workspace.repository)
    return workspace.secrets_providers.setdefault(scope, provider)
