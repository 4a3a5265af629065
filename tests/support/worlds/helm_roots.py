"""A root module with a Helm release, a Secret and a volume claim, for the real providers and API server."""

from dataclasses import dataclass
from pathlib import Path

from tests.support import tools
from tests.support.servers.kube_api import KubeApi

_MODULE = """\
terraform {
  backend "local" {}
  required_providers {
    helm = { source = "hashicorp/helm", version = "~> %(helm)s.0" }
  }
}
provider "helm" {
  kubernetes %(assignment)s { config_path = "%(kubeconfig)s" }
}
provider "kubernetes" {
  config_path = "%(kubeconfig)s"
}
variable "password" {
  sensitive = true
}
locals {
  chart = "${path.module}/chart"
}
resource "helm_release" "web" {
  name      = "web"
  namespace = "%(namespace)s"
  chart     = local.chart
  wait      = false
  values = [
    yamlencode({ image = "%(image)s" }),
    yamlencode({ password = var.password, config = "[login]\\n\\n}\\nEOT\\nkey ${var.password}\\n" }),
    yamlencode({ chartHash = sha1(join("", [for f in fileset(local.chart, "**") : filesha1("${local.chart}/${f}")])) }),
  ]
}
resource "kubernetes_secret_v1" "login" {
  metadata {
    name      = "login"
    namespace = "%(namespace)s"
    labels    = { image = "%(image)s" }
  }
  # With the bare password here, its mask would also hide a leak from the release.
  data = { username = "payments", login = "payments:${var.password}" }
}
resource "kubernetes_persistent_volume_claim_v1" "data" {
  metadata {
    name      = "data"
    namespace = "%(namespace)s"
    labels    = { image = "%(image)s" }
  }
  spec {
    access_modes = ["ReadWriteOnce"]
    resources { requests = { storage = "1Gi" } }
  }
  wait_until_bound = false
}
"""
_CONFIG_MAP = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  image: {{ .Values.image }}
  password: {{ .Values.password }}
  greeting: %s
"""


@dataclass
class HelmRoot:
    """The module in `directory`, which deploys into a new namespace. `helm` is the provider's major version."""

    api: KubeApi
    directory: Path
    kubeconfig: Path
    namespace: str
    helm: int = 3

    def __post_init__(self) -> None:
        tools.providers()
        self.api.create_namespace(self.namespace)
        self.api.write_kubeconfig(self.kubeconfig)

    def write(self, image: str, greeting: str = "hello", extra: str = "") -> None:
        """Write the module and its chart. `image` is a value, and `greeting` is part of a template."""
        settings = {**vars(self), "image": image, "assignment": "=" if self.helm >= 3 else ""}
        files = {
            "main.tf": _MODULE % settings + extra,
            "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
            "chart/templates/config.yaml": _CONFIG_MAP % greeting,
            "chart/templates/NOTES.txt": "Log in.\n\nThe password is {{ .Values.password }}.\n",
        }
        for name, text in files.items():
            path = self.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def live(self, path: str):
        """Return an object of the namespace, such as `secrets/login`."""
        return self.api.get(f"/api/v1/namespaces/{self.namespace}/{path}")
