"""Projects that deploy to moto's simulation of AWS."""

import json
from typing import Any

import boto3

from tests.scenarios.drivers.recipes.recipe import Recipe
from tests.scenarios.drivers.recipes.servers import PASSWORD, READ_ONLY_PASSWORD, moto
from tests.scenarios.drivers.recipes.sites import write_site
from tests.support.environment import TOOLS
from tests.support.servers.s3 import CREDENTIALS

REGION = "us-east-1"
BUCKET = "site"
# Each version keeps the earlier queues, because moto cannot recreate a deleted resource in a rollback.
APP = """
const cdk = require("aws-cdk-lib/core");
const stack = new cdk.Stack(new cdk.App(), "Jobs", {synthesizer: new cdk.LegacyStackSynthesizer()});
for (let version = 1; version <= %d; version++) {
  const name = `release${version}`;
  new cdk.CfnResource(stack, name, {type: "AWS::SQS::Queue", properties: {QueueName: name}});
}
"""


class Aws(Recipe):
    secrets = {"AWS_SECRET_ACCESS_KEY": PASSWORD}
    read_only_secrets = {"AWS_SECRET_ACCESS_KEY": READ_ONLY_PASSWORD}

    def start(self) -> None:
        self.url = self.enter_context(moto(self.world.tmp))
        self.world.environ |= CREDENTIALS
        self.world.environ |= {"AWS_ENDPOINT_URL": self.url, "AWS_DEFAULT_REGION": REGION, "AWS_MAX_ATTEMPTS": "1"}

    def client(self, service: str) -> Any:
        session = boto3.Session(CREDENTIALS["AWS_ACCESS_KEY_ID"], CREDENTIALS["AWS_SECRET_ACCESS_KEY"])
        return session.client(service, REGION, endpoint_url=self.url)


class S3(Aws):
    name = "s3"
    values = {"bucket": BUCKET}
    variables = {"BUCKET": BUCKET}

    def start(self) -> None:
        super().start()
        self.s3 = self.client("s3")
        self.s3.create_bucket(Bucket=BUCKET)

    def write(self, version: int) -> None:
        write_site(self.world, version)

    def live(self) -> dict[str, str]:
        return {each["Key"]: each["ETag"] for each in self.s3.list_objects_v2(Bucket=BUCKET)["Contents"]}

    def drift(self) -> None:
        self.s3.delete_object(Bucket=BUCKET, Key="index.html")


class Cdk(Aws):
    name = "cdk"

    def start(self) -> None:
        super().start()
        self.world.environ |= {"CDK_DISABLE_CLI_TELEMETRY": "true", "CDK_DISABLE_VERSION_CHECK": "true"}
        self.world.environ["CDK_VALIDATION"] = "false"  # saves seconds in each call
        self.world.write(
            "cdk/cdk.json", json.dumps({"app": "node app.js", "notices": False, "versionReporting": False})
        )
        self.world.write("cdk/.gitignore", "node_modules\ncdk.out\n")
        self.world.write("cdk/.npmrc", "offline=true\naudit=false\nupdate-notifier=false\n")
        self.world.write("cdk/package.json", "{}")
        self.run("npm", "install")
        # The registry is unreachable, so `npm ci` installs nothing. Node.js finds the packages in a parent directory.
        (self.world.project / "node_modules").symlink_to(TOOLS / "cdk")
        programs = (TOOLS / "cdk/aws-cdk").resolve().with_name(".bin")
        (self.world.tmp / "bin").symlink_to(programs)
        (self.world.tmp / "home/.npmrc").write_text(f"prefix={self.world.tmp}\n")

    def write(self, version: int) -> None:
        self.world.write("cdk/app.js", APP % version)

    def live(self) -> list[str]:
        return sorted(url.rpartition("/")[2] for url in self.client("sqs").list_queues()["QueueUrls"])

    def drift(self) -> None:
        template = {"Resources": {"manual": {"Type": "AWS::SQS::Queue", "Properties": {"QueueName": "manual"}}}}
        self.client("cloudformation").update_stack(StackName="Jobs", TemplateBody=json.dumps(template))
