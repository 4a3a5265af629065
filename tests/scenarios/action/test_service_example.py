"""examples/service runs through the generated workflows, with a real registry, buildah and OpenTofu."""

import json
import re
import shutil
import zipfile

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.actions.notifications import completed_run, notify
from tests.support.actions.summaries import follow
from tests.support.manual import ROOT, check_listed_files
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.servers.webhook import serve_webhook
from tests.support.tools import TERRAFORM_ENVIRONMENT, tofu
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools

PAGE = "web/index.html"
FUNCTION = "function/prices.py"
MODULE = "infra/main.tf"


@pytest.mark.long
def test_a_release_takes_one_review_and_a_broken_one_is_reported_and_rolled_back(world: World) -> None:
    machine = TERRAFORM_ENVIRONMENT | buildah_environment()
    world.environ |= machine | {"PATH": f"{tofu().parent}:{world.environ['PATH']}"}
    _copy_example(world)
    world.nyl("init", "--github")
    check_listed_files(world.initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod").stdout)

    with serve_git_host(world) as host, serve_webhook() as webhook:
        github = Hosting(host, reviewed=("prod",), machine=machine)

        def conclude(workflow: str, trigger: str, passed: bool) -> bool:
            """Send the event that follows a run to the notification workflow, and return `passed`."""
            event = completed_run("success" if passed else "failure", "Change", name=workflow, trigger=trigger)
            notify(world.tmp, event, webhook.url)
            return passed

        # A release reaches prod in the run of its merge.
        _edit(world, PAGE, "Shop", "Summer sale")
        _edit(world, FUNCTION, '{"total"', '{"currency": "EUR", "total"')
        release = _sources(world)
        assert github.propose(), github.log
        assert conclude("nyl reconcile", "push", github.merge()), github.log
        assert (github.gates, len(github.api.reviews), webhook.messages) == (["dev", "prod"], 1, [])
        assert not [comment.body for comment in github.api.comments if re.search("=sha256:|CAUTION", comment.body)]
        assert _deployed(world, "dev") == _deployed(world, "prod") == release
        image = _output(world, "dev", "image")
        assert _output(world, "prod", "image") == image

        # A broken release stops in dev.
        _edit(world, "web/Dockerfile", "/srv/index.html", "/srv/home.html")
        _edit(world, FUNCTION, "sum(", "max(")
        assert github.propose(), github.log
        assert not conclude("nyl reconcile", "push", github.merge())
        comment = github.api.comments[-1].body
        assert re.findall(r"attestation (\w+) of unit smoke failed", comment) == ["page", "function"]
        assert github.gates == ["dev"]
        assert (_deployed(world, "dev"), _deployed(world, "prod")) == ((None, _sources(world)[1]), release)

        # The workflows and inputs in the comment restore the release.
        assert conclude("nyl operate", "workflow_dispatch", follow(github, comment, "To roll back")), github.log
        assert (_deployed(world, "dev"), _output(world, "dev", "image")) == (release, image)
        assert [message["text"].splitlines()[0] for message in webhook.messages] == [
            "nyl reconcile in acme/shop: failure"
        ]

        # The alarm lists a deletion, but not the replacement of the function in the same plan.
        _edit(
            world,
            MODULE,
            'resource "terraform_data" "service" {\n  input = terraform_data.task_definition.output\n}',
            "",
        )
        _edit(world, MODULE, "terraform_data.service.", "terraform_data.task_definition.")
        assert github.propose(), github.log
        plan = github.api.comments[-1].body
        assert "terraform_data.function must be replaced" in plan
        alarm = plan.partition("> [!CAUTION]")[2].partition("\n\n")[0]
        assert re.findall(r"^> - (.*)", alarm, re.MULTILINE) == [
            "`service` in `dev`, `prod` (provisional): `terraform_data.service` will be destroyed"
        ]


def _copy_example(world: World) -> None:
    shutil.copytree(ROOT / "examples/service", world.root, dirs_exist_ok=True)
    (world.tmp / "cloud").mkdir()
    _edit(world, "environments/place.yaml", "/var/lib/shop", str(world.tmp / "cloud"))
    _edit(world, "environments/place.yaml", "localhost:5000", image_registry().address)


def _edit(world: World, path: str, old: str, new: str) -> None:
    text = (world.root / path).read_text()
    assert old in text
    world.write(path, text.replace(old, new))


def _sources(world: World) -> tuple[bytes, bytes]:
    """Return the home page and the function in the working tree."""
    return (world.root / PAGE).read_bytes(), (world.root / FUNCTION).read_bytes()


def _deployed(world: World, environment: str) -> tuple[bytes | None, bytes]:
    """Return the home page in an environment's image, if it has one, and the function in its archive."""
    digest = _output(world, environment, "image").partition("@")[2]
    with zipfile.ZipFile(_output(world, environment, "function")) as archive:
        return image_registry().files("shop/web", digest).get("srv/index.html"), archive.read("prices.py")


def _output(world: World, environment: str, name: str) -> str:
    """Read an output from OpenTofu's state, independently of nyl's records."""
    state = json.loads((world.tmp / "cloud" / f"{environment}.tfstate").read_text())
    return str(state["outputs"][name]["value"])
