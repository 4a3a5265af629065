"""An account in each cloud, with a store for states and the manual's login for the roles `list`, `read` and `write`."""

import json
import re
import tomllib
from contextlib import ExitStack
from dataclasses import replace

import yaml

from tests.support.actions.expressions import Contexts
from tests.support.manual import ROOT, code_block
from tests.support.servers.cloud_storage import AzureStorage, GoogleStorage, serve_storage
from tests.support.servers.s3 import serve_s3

PAGE = "docs/integrations/github-setups.md"


def documented_env(prefix):
    """Return the `spec.env` that the manual gives for a cloud."""
    [text] = re.findall(rf"`env: (\{{optional: \['{prefix}.*?)`", (ROOT / PAGE).read_text())
    return yaml.safe_load(text)


class Account(ExitStack):
    """`machine` has the variables that lead to the mock, and `settings` the text for nyl.toml."""

    settings = "[runner]\nvariables = []\n"

    def variables(self, role):
        """Return the repository's variables on GitHub."""
        return {}

    def log_in(self, role):
        """Return the variables that the login step exports."""
        return {}

    def remote_state(self, name):
        """Return Terragrunt's block for a state."""
        return f'remote_state {{\n backend = "{self.type}"\n config = {json.dumps(self.backend(name))}\n}}\n'


class MockedAccount(Account):
    def __init__(self, storage, directory):
        super().__init__()
        self.storage = storage
        self.directory = directory
        self.machine = self.enter_context(serve_storage(storage, directory))

    def objects(self):
        return list(self.storage.objects)

    def state(self, key):
        return json.loads(self.storage.objects[key])

    def delete(self, key):
        del self.storage.objects[key]


class Google(MockedAccount):
    type = "gcs"
    env = documented_env("GOOGLE")

    def __init__(self, directory):
        super().__init__(GoogleStorage(), directory)

    def backend(self, name):
        return {"bucket": "states", "prefix": name}

    def lock(self, key):
        self.storage.objects[key.replace(".tfstate", ".tflock")] = b"{}"

    def log_in(self, role):
        """Write the credentials file of google-github-actions/auth."""
        [step] = yaml.safe_load(code_block(PAGE, "- uses: google-github-actions/auth"))
        inputs = {"access": "read" if role == "read" else "write", "environment": role}
        account = Contexts({"inputs": inputs}).fill(step["with"]["service_account"])
        mock = self.machine["HTTPS_PROXY"]
        credentials = {
            "type": "external_account",
            "audience": f"//iam.googleapis.com/{step['with']['workload_identity_provider']}",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": f"{mock}/v1/token",
            "service_account_impersonation_url": f"{mock}/v1/projects/-/serviceAccounts/{account}:generateAccessToken",
            "credential_source": {
                "url": self.machine["ACTIONS_ID_TOKEN_REQUEST_URL"],
                "format": {"type": "json", "subject_token_field_name": "value"},
            },
        }
        file = self.directory / f"gha-creds-{role}.json"
        file.write_text(json.dumps(credentials))
        return {"GOOGLE_APPLICATION_CREDENTIALS": str(file)}


class Azure(MockedAccount):
    type = "azurerm"
    env = documented_env("ARM")
    settings = code_block(PAGE, '[github]\nvariables = ["ARM_')

    def __init__(self, directory):
        super().__init__(AzureStorage(), directory)

    def backend(self, name):
        return {"resource_group_name": "infra", "storage_account_name": "acme", "container_name": "states", "key": name}

    def lock(self, key):
        self.storage.leases[key] = "another-run"

    def variables(self, role):
        ids = {"ARM_CLIENT_ID": role, "ARM_TENANT_ID": "tenant", "ARM_SUBSCRIPTION_ID": "subscription"}
        return {name: ids.get(name, "true") for name in tomllib.loads(self.settings)["github"]["variables"]}


class Amazon(Account):
    """moto evaluates each role's IAM policy."""

    type = "s3"

    def __init__(self, directory):
        import boto3
        from moto.core import enable_iam_authentication

        super().__init__()
        self.env = {"optional": ["AWS_*"]}
        self.machine = {"AWS_EC2_METADATA_DISABLED": "true"}
        self._server = self.enter_context(serve_s3())
        self.backend = self._server.backend
        iam = boto3.Session("setup", "setup", region_name="us-east-1").client("iam", endpoint_url=self._server.url)
        actions = {
            "list": ["s3:ListBucket"],
            "read": ["s3:ListBucket", "s3:GetObject", "s3:HeadObject"],
            "write": ["s3:*"],
        }
        self._keys = {role: self._create_user(iam, role, allowed) for role, allowed in actions.items()}
        session = boto3.Session(*self._keys["write"], region_name="us-east-1")
        self._server = replace(self._server, client=session.client("s3", endpoint_url=self._server.url))
        self.state = self._server.state
        self.lock = self._server.lock
        self.enter_context(enable_iam_authentication())

    def _create_user(self, iam, role, actions):
        name = f"{self._server.bucket}-{role}"
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]}
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName=role, PolicyDocument=json.dumps(policy))
        key = iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def log_in(self, role):
        return dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), self._keys[role], strict=True))

    def objects(self):
        listing = self._server.client.list_objects_v2(Bucket=self._server.bucket)
        return [each["Key"] for each in listing.get("Contents", ())]

    def delete(self, key):
        self._server.client.delete_object(Bucket=self._server.bucket, Key=key)


ACCOUNTS = {account.type: account for account in (Amazon, Google, Azure)}
