"""Text with typed parts, which each renderer formats for its reader.

    Sentence("run ", command("resume", "dev", unit="db"), " first")

equals the string "run `nyl resume -e dev --unit db` first". A report on GitHub names a workflow in place of the
command. It finds the command among the parts, so the words of tools and people, which are plain strings, never change.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from nyl.core.structs import replace

REASON = "<text>"
"""The placeholder for the value of --reason."""


class Sentence(str):
    """The concatenated `str()` of its parts. Formatting or slicing it gives a plain string, as storing it requires."""

    separator: ClassVar[str] = ""
    parts: tuple[object, ...]

    def __new__(cls, *parts: object) -> Self:
        """Join the parts that are not empty."""
        kept = tuple(part for part in parts if part)
        sentence = super().__new__(cls, cls.separator.join(map(str, kept)))
        sentence.parts = kept
        return sentence


class Clauses(Sentence):
    """A list of clauses with semicolons between them."""

    separator = "; "

    def __new__(cls, *clauses: object) -> Self:
        """Join the clauses, including those of other lists."""
        return super().__new__(cls, *(inner for clause in clauses for inner in clauses_of(clause)))


@dataclass(frozen=True)
class Phrase:
    """Words that depend on the reader. `text` is for JSON, state, and readers that have no other wording."""

    text: str
    for_people: str | None = None
    in_workflow: str | None = None
    for_several: str | None = None
    """The wording in a warning that is merged with those of other units."""

    def __str__(self) -> str:
        return self.text


def phrased(text: str, for_people: str) -> Sentence:
    """Return a string that is `text` in JSON and state, and `for_people` in terminals, logs and comments."""
    return Sentence(Phrase(text, for_people))


UNSET_VARIABLES = Phrase("")
"""Follows the environment variables that a fix asks to set. A preview job adds how to pass them to its workflow."""


@dataclass(frozen=True)
class CommandLine:
    """A nyl command that a message suggests. Create it with `command`."""

    name: str
    environments: tuple[str, ...] = ()
    options: tuple[tuple[str, str | None], ...] = ()
    """Each option, without its dashes, and its value as a shell needs it. A flag has None."""
    argument: str = ""
    digests: tuple[str, ...] = ()
    """The changes that it permits, as `UNIT=DIGEST`. A workflow takes them in place of --approve and its kin."""
    is_for_review: bool = False
    """Whether it is only a place to read a plan, as the summary of a workflow run is."""
    branch: str = ""
    """The release branch to start its workflow from, which may differ from the current run's branch."""
    resumes: bool = False
    """Whether it ends a pause, for which a workflow needs an approval."""

    @property
    def environment(self) -> str:
        """The only environment, or ''. Several give `dev -e prod`, which equals no environment's name."""
        return " -e ".join(self.environments)

    @property
    def line(self) -> str:
        """The command as it is typed."""
        words = ["nyl", self.name]
        if self.environment:
            words += ["-e", self.environment]
        for option, value in self.options:
            if value is None:
                words.append(f"--{option}")
            elif (self.name, option) == ("promote", "path"):  # a named input in workflows, but positional here
                words.append(value)
            else:
                words.append(f"--{option} {value}")
        if self.argument:
            words.append(self.argument)
        return " ".join(words)

    def __str__(self) -> str:
        return f"`{self.line}`"

    def has(self, option: str) -> bool:
        """Return whether an option is given."""
        return any(name == option for name, _ in self.options)

    def values(self, option: str) -> list[str]:
        """Return the values of an option."""
        return [value for name, value in self.options if name == option and value is not None]

    def with_options(self, **options: str | bool | Sequence[str] | None) -> "CommandLine":
        """Append the options that are not given yet. False and empty values are skipped, and a list repeats one."""
        added: list[tuple[str, str | None]] = []
        for keyword, value in options.items():
            option = keyword.replace("_", "-")
            if not value or self.has(option):
                continue
            if isinstance(value, bool):
                added.append((option, None))
            elif isinstance(value, str):
                added.append((option, value))
            else:
                added += [(option, item) for item in value]
        return replace(self, options=(*self.options, *added))


def command(name: str, environment: str = "", /, **options: str | bool | Sequence[str] | None) -> CommandLine:
    """Return a command, such as `command("recover", "dev", unit="db", retry=True)`."""
    return CommandLine(name, (environment,) if environment else ()).with_options(**options)


def preview_command(name: str, preview: str) -> CommandLine:
    """Return a command such as `nyl preview down pr-7`."""
    return CommandLine(f"preview {name}", argument=preview)


def parse_command(line: str) -> CommandLine:
    """Parse a documented command, such as `nyl resume -e dev --unit db`. Its values must not contain ` --`."""
    head, *options = line.removeprefix("nyl ").split(" --")
    name, *environments = head.split(" -e ")
    pairs = (option.partition(" ") for option in options)
    return CommandLine(name, tuple(environments), tuple((option, value or None) for option, _, value in pairs))


def listed(texts: Iterable[object], most: int = 20) -> Sentence:
    """Join texts as `enumerated` does, but keep their typed parts."""
    items = list(texts)
    shown = (Sentence(", " if index else "", item) for index, item in enumerate(items[:most]))
    return Sentence(*shown, f" and {len(items) - most} more" if len(items) > most else "")


def clauses_of(text: object) -> tuple[object, ...]:
    """Return the clauses of a list, or else the text as its only clause."""
    return text.parts if isinstance(text, Clauses) else (text,)


def parts_of(text: object) -> Iterator[object]:
    """Yield the parts of a text and of the sentences in it, with the separators."""
    if not isinstance(text, Sentence):
        yield text
        return
    for index, part in enumerate(text.parts):
        if index and text.separator:
            yield text.separator
        yield from parts_of(part)


def commands_of(text: object) -> Iterator[CommandLine]:
    """Yield the commands in a text, including those in its phrases."""
    for part in parts_of(text):
        if isinstance(part, Phrase):
            yield from commands_of(part.text)
        elif isinstance(part, CommandLine):
            yield part


def map_parts(text: str, change: Callable[[object], object]) -> str:
    """Apply a function to each typed part of a text. Strings stay as they are."""
    if not isinstance(text, Sentence):
        return text
    return type(text)(*(map_parts(part, change) if isinstance(part, str) else change(part) for part in text.parts))


def map_commands(text: str, change: Callable[[CommandLine], object]) -> str:
    """Apply a function to each command in a text."""

    def visit(part: object) -> object:
        if isinstance(part, Phrase):
            return replace(part, text=map_commands(part.text, change))
        return change(part) if isinstance(part, CommandLine) else part

    return map_parts(text, visit)
