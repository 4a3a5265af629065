"""Parse the values of command-line options. Each parser raises a usage error for invalid input."""

from datetime import timedelta
from pathlib import Path

import click

lazy from nyl.core.clock import parse_duration
lazy from nyl.git.config import Identity
lazy from nyl.report.report_files import Target, TargetForm

_SHORTEST_COMMIT_ID = 7


def text_value(text: str) -> str:
    """Require valid UTF-8, so that the text can be stored in state."""
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise click.BadParameter("it is not valid UTF-8.") from error
    return text


def duration_value(text: str) -> timedelta:
    """Parse a duration such as `90s` or `1h30m`."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(f"{error}.") from error


def commit_id_value(text: str) -> str:
    """Require a commit's ID, which may be abbreviated. A branch could move to a commit that no one has seen."""
    if len(text) < _SHORTEST_COMMIT_ID or not set(text) <= set("0123456789abcdef"):
        raise click.BadParameter(f"{text!r} is not a commit ID of at least {_SHORTEST_COMMIT_ID} characters.")
    return text


def author_value(text: str) -> Identity:
    """Parse `Name <email>`."""
    try:
        return Identity.parse(text_value(text))
    except ValueError as error:
        raise click.BadParameter(f"{error}.") from error


def labels_value(text: str) -> dict[str, str]:
    """Parse `key=value[,key=value…]`."""
    labels: dict[str, str] = {}
    for pair in text.split(","):
        key, equals, value = (part.strip() for part in pair.partition("="))
        if not (key and equals) or value.startswith("="):
            raise click.BadParameter(f"{pair!r} is not of the form key=value.")
        if labels.setdefault(key, value) != value:
            raise click.BadParameter(f"the label {key} cannot be both {labels[key]} and {value}.")
    return labels


def target_value(text: str, html: bool = False) -> Target:
    """Parse `json:PATH`, `markdown:PATH` or `summary:PATH`, and with `html` also `html:PATH`."""
    form, _, path = text.partition(":")
    if form == TargetForm.HTML and not html:
        raise click.BadParameter("html:PATH is supported only by `nyl status`; use json, markdown or summary here.")
    if form not in list(TargetForm) or not path:
        forms = f"json:PATH, markdown:PATH{', html:PATH' if html else ''} or summary:PATH"
        raise click.BadParameter(f"{text!r} is not of the form {forms}.")
    return Target(Path(path), TargetForm(form))


def names_value(text: str) -> tuple[str, ...]:
    """Parse comma-separated, non-empty names."""
    names = tuple(part.strip() for part in text.split(",")) if text_value(text) else ()
    if not all(names):
        raise click.BadParameter(f"{text!r} has an empty name.")
    return names
