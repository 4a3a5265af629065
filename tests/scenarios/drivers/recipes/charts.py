"""A project that installs a Helm chart."""

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.scenarios.drivers.recipes.servers import PASSWORD, READ_ONLY_PASSWORD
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
# Each version rotates the password. Otherwise only the plan job would see a change, and the merge would need approval.
SECRET = """
apiVersion: v1
kind: Secret
metadata:
  name: login
  annotations:
    version: {{ .Values.version }}
data:
  password: {{ print .Values.password .Values.version | b64enc }}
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


class HelmWithSecrets(Helm):
    """Also installs a Secret with a password that plans do not receive."""

    secrets = {"NYL_SECRET_PASSWORD": PASSWORD}
    read_only_secrets = {"NYL_SECRET_PASSWORD": READ_ONLY_PASSWORD}
    env = {"secrets": {"PASSWORD": "password"}}

    def start(self) -> None:
        super().start()
        self.world.write("chart/templates/login.yaml", SECRET)
        for step in ("command", "plan", "verify"):
            self.spec[step] = self.spec[step].replace("web chart", 'web chart --set password="$PASSWORD"')

    def write(self, version: int) -> None:
        super().write(version)
        if version > 1:
            self._apply_manually()

    def _apply_manually(self) -> None:
        # `kubectl apply` copies the password into an annotation, which `kubectl diff` does not mask.
        manifest = self.world.tmp / "login.yaml"
        manifest.write_text(self.run("helm", "get", "manifest", "web", "-n", "shop"))
        self.run("kubectl", "apply", "-n", "shop", "-f", str(manifest))
