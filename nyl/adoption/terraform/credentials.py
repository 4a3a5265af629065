"""Find the environment variables with which a module's providers, backends and remote modules authenticate.

For a module with an `s3` backend and a `cloudflare` provider, `services` returns these two names, and
`credential_variables` turns them into `["AWS_*", "CLOUDFLARE_*"]`. Discovery adds those to the unit's `env.optional`,
the variables that it receives if they are set, and asks the user about the `unauthenticated_providers`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from nyl.units.terraform.analysis.configuration import Module, constant

# A service is the name of a provider or backend, or one of these three.
_SSH = "SSH access"
_REGISTRY = "a private registry"
_ENCRYPTION = "state encryption"
_VARIABLES_BY_SERVICES = {
    (_SSH,): ("SSH_AUTH_SOCK", "GIT_SSH", "GIT_SSH_COMMAND"),
    (_REGISTRY,): ("TF_TOKEN_*",),
    (_ENCRYPTION,): ("TF_ENCRYPTION",),
    ("aws", "awscc", "s3"): ("AWS_*",),
    ("google", "google-beta", "gcs"): ("GOOGLE_*", "CLOUDSDK_*"),
    ("azurerm", "azuread", "azapi"): ("ARM_*", "AZURE_*", "ACTIONS_ID_TOKEN_REQUEST_*"),
    ("cloud", "remote", "tfe"): ("TF_TOKEN_*", "TFE_*"),
    ("kubernetes", "helm", "kubectl"): ("KUBE_*", "KUBECONFIG"),
    ("alicloud", "oss"): ("ALICLOUD_*", "ALIBABA_CLOUD_*"),
    ("azuredevops",): ("AZDO_*",),
    ("datadog",): ("DD_*", "DATADOG_*"),
    ("ec",): ("EC_*",),
    ("elasticstack",): ("ELASTICSEARCH_*", "KIBANA_*", "FLEET_*"),
    ("github",): ("GITHUB_APP_*", "GITHUB_OWNER", "GITHUB_BASE_URL"),
    ("gitlab",): ("GITLAB_TOKEN", "GITLAB_BASE_URL"),
    ("http",): ("TF_HTTP_*",),
    ("newrelic",): ("NEW_RELIC_*",),
    ("openstack",): ("OS_*",),
    ("pg", "postgresql"): ("PG*",),
    ("scaleway",): ("SCW_*",),
    ("tencentcloud", "cos"): ("TENCENTCLOUD_*",),
}
_PREFIXED = {
    *("auth0", "cloudflare", "consul", "databricks", "digitalocean", "docker", "fastly", "grafana", "hcloud", "heroku"),
    *("keycloak", "linode", "nomad", "oci", "okta", "pagerduty", "sentry", "snowflake", "sops", "tailscale", "vault"),
}
"""Providers whose variables start with their name, such as `VAULT_*`."""
_WITHOUT_CREDENTIALS = {
    *("archive", "assert", "cloudinit", "ct", "dns", "external", "ignition", "jsonnet", "local", "null", "random"),
    *("template", "terraform", "time", "tls"),
}
_SERVICE_BY_KEY_PROVIDER = {"aws_kms": "aws", "gcp_kms": "google", "azure_vault": "azurerm", "openbao": "vault"}
# The service that downloads a module, as SSH does for `git@github.com:a/b.git` and S3 for `s3::https://...`.
_MODULE_SOURCE_PATTERNS = {
    _SSH: re.compile(r"(\w+::)?((\w+\+)?ssh://|[^/:@]+@[^/:]+:)", re.IGNORECASE),
    "s3": re.compile(r"s3::|[^/:]+\.amazonaws\.com/"),
    "gcs": re.compile(r"gcs::|www\.googleapis\.com/storage/"),
}
# `[HOST/]NAMESPACE/NAME/PROVIDER[//SUBDIRECTORY]`. In Terraform, `github.com/a/b/c` is a Git repository instead.
_REGISTRY_MODULE = re.compile(
    r"(?!github\.com/|bitbucket\.org/)(?:(?P<host>[\w-]+(?:\.[\w-]+)+(?::\d+)?)/)?[\w-]+/[\w-]+/(?P<provider>\w+)(?://.*)?"
)
_PUBLIC_REGISTRIES = ("", "registry.terraform.io", "registry.opentofu.org", "terraform.io")
# The arguments of a provider block that supply credentials, such as `api_key`.
_CREDENTIAL_ARGUMENT = re.compile(r"token|secret|password|credentials|key$|app_auth")


def services(modules: Iterable[Module], sources: Iterable[str] = ()) -> set[str]:
    """Return the providers, backends and other services that the modules use. `sources` are their remote modules."""
    names = {name for source in sources for name in _source_services(source)}
    for module in modules:
        names.update(_providers(module).values(), _state_services(module))
        if any(_registry_host(source) not in _PUBLIC_REGISTRIES for source in _provider_sources(module).values()):
            names.add(_REGISTRY)
        if provisioners(module) & {"remote-exec", "file"}:
            names.add(_SSH)
    return names


def credential_variables(names: set[str]) -> list[str]:
    """Return the names and patterns of the variables that these services read."""
    listed = set[str]()
    for group, variables in _VARIABLES_BY_SERVICES.items():
        if names.intersection(group):
            listed.update(variables)
    return sorted(listed | {f"{name.upper()}_*" for name in names & _PREFIXED})


def unauthenticated_providers(modules: Iterable[Module]) -> list[str]:
    """Return the providers that may need a variable which `credential_variables` does not list."""
    used = set[str]()
    has_credentials: dict[str, list[bool]] = {}
    for module in modules:
        types = _providers(module)
        used.update(types.values())
        for block in module.providers:
            is_configured = any(map(_CREDENTIAL_ARGUMENT.search, block.settings))
            has_credentials.setdefault(types[block.name], []).append(is_configured)
    # Each alias of a provider authenticates separately.
    with_credential_arguments = {name for name, blocks in has_credentials.items() if all(blocks)}
    # The table omits the github provider's GITHUB_TOKEN, which in a workflow is the job's own token.
    with_known_variables = {name for name in used - {"github"} if credential_variables({name})}
    return sorted(used - with_credential_arguments - with_known_variables - _WITHOUT_CREDENTIALS)


def provisioners(module: Module) -> set[str]:
    """Return the types of a module's provisioners."""
    return {kind for block in module.blocks for nested in block.nested("provisioner") for kind in nested.labels}


def _providers(module: Module) -> dict[str, str]:
    """Map the local name of each provider to its type, such as `do` to `digitalocean`."""
    names = {provider.name for provider in module.providers}
    for block in module.blocks:
        if block.type in ("resource", "data", "ephemeral") and block.labels and "provider" not in block.attributes:
            names.add(block.labels[0].partition("_")[0])
    sources = {name: name for name in names} | _provider_sources(module)
    return {name: source.rpartition("/")[2].lower() for name, source in sources.items()}


def _provider_sources(module: Module) -> dict[str, str]:
    """Map the local name of each required provider to its source, such as `do` to `digitalocean/digitalocean`."""
    requirements: dict[str, object] = {}
    for block in module.of_type("terraform"):
        for nested in block.nested("required_providers"):
            requirements |= {name: constant(expression) for name, expression in nested.attributes.items()}
        # In a `.tf.json` file, `required_providers` is an attribute instead of a block.
        in_json = constant(block.attributes.get("required_providers", ("literal", None)))
        if isinstance(in_json, Mapping):
            requirements |= in_json
    sources = {name: each.get("source") if isinstance(each, Mapping) else None for name, each in requirements.items()}
    return {name: source if isinstance(source, str) else name for name, source in sources.items()}


def _registry_host(provider_source: str) -> str:
    """Return `tf.example.com` for `tf.example.com/acme/db`, and an empty string for `hashicorp/aws`."""
    before_namespace = provider_source.lower().split("/")[:-2]
    return "".join(before_namespace)


def _state_services(module: Module) -> Iterator[str]:
    if module.backend:
        yield module.backend.name
    yield from (str(state.settings.get("backend")) for state in module.remote_states.values())
    for encryption in (nested for block in module.of_type("terraform") for nested in block.nested("encryption")):
        yield _ENCRYPTION
        kinds = {kind for block in encryption.nested("key_provider") for kind in block.labels[:1]}
        yield from (_SERVICE_BY_KEY_PROVIDER[kind] for kind in kinds & _SERVICE_BY_KEY_PROVIDER.keys())


def _source_services(source: str) -> list[str]:
    if names := [name for name, pattern in _MODULE_SOURCE_PATTERNS.items() if pattern.match(source)]:
        return names
    address = _REGISTRY_MODULE.fullmatch(source)
    if address is None:
        return []
    is_public = (address["host"] or "").lower() in _PUBLIC_REGISTRIES
    return [address["provider"]] if is_public else [address["provider"], _REGISTRY]
