"""A project that installs a Helm chart."""

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.support.servers.kube_api import kube_api_server

SETTINGS = "/api/v1/namespaces/shop/configmaps/settings"
TEMPLATE = """
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
data:
  version: {{ .Values.version }}
"""


class Helm(Recipe):
    name = "helm"
    values = {"namespace": "shop"}
    variables = {"NAMESPACE": "shop"}

    def start(self) -> None:
        self.api = self.enter_context(kube_api_server(self.world.tmp))
        self.api.create_namespace("shop")
        kubeconfig = self.world.tmp / "kubeconfig"
        self.api.write_kubeconfig(kubeconfig)
        self.world.environ["KUBECONFIG"] = str(kubeconfig)
        self.world.write("chart/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")
        self.world.write("chart/templates/settings.yaml", TEMPLATE)

    def write(self, version: int) -> None:
        self.world.write("chart/values.yaml", f"version: release{version}\n")

    def live(self) -> dict[str, str]:
        return self.api.get(SETTINGS)["data"]

    def drift(self) -> None:
        self.api.request("PATCH", SETTINGS, {"data": {"version": "manual"}})
