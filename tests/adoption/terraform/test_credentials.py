"""The environment variables that `nyl discover` lists for a module."""

import pytest

from nyl.adoption.terraform.credentials import credential_variables, services, unauthenticated_providers
from nyl.units.terraform.analysis.configuration import parse_module

SSH = ["GIT_SSH", "GIT_SSH_COMMAND", "SSH_AUTH_SOCK"]
REGISTRY = ["TF_TOKEN_*"]


def required(name: str, source: str) -> str:
    return f'terraform {{\n required_providers {{\n {name} = {{ source = "{source}" }}\n }}\n}}\n'


@pytest.mark.parametrize(
    ("source", "variables"),
    [
        ("git::ssh://git@example.com/a.git//b?ref=v1", SSH),
        ("git@github.com:a/b.git", SSH),
        ("git::deploy@example.com:a/b.git", SSH),
        ("hg::ssh://example.com/a", SSH),
        ("git::https://user@example.com:8443/a.git", []),
        ("github.com/a/b/aws", []),
        ("app.terraform.io/a/b/null//modules/c", REGISTRY),
        ("registry.opentofu.org/a/b/aws", ["AWS_*"]),
        ("a/b/aws", ["AWS_*"]),
        ("s3::https://s3.example.com/a/b.zip", ["AWS_*"]),
        ("bucket.s3-eu-west-1.amazonaws.com/a.zip", ["AWS_*"]),
        ("gcs::https://www.googleapis.com/storage/v1/a/b.zip", ["CLOUDSDK_*", "GOOGLE_*"]),
    ],
)
def test_module_sources(source: str, variables: list[str]) -> None:
    assert credential_variables(services([], [source])) == variables


@pytest.mark.parametrize(
    ("text", "variables", "unauthenticated"),
    [
        (required("do", "DigitalOcean/DigitalOcean"), ["DIGITALOCEAN_*"], []),
        (required("acme", "tf.example.com/a/acme"), REGISTRY, ["acme"]),
        ('{"terraform": {"required_providers": {"cf": {"source": "cloudflare/cloudflare"}}}}', ["CLOUDFLARE_*"], []),
        ('provider "acme" { api_key = var.key }\nresource "random_id" "a" {}', [], []),
        ('resource "github_team" "a" {}', ["GITHUB_APP_*", "GITHUB_BASE_URL", "GITHUB_OWNER"], ["github"]),
        ('resource "null_resource" "a" {\n provisioner "remote-exec" {}\n}', SSH, []),
        ('terraform {\n encryption {\n key_provider "aws_kms" "a" {}\n }\n}', ["AWS_*", "TF_ENCRYPTION"], []),
    ],
)
def test_declarations(text: str, variables: list[str], unauthenticated: list[str]) -> None:
    modules = [parse_module({"main.tf.json" if text.startswith("{") else "main.tf": text.encode()}, "tofu")]
    assert (credential_variables(services(modules)), unauthenticated_providers(modules)) == (variables, unauthenticated)
