"""Projects that publish a website's files."""

import shutil

import yaml

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.scenarios.drivers.recipes.servers import MARK, PASSWORD, READ_ONLY_PASSWORD, rsync_daemon, web_server
from tests.support.servers.kube_api import reserved_port
from tests.support.worlds.world import World

PLAYBOOK = """
- hosts: all
  gather_facts: false
  tasks:
    - template: {src: index.html.j2, dest: '{{ root }}/index.html'}
      diff: true
"""
SETTINGS_TASK = """
    - name: Write the settings
      template: {src: app.env.j2, dest: '{{ root }}/app.env'}
"""
SETTINGS = """
WORKERS=%s
API_KEY={{ api_key }}
DB_PASSWORD={{ lookup('env', 'DB_PASSWORD') }}
"""
LOGIN_TEST = """
import os, pytest
from urllib.request import Request, urlopen
@pytest.fixture
def headers():
    return {"Cookie": urlopen(os.environ["URL"] + "/login").read(), "Authorization": "Bearer " + os.environ["TOKEN"]}
def test_home_page(headers):
    page = urlopen(Request(os.environ["URL"], headers=headers)).read()
    assert page == b"release%d"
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
    password = ""

    def start(self) -> None:
        super().start()
        url = self.enter_context(rsync_daemon(self.root, self.password))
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


class RsyncWithPassword(Rsync):
    password = PASSWORD
    secrets = {"NYL_SECRET_PASSWORD": PASSWORD}
    env = {"secrets": {"RSYNC_PASSWORD": "password"}}


class AnsibleWithVault(Ansible):
    """Also writes a file with a Vault value, and a password that plans do not receive."""

    secrets = {"NYL_SECRET_PASSWORD": PASSWORD, "NYL_SECRET_VAULT": f"{MARK}-vault-password"}
    read_only_secrets = {"NYL_SECRET_PASSWORD": READ_ONLY_PASSWORD}
    env = {"secrets": {"DB_PASSWORD": "password", "VAULT_PASSWORD": "vault"}}
    variables = {"VAULT_PASSWORD": secrets["NYL_SECRET_VAULT"]}

    def start(self) -> None:
        super().start()
        self.world.write("ansible/site.yml", PLAYBOOK + SETTINGS_TASK)
        self.world.write("ansible/ansible.cfg", "[defaults]\nvault_password_file = vault.sh\n[diff]\nalways = true\n")
        self.world.write("ansible/vault.sh", '#!/bin/sh\necho "$VAULT_PASSWORD"\n', 0o755)
        self.world.write("ansible/group_vars/all.yml", f"api_key: {MARK}-vault-value\n")
        self.run("ansible-vault", "encrypt", "group_vars/all.yml")

    def write(self, version: int) -> None:
        super().write(version)
        self.world.write("ansible/app.env.j2", SETTINGS % version)

    def cause_failure(self) -> None:
        self.world.write("ansible/app.env.j2", SETTINGS % "{{ undefined_variable }}")


class SmokeTestWithLogin(Site):
    """Its fixture has a declared JWT, and a session cookie that only the server knows."""

    name = "smoke"
    secrets = {"NYL_SECRET_TOKEN": f"header.{'claims' * 40}.{MARK}-signature"}
    env = {"secrets": {"TOKEN": "token"}}

    def start(self) -> None:
        super().start()
        del self.spec["dependsOn"]
        (self.root / "login").write_text(f"{MARK}-session")
        self.values = {"url": self.enter_context(web_server(self.root))}

    def write(self, version: int) -> None:
        (self.root / "index.html").write_text(f"release{version}")
        self.world.write("smoke/test_site.py", LOGIN_TEST % version)

    def cause_failure(self) -> None:
        self.drift()
