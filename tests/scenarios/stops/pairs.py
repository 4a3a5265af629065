"""A project in which a person can ask for a unit's rollback, a pause, a hotfix, a freeze and a rotation.

Each request has its own unit, so the deployed versions show which requests are in effect:

    commit      db          mailer  portal  search
    release-1   v1          v1      v1      v1
    release-2   v1          bug     v1      v1
    release-3   v1          bug     bug     v1      deployed
    main        unreleased  bug     bug     v1

`db` sets a password, with which the others log in.
"""

import re
import shlex

from tests.support.worlds import passwords
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, use_sops

UNITS = ("db", "mailer", "portal", "search")
FROZEN, PAUSED, HELD = "NYL-ENVIRONMENT-FROZEN", "NYL-ENVIRONMENT-PAUSED", "NYL-UNIT-HELD"
RECONCILE = "nyl reconcile -e prod"


def project(directory, build):
    world = copied(directory, build)
    world.environ["SOPS_AGE_KEY_FILE"] = str(directory / "age.key")
    return world


def following_main(world):
    return _released(world.environment("prod", protectedRefs=["main", "hotfix"]), "prod")


def promoted(world):
    """`staging` has also tested `main`, which is not promoted."""
    ends = {"from": {"environment": "staging"}, "to": {"environment": "prod"}}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", ends))
    world.environment("prod", source={"fromPromotion": {"path": "release"}}, protectedRefs=["main", "hotfix"])
    _released(world.environment("staging"), "staging", "prod").reconcile("-e", "staging")
    return world


def _released(world, *environments):
    encrypt(use_sops(world, passwords.FILE), passwords.FILE, "password: old-password\n")
    declare(world, **dict.fromkeys(UNITS, "v1")).initialise(*environments)
    for number, versions in enumerate([{}, {"mailer": "bug"}, {"portal": "bug"}], start=1):
        world.git("tag", f"release-{number}", declare(world, **versions).commit())
        promote(world)
        world.reconcile("-e", "prod")
    declare(world, db="unreleased").commit()
    return world


def promote(world):
    if (world.project / "path.yaml").exists():
        world.reconcile("-e", "staging")
        follow(world, "nyl promote release")


def declare(world, **versions):
    stored = '"${HOME%/*}/password-$NYL_ENVIRONMENT"'
    for name, version in versions.items():
        login = f'echo "$PASSWORD" > {stored}' if name == "db" else f'grep -qx "$PASSWORD" {stored}'
        script = f'{login} && echo "{name} {version} $PASSWORD" >> "${{HOME%/*}}/deployed-$NYL_ENVIRONMENT"'
        world.unit(name, script=script, dependsOn=[] if name == "db" else ["db"], **passwords.USES_PASSWORD)
    return world


def deployments(world):
    """Return the unit, version and password of each execution in `prod`, oldest first."""
    return [tuple(line.split()) for line in (world.tmp / "deployed-prod").read_text().splitlines()]


def live(world):
    return {unit: (version, password) for unit, version, password in deployments(world)}


def status(world):
    return run(world, "nyl status -e prod")


def run(world, line):
    """Run a printed command. A person fills in the reason."""
    return world.report(*shlex.split(line.replace("<text>", "Urgent"))[1:], exits=(0, 2))


def printed(report, code):
    """Return the commands in the fixes of a code."""
    fixes = " ".join(each["fix"] for each in report.diagnostics if each["code"] == code)
    return re.findall(r"`(nyl [^`]+)`", fixes)


def follow(world, line, *, is_rotation=False):
    """Run a command, and then the printed ones that continue it, until none is left. Return the last report.

    A person who asks for a rotation follows only its commands, because an error's command would deploy `main` too.
    """
    pending, done = [line], []
    while pending:
        line = pending.pop(0)
        assert line not in done, "The printed commands form a loop."
        done.append(line)
        report = run(world, line)
        if not pending:
            retries = [] if is_rotation else _retries(report)
            pending = retries or printed(report, passwords.ROTATED)
    return report


def _retries(report):
    """An error's last command repeats the stopped one."""
    return [printed(report, each["code"])[-1] for each in report.diagnostics if each["severity"] == "error"]
