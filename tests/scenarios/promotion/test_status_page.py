"""`nyl status --report html:PATH` on real state."""

import re

import pytest

from tests.support.process.git_processes import GitRecorder
from tests.support.worlds import pipeline
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

pytestmark = pytest.mark.long


def test_shallow_clone_fetches_the_history_of_all_environments_once(world: World) -> None:
    world.environment("dev").environment("production").environment("new")
    world.unit("database", writes={"host": "private-host"}, approval="manual")
    world.unit("web", script="echo private-log >&2; exit 7").initialise("dev", "production")
    for name in ("dev", "production"):
        world.reconcile("-e", name, "--approve", "database", "--approved-by", "<i>reviewer", exits=3)
    world.nyl("hold", "-e", "dev", "--unit", "database", "--reason", "<b>freeze</b>")
    git, path, trips = GitRecorder.install(world.tmp / "recorder"), world.tmp / "report", {}
    for form in ("json", "html"):
        clone, environ = world.clone(form, "--depth=1"), git.environ(world.environ["PATH"])
        world.nyl("status", "--report", f"{form}:{path}", cwd=clone, environ=environ, exits=None)
        trips[form] = len(git.round_trips())
        git.forget()
    page = path.read_text()
    assert trips["html"] == trips["json"] + 2  # the history of the states, and that of the source
    assert page.count("&lt;i&gt;reviewer") == page.count("&lt;b&gt;freeze") == 2
    for text in ("exit code 7", "nyl resume -e dev --unit database", "nyl state init -e new"):
        assert text in page
    assert "private-" not in page


def test_suggested_commands_complete_a_promotion(world: World) -> None:
    def page() -> str:
        world.nyl("status", "--report", f"html:{world.tmp}/status.html", exits=(0, 2))
        return (world.tmp / "status.html").read_text()

    pipeline.settled(world)
    for command in ("attest", "promote", "reconcile"):
        world.nyl(*re.findall(f"<code>nyl ({command} .*?)</code>", page())[0].split())
    final = page()
    assert "No action is required." in final
    assert "app:v1" not in final


def test_local_page_suggests_local_commands(world: World) -> None:
    world.pair().initialise().nyl("status", exits=2)
    world.nyl("status", "--local", "--report", "html:status.html", exits=2)
    assert "nyl reconcile -e dev --approve database --local" in (world.project / "status.html").read_text()


def test_failed_status_writes_a_page_and_other_commands_do_not(world: World) -> None:
    path = world.tmp / "status.html"
    world.pair().nyl("plan", "-e", "dev", "--report", f"html:{path}", exits=1)
    assert not path.exists()
    world.nyl("status", "-e", "unknown", "--report", f"html:{path}", exits=1)
    assert "NYL-ENVIRONMENT-UNKNOWN" in path.read_text()


@pytest.mark.parametrize("idempotent", [True, False])
def test_a_failed_attestation_is_listed_once_with_commands_that_run(world: World, idempotent) -> None:
    script = """echo '{"smoke": "fail"}' > "$NYL_ATTESTATIONS" """
    world.environment().unit("web", script=script, attestations=[{"name": "smoke"}], idempotent=idempotent)
    world.initialise().reconcile(exits=3)
    world.nyl("status", "--report", f"html:{world.tmp}/status.html", exits=3)
    commands = re.findall("<code>nyl ((?:verify|reconcile).*?)</code>", (world.tmp / "status.html").read_text())
    for command in commands:
        world.nyl(*command.split(), exits=3)
    assert (len(commands), world.ran()) == (1, ["web", "web"])


def test_a_failed_test_is_not_green_even_if_it_only_warns(world: World) -> None:
    world.write("nyl.toml", "[orchestration]\nfail_on_failed_attestation = false\n")
    script = """echo '{"responds": "fail"}' > "$NYL_ATTESTATIONS" """
    labels = {"preview": "true"}
    world.environment().unit("web", labels=labels)
    world.unit("smoke", labels=labels, script=script, attestations=[{"name": "responds"}], dependsOn=["web"])
    template = {"unitSelector": {"matchLabels": labels}, "ttl": "1d"}
    world.write("review.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", "review", template))
    world.initialise().reconcile()
    world.nyl("preview", "up", "pr-1", "--template", "review")
    world.nyl("status", "--report", f"html:{world.tmp}/status.html")
    sections = dict(re.findall(r'<section id="(\w+)">(.*?)</section>', (world.tmp / "status.html").read_text(), re.S))
    assert '<h3>dev</h3> <span><span class="bad">failing' in sections["environments"]
    assert '<td class="bad" data-attention>failing' in sections["units"]
    assert re.search('class="bad"[^\n]*>smoke</text>', sections["dependencies"])
    assert re.findall(r'class="(\w+)">1 (\w+)', sections["runs"]) == [("bad", "failing"), ("ok", "executed")]
    assert '"bad">smoke/responds failed' in sections["previews"]
