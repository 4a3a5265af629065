"""An AWS account in moto, with the manual's two roles."""

import json
import uuid
from collections.abc import Iterator
from typing import Any

import boto3  # type: ignore[import-untyped]

from scripts.soaking.modules.catalog import Module
from tests.support.actions.steps import Inputs
from tests.support.servers.s3 import CREDENTIALS

ENVIRONMENT = "prod"
_REGION = "us-east-1"


class Account:
    def __init__(self, url: str) -> None:
        self._url = url
        self._session = boto3.Session(CREDENTIALS["AWS_ACCESS_KEY_ID"], CREDENTIALS["AWS_SECRET_ACCESS_KEY"])
        self.settings = {"AWS_ENDPOINT_URL": url, "AWS_REGION": _REGION, "AWS_EC2_METADATA_DISABLED": "true"}
        """A machine's variables, without credentials."""
        # S3 Control prefixes the host with the account ID. With moto as a proxy, that name need not resolve.
        self.settings |= {"AWS_ENDPOINT_URL_S3_CONTROL": "http://moto.invalid", "HTTP_PROXY": url}
        for role in ("nyl-read", f"nyl-{ENVIRONMENT}"):
            self._client("iam").create_role(RoleName=role, AssumeRolePolicyDocument=json.dumps({"Statement": []}))

    def log_in(self, inputs: Inputs) -> dict[str, str]:
        """Replace aws-actions/configure-aws-credentials. Each call starts a session with a new name."""
        session = self._client("sts").assume_role(RoleArn=inputs["role-to-assume"], RoleSessionName=uuid.uuid4().hex)
        return {key: session["Credentials"][key] for key in ("AccessKeyId", "SecretAccessKey", "SessionToken")}

    def read(self, module: Module) -> list[str]:
        """Return the live value that a module's edit changes, or no value if its resource does not exist."""
        readers = {
            "lambda": self._package_hashes,
            "rds": self._instance_classes,
            "kms": self._key_descriptions,
            "vpc": self._network_teams,
            "s3-bucket": self._versioning_statuses,
            "ecs": self._service_images,
            "sqs": self._visibility_timeouts,
            "security-group": self._allowed_ranges,
        }
        return list(readers[module.name]())

    def _client(self, service: str) -> Any:
        return self._session.client(service, _REGION, endpoint_url=self._url)

    def _package_hashes(self) -> Iterator[str]:
        # moto cannot return a package, but the module's archives are reproducible.
        for function in self._client("lambda").list_functions()["Functions"]:
            yield function["CodeSha256"]

    def _instance_classes(self) -> Iterator[str]:
        for instance in self._client("rds").describe_db_instances()["DBInstances"]:
            yield instance["DBInstanceClass"]

    def _key_descriptions(self) -> Iterator[str]:
        client = self._client("kms")
        for alias in client.list_aliases()["Aliases"]:
            if not alias["AliasName"].startswith("alias/aws/"):
                yield client.describe_key(KeyId=alias["TargetKeyId"])["KeyMetadata"]["Description"]

    def _network_teams(self) -> Iterator[str]:
        for network in self._client("ec2").describe_vpcs()["Vpcs"]:
            yield from (tag["Value"] for tag in network.get("Tags", ()) if tag["Key"] == "Team")

    def _versioning_statuses(self) -> Iterator[str]:
        client = self._client("s3")
        for bucket in client.list_buckets()["Buckets"]:
            yield client.get_bucket_versioning(Bucket=bucket["Name"]).get("Status", "")

    def _service_images(self) -> Iterator[str]:
        client = self._client("ecs")
        for cluster in client.list_clusters()["clusterArns"]:
            for name in client.list_services(cluster=cluster)["serviceArns"]:
                [service] = client.describe_services(cluster=cluster, services=[name])["services"]
                if service["status"] != "ACTIVE":
                    continue
                task = client.describe_task_definition(taskDefinition=service["taskDefinition"])["taskDefinition"]
                yield task["containerDefinitions"][0]["image"]

    def _visibility_timeouts(self) -> Iterator[str]:
        client = self._client("sqs")
        for url in client.list_queues().get("QueueUrls", ()):
            yield client.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["VisibilityTimeout"]

    def _allowed_ranges(self) -> Iterator[str]:
        for group in self._client("ec2").describe_security_groups()["SecurityGroups"]:
            for rule in group["IpPermissions"]:
                yield from (each["CidrIp"] for each in rule["IpRanges"])
