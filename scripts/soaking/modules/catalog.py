"""The modules and their edits. `calls` contains the call of each one."""

from dataclasses import dataclass
from enum import StrEnum, auto
from pathlib import Path
from typing import NamedTuple


class Change(StrEnum):
    """The pull requests, in order."""

    CREATE = auto()
    EDIT = auto()
    README = auto()
    REMOVE = auto()


class Edit(NamedTuple):
    old: str
    new: str


@dataclass(frozen=True)
class Module:
    name: str
    edit: Edit
    root: str = "platform"
    source: str = ""
    """The file to edit instead of the module's call."""

    @property
    def repository(self) -> str:
        return f"terraform-aws-{self.name}"

    @property
    def path(self) -> str:
        return f"{self.root}/{self.name}.tf"

    def read_call(self) -> str:
        return (Path(__file__).with_name("calls") / f"{self.name}.tf").read_text()


MODULES = (
    # A stop affects a whole root, so the module whose plan always varies has a separate one.
    Module("lambda", Edit("print('Hello')", "print('Welcome')"), root="function", source="src/mail/main.py"),
    Module("rds", Edit("db.t4g.small", "db.t4g.large")),
    Module("kms", Edit("Orders", "Invoices")),
    Module("vpc", Edit("search", "payments")),
    Module("s3-bucket", Edit("Suspended", "Enabled")),
    Module("ecs", Edit("web:1.0", "web:1.1")),
    Module("sqs", Edit("60", "90")),
    Module("security-group", Edit("192.0.2.0/24", "198.51.100.0/24")),
)
