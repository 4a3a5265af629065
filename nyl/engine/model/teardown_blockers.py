"""Describe the consumers that prevent a teardown."""

from collections.abc import Iterable

from msgspec import Struct


class Consumer(Struct, frozen=True):
    """A consumer that prevents the teardown of its producer, because it may still use it.

    If an environment's state cannot be read, one Consumer without a `unit` stands for all of that environment's units.
    """

    unit: str | None
    """None if the environment's state could not be read."""
    environment: str | None = None
    """None for the producer's own environment."""
    read_error: str = ""
    directory: str | None = None
    """The producer's directory, if the consumer's Terragrunt files, as currently declared, refer to it."""
    is_tombstone_with_retain: bool = False
    """Whether the consumer is a tombstone in another environment, and was recorded with `deletionPolicy: Retain`.

    No reconcile removes such a tombstone. One without Retain may be temporary: a hotfix commit can lack a unit that the
    environment deploys again later.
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
