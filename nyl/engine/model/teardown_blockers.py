"""Describe the consumers that prevent a teardown, such as `prod/app` while it still uses `db`."""

from collections.abc import Iterable

from msgspec import Struct


class Consumer(Struct, frozen=True):
    """A consumer that prevents the teardown of its producer, because it may still use it."""

    unit: str | None
    """None if the environment's state could not be read. Any of its units may then be a consumer."""
    environment: str | None = None
    """None for the producer's own environment."""
    read_error: str = ""
    directory: str | None = None
    """The producer's directory, if the consumer's Terragrunt files, as currently declared, refer to it."""
    is_tombstone_with_retain: bool = False
    """Whether the consumer is a tombstone in another environment, and was recorded with `deletionPolicy: Retain`.

    This tombstone stays, because no reconcile removes it. A hotfix commit that lacks `app` also leaves a tombstone,
    without that policy, but a later reconcile can deploy `app` again.
    """
    resource: str | None = None
    """The producer's resource that the consumer's files in the source commit read, if any."""

    @property
    def is_declared_reader(self) -> bool:
        """Whether the consumer's files refer to the producer, so that only an edit can end the dependency."""
        return self.directory is not None or self.resource is not None

    def __str__(self) -> str:
        if self.unit is None:
            return f"possibly {self.environment}, whose state could not be read: {self.read_error}"
        return f"{self.environment}/{self.unit}" if self.environment else self.unit


def are_local(consumers: Iterable[Consumer]) -> bool:
    """Return whether all consumers of a unit are in its own environment."""
    return all(consumer.environment is None for consumer in consumers)
