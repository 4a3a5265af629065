"""A team whose root module reads values that can change between a plan and its apply."""

import json
import re
from uuid import uuid4

from tests.support.worlds import stacks

MODULE = """
terraform {
  backend "local" {}
}
variable "release" {}
locals { cloud = jsondecode(file("%s")) }
resource "terraform_data" "archive" {
  triggers_replace = { timestamp = local.cloud.time, path = abspath(path.module) }
  provisioner "local-exec" { command = "true" }
}
resource "terraform_data" "web" {
  input = { release = var.release, image = local.cloud.image, size = local.cloud.size, caller = local.cloud.caller }
}
output "release" { value = var.release }
"""
"""`cloud` replaces the data sources for a build's time, the newest image and the caller's role and session."""


class Team:
    def __init__(self, github, kind):
        self.github = github
        self.world = github.world
        self.kind = kind
        self.cloud = {"image": "ami-1", "size": "small"}
        self.log_in("read")
        self.during_review()
        self.world.environment().write("stacks/a/main.tf", MODULE % (self.world.tmp / "cloud.json"))

    def log_in(self, role, **changes):
        self.cloud |= {"time": uuid4().hex, "caller": f"{role}/{uuid4().hex}", **changes}
        (self.world.tmp / "cloud.json").write_text(json.dumps(self.cloud))

    def during_review(self, **changes):
        self.github.at_gate = lambda _: self.log_in("write", **changes)

    def release(self, version, **spec):
        self.log_in("read")
        return stacks.stack(self.world, "app", kind=self.kind, variables={"release": version}, **spec)

    def start(self):
        self.release("v1").nyl("init", "--github")
        self.world.initialise().reconcile()
        return self.world.git("rev-parse", "HEAD")

    def merge(self):
        assert self.github.propose(), self.github.log
        return self.github.merge()

    def offered(self):
        """Return the comment's exact approval and that of the outline."""
        return re.findall(r"(?m)^app=sha256:\w+$", self.github.api.comments[-1].body.partition("### Approve the")[2])

    def approve(self, digests):
        self.log_in("read")
        return self.github.dispatch("nyl-approve", environment="dev", digests=digests)

    def live(self, attribute="release", state="a"):
        resources = json.loads(stacks.tfstate(self.world, state).read_text())["resources"]
        [web] = (each for each in resources if each["name"] == "web")
        return web["instances"][0]["attributes"]["input"]["value"][attribute]
