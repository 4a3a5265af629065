"""A root module that reads a password from another module's state."""

import json

from nyl.core.masking import Masker

LOGIN = '"host=${local.db.host} pw=${local.db.password}"'
COPY = f'resource "terraform_data" "app" {{ input = {LOGIN} }}\n'
MASKED = "host=db.example.test pw=***"


def read_block(backend, config, *settings):
    lines = ('data "terraform_remote_state" "db" {', f'backend = "{backend}"', f"config = {json.dumps(config)}")
    return "\n".join((*lines, *settings, "}", "locals { db = data.terraform_remote_state.db.outputs }\n"))


def shown(module, operation):
    """Run an operation with a new masker, and return its log and outcome, which must not have a password."""
    module.context.masker = Masker()
    module.lines.clear()
    text = f"{operation()} {module.text}"
    assert "FAKE" not in text
    return text
