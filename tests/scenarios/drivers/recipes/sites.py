"""Projects that publish a website's files."""

import shutil

import yaml

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.scenarios.drivers.recipes.servers import rsync_daemon
from tests.support.servers.kube_api import reserved_port
from tests.support.worlds.world import World

PLAYBOOK = """
- hosts: all
  gather_facts: false
  tasks:
    - template: {src: index.html.j2, dest: '{{ root }}/index.html'}
      diff: true
"""
SMOKE_TEST = """
import os
from urllib.request import urlopen
def test_home_page():
    assert urlopen(os.environ["URL"]).read().startswith(b"release")
"""


def write_site(world: World, version: int) -> None:
    """Each version adds a file, deletes one, and edits one without changing its size."""
    shutil.rmtree(world.project / "site", ignore_errors=True)
    world.write("site/index.html", f"release{version}\n")
    world.write(f"site/release{version}.css", "body {}\n")


class Site(Recipe):
    def start(self) -> None:
        self.root = self.world.tmp / "www"
        self.root.mkdir()

    def live(self) -> dict[str, tuple[str, int]]:
        return {file.name: (file.read_text(), file.stat().st_mode) for file in self.root.iterdir()}

    def drift(self) -> None:
        (self.root / "index.html").write_text("modified\n")


class Rsync(Site):
    name = "rsync"

    def start(self) -> None:
        super().start()
        url = self.enter_context(rsync_daemon(self.root))
        self.values = {"destination": url}
        self.variables = {"DESTINATION": url}

    def write(self, version: int) -> None:
        write_site(self.world, version)


class Ansible(Site):
    name = "ansible"
    variables = {"ANSIBLE_INVENTORY": "inventory/dev.yml"}

    def start(self) -> None:
        super().start()
        # There is no SSH server to stop, so the host becomes unreachable by switching to SSH on a closed port.
        connection = self.world.tmp / "connection"
        connection.write_text("local")
        self.callback(connection.write_text, "ssh")
        host = {
            "ansible_connection": f"{{{{ lookup('file', '{connection}') }}}}",
            "ansible_port": self.enter_context(reserved_port()),
            "ansible_python_interpreter": "{{ ansible_playbook_python }}",
            "ansible_remote_tmp": str(self.world.tmp / "ansible"),
            "root": str(self.root),
        }
        self.world.write("ansible/inventory/dev.yml", yaml.safe_dump({"all": {"hosts": {"127.0.0.1": host}}}))
        self.world.write("ansible/site.yml", PLAYBOOK)

    def write(self, version: int) -> None:
        self.world.write("ansible/index.html.j2", f"release{version}\n")
