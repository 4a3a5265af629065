"""Find the commands that a message advises, and run them."""

import re
import shlex


def printed(text: str, name: str) -> list[str]:
    [line] = set(re.findall(rf"`nyl ({name} [^`]*)`", " ".join(text.split())))
    return shlex.split(line.replace("<text>", "Urgent"))


def printed_reconcile(text: str) -> list[str]:
    return printed(text, "reconcile")


def commands(fix):
    return re.findall(r"`(nyl [^`]+)`", fix)


def paste(world, *lines, exits=0):
    *first, last = (shlex.split(line)[1:] for line in lines)
    for arguments in first:
        world.nyl(*arguments, exits=(0, 4))
    return world.report(*last, exits=exits)


def fix_of(report, code):
    return next(each["fix"] for each in report.diagnostics if each["code"] == code)
