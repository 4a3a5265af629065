"""Every example in `--help` runs as it is printed.

Each script below has one command per line. A nyl command must succeed, unless its line ends with `# exits N`. If an
example needs a cluster or an image, `# stops: TEXT` checks that only this is missing.
"""

import json
import shlex
import subprocess
from pathlib import Path

import click
import pytest

from nyl.cli.root import root
from tests.github.events import pull_request, variables
from tests.support.faults.crashes import live_run
from tests.support.faults.outages import declare, reconcile_during, saved_files
from tests.support.kubernetes.project import CLUSTER, GROUP
from tests.support.process.commands import every_command
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.servers.github_settings import recommended_settings
from tests.support.servers.state_server import state_server
from tests.support.tools import tofu
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.previews import PREVIEWED, template
from tests.support.worlds.world import World

_NEW_PROJECT = """
rm nyl.toml
nyl init infra --github --hooks
nyl hooks status
nyl hooks uninstall
nyl hooks install
rm -r infra .github
nyl init --kubernetes
git clean -qfdx
nyl init --empty
git clean -qfdx
nyl init
nyl create unit backup -l app=shop
nyl create environment staging -l tier=test
nyl delete environment staging
sed s/backup/network/ units/backup.yaml > units/network.yaml
nyl delete unit network
nyl discover
nyl discover --write
nyl update schemas
nyl update source-locks
nyl update source-locks --check
nyl init --github --plan-only
nyl update github
nyl update github --check
nyl get kinds
nyl schema Environment
nyl help reconcile
nyl help state init
nyl version
"""
_INSPECT = """
nyl validate
nyl validate --at HEAD
nyl plan -e dev
nyl plan -e dev --worktree --explain database
nyl status  # exits 2
nyl status -e dev
nyl status --report html:status.html  # exits 2
nyl get environments -o json
nyl get units -e dev
nyl get versions
nyl get versions -e prod
nyl get versions -e staging -e prod
nyl get versions 'data*'
nyl get unit database -e dev --observed
nyl get outputs -e dev
nyl get output database/host -e dev
nyl get artifacts -e dev
nyl get artifact image/image -e dev  # stops: NYL-UNIT-UNKNOWN
nyl get runs -e dev
nyl get graph -e dev --format dot
nyl history -e dev
nyl history -e dev --unit database --limit 5
nyl lease show -e dev
nyl state show -e dev
nyl state check -e dev
"""
_PROMOTE = """
nyl reconcile -e prod --approve database
nyl verify -e prod
nyl verify -e prod --unit database
git tag v1.4.0
nyl promote dev-to-staging --dry-run
nyl promote dev-to-staging --revision v1.4.0 --reason 'Roll back'
nyl reconcile -e staging
nyl attest -e staging --name qa --result pass --expect-revision HEAD
nyl attest -e dev --unit web --name review --result fail --reason 'No login'
nyl get states -e staging --limit 5
nyl get promotions -e staging
"""
_ROLLBACK = """
nyl rollback -e prod --unit mailer
nyl rollback -e prod
nyl rollback -e prod --revision v1.4.0
"""
_RECOVER = """
nyl hold -e dev --unit database --reason 'Restoring a backup'
nyl resume -e dev --unit database
nyl freeze -e dev --reason 'Year-end close' --until 3d
nyl unfreeze -e dev
touch ../broken
nyl reconcile -e dev --unit migrate --reapply --approve migrate --reason Again  # exits 3
nyl recover -e dev --unit migrate --unchanged --reason 'Checked the schema'
nyl reconcile -e dev --unit migrate --reapply --approve migrate --reason Again  # exits 3
nyl recover -e dev --unit migrate --retry --reason 'Fixed the script'
nyl teardown -e dev --unit db  # exits 3
nyl recover -e dev --unit db --abandon-teardown --reason 'A mistake'
nyl teardown -e dev --unit cache --hold
"""
_DEAD_RUN = """
nyl lease break -e dev --run RUN --reason 'The runner was deleted'
nyl recover -e dev --from-file saved-run.json
nyl recover -e dev
"""
_REMOVE = """
git rm -q units/cache.yaml && git commit -qm 'Remove the cache' && git push -q origin main
nyl reconcile -e dev  # exits 2
nyl state forget -e dev --unit cache
nyl hold -e dev --unit web --reason Offline --local
nyl state reset -e dev --reason 'Discard a local experiment'
nyl hold -e dev --unit web --reason Offline --local
nyl state publish -e dev
nyl preview up pr-7
nyl preview up demo --template review
nyl preview down pr-7
nyl preview prune
"""
_STATES = """
nyl state init -e dev
nyl state init -e dev -e prod
nyl state init --all
nyl teardown -e preview --all
nyl state delete -e preview --teardown
git mv environments/test.yaml environments/staging.yaml
sed -i.bak 's/name: test/name: staging/' environments/staging.yaml && git commit -qam Rename && git push -q origin main
nyl state move -e staging --from-environment test
"""
_KUBERNETES = """
nyl get targets
nyl get inputs --target staging
nyl render releases/web.yaml
nyl render releases/web.yaml --target staging --input replicas=3
nyl publish-tree --target staging
nyl diff-tree --target staging
nyl diff-tree --against source --source-ref main --stats
nyl render-tree --target staging --output-dir rendered
nyl vendor --prune
nyl diff releases/web.yaml --target staging  # stops: There is no cluster
nyl apply releases/web.yaml --target staging  # stops: There is no cluster
nyl update cluster prod  # stops: There is no cluster
nyl update cluster prod --context admin@prod  # stops: There is no cluster
"""
_GITHUB = """
git config remote.origin.url git@github.com:acme/shop.git
nyl github check
nyl github check --repository acme/shop
echo '# Plan' > plan.md
nyl comment upsert --key plan-dev --body-file - < plan.md
"""
_TERRAFORM = """
nyl force-unlock -e dev --unit network 6f1c2a9e-41d7-8c3b-52e0-9a7d4b1f0c68
nyl hold -e dev --unit network --reason Repair
nyl exec -e dev --unit network -- state list
"""
_SCRIPTS = (
    _NEW_PROJECT,
    _INSPECT,
    _PROMOTE,
    _ROLLBACK,
    _RECOVER,
    _DEAD_RUN,
    _REMOVE,
    _STATES,
    _KUBERNETES,
    _GITHUB,
    _TERRAFORM,
)
_RELEASE = """\
apiVersion: k8s.nyl/v1
kind: Release
metadata: {name: web, namespace: web}
spec:
  inputs:
    replicas: {type: integer, default: 1}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
"""


def _run(world: World, script: str) -> None:
    for line in script.strip().splitlines():
        command, _, expected = line.partition("  # ")
        if not command.startswith("nyl ") or " < " in command:
            subprocess.run(["sh", "-ec", command], cwd=world.root, env=world.environ, check=True)
        elif expected.startswith("stops: "):
            errors = world.nyl(*shlex.split(command)[1:], exits=1).stderr
            assert expected.removeprefix("stops: ") in errors
            assert "NYL-USAGE" not in errors
        else:
            world.nyl(*shlex.split(command)[1:], exits=int(expected.removeprefix("exits ") or 0))


def _shop(world: World) -> World:
    """Declare the environments and units that the examples name, and deploy `dev`."""
    is_intact = 'test ! -e "${HOME%/*}/broken"'
    path = {"from": {"environment": "dev"}, "to": {"environment": "staging"}}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "dev-to-staging", path))
    world.environment("dev", allowUnprotectedSource=True)
    world.environment("staging", attestations=["qa"], source={"fromPromotion": {"path": "dev-to-staging"}})
    world.environment("prod", unitSelector={"matchLabels": {"tier": "data"}})
    world.unit("database", writes={"host": "db"}, labels={"tier": "data"}, verify="true")
    world.unit("db", teardown=is_intact).unit("migrate", script=is_intact).unit("cache", teardown="true")
    world.unit("web", labels=PREVIEWED, attestations=[{"name": "review", "from": "external"}])
    template(world).initialise("dev", "staging", "prod").nyl("reconcile", "-e", "dev")
    return world


def test_every_example_is_in_a_script() -> None:
    commands = every_command()
    groups = [root.get_command(click.Context(root), name.split()[0]) for name in commands]
    epilogs = [command.epilog or "" for command in (root, *groups, *commands.values()) if command]
    examples = {line.strip() for epilog in epilogs for line in epilog.splitlines()[2:]}
    lines = {line.partition("  # ")[0] for script in _SCRIPTS for line in script.splitlines()}
    assert len(examples) > 80
    assert examples - lines == set()


@pytest.mark.long
def test_the_examples_that_edit_a_project(world: World) -> None:
    _run(world, _NEW_PROJECT)


@pytest.mark.slow
@pytest.mark.parametrize("script", [_INSPECT, _PROMOTE, _RECOVER, _REMOVE], ids=["get", "promote", "recover", "remove"])
def test_the_examples_for_a_deployed_project(tmp_path: Path, script: str) -> None:
    _run(copied(tmp_path, _shop), script)


@pytest.mark.slow
def test_the_rollback_examples(world: World) -> None:
    world.environment("prod").unit("web", arguments=["v1"]).unit("mailer", arguments=["v1"])
    world.initialise("prod").nyl("reconcile", "-e", "prod")
    _run(world, "git tag v1.4.0")
    world.unit("web", arguments=["v2"]).unit("mailer", arguments=["v2"]).commit()
    world.nyl("reconcile", "-e", "prod")
    _run(world, _ROLLBACK.replace("rollback", "rollback --yes"))  # The test has no terminal for the question.


@pytest.mark.slow
def test_the_examples_for_a_dead_run(world: World) -> None:
    reconcile_during(declare(world), 700, exits=4)
    world.write("saved-run.json", saved_files(world)[0].read_bytes())
    _run(world, _DEAD_RUN.replace("RUN", live_run(world)))


@pytest.mark.slow
def test_the_examples_that_manage_states(world: World) -> None:
    for name in ("dev", "prod", "preview", "test"):
        world.environment(name)
    world.commit()
    _run(world, _STATES)


@pytest.mark.slow
def test_the_kubernetes_examples(world: World) -> None:
    target = {"clusterRef": {"name": "prod"}, "publication": {"revision": "deploy"}}
    world.write("nyl.toml", '[vendor]\nmode = "preferred"\n')
    world.write("releases/web.yaml", _RELEASE).write("releases/_application-group.yaml", GROUP)
    world.write("cluster.yaml", CLUSTER + "  live: {context: admin@prod}\n")
    world.write("target.yaml", resource("k8s.gitops.nyl/v1", "DeploymentTarget", "staging", target)).commit()
    world.write("../bin/kubectl", "#!/bin/sh\necho There is no cluster >&2\nexit 1\n", 0o755)
    world.environ["PATH"] = f"{world.tmp / 'bin'}:{world.environ['PATH']}"
    _run(world, _KUBERNETES)


@pytest.mark.slow
def test_the_github_examples(world: World) -> None:
    event = world.tmp / "event.json"
    event.write_text(json.dumps({"pull_request": pull_request()}))
    with serve_github() as server:
        server.settings = recommended_settings()
        world.environ |= variables("pull_request", GITHUB_API_URL=server.address, GITHUB_EVENT_PATH=str(event))
        world.environ["GITHUB_TOKEN"] = TOKEN
        _run(world.environment("dev").environment("production"), _GITHUB)


@pytest.mark.tools
def test_the_terraform_examples(world: World) -> None:
    world.environ["PATH"] = f"{tofu().parent}:{world.environ['PATH']}"
    world.write("infra/main.tf", 'terraform {\n  backend "http" {}\n}\nresource "terraform_data" "network" {}\n')
    with state_server() as server:
        spec = {"source": {"path": "infra"}, "backend": server.backend("network")}
        world.write("network.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "network", spec))
        world.environment().initialise().nyl("reconcile")
        server.hold("network", ID="6f1c2a9e-41d7-8c3b-52e0-9a7d4b1f0c68")
        _run(world, _TERRAFORM)
        assert not server.locks
