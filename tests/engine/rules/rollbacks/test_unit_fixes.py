"""Any edit of a rolled-back unit may be its fix, except a secret's rotation."""

from types import SimpleNamespace

import pytest

from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.rollbacks.unit_fixes import may_be_fixed, unfixed_error
from nyl.project.resources import EnvironmentSource

SECRETS = ("/source", "secrets.yaml")


def version(text):
    """Read the versions of the spec, the code and the SOPS file from a text such as `1 2 1`. `-` is a missing file."""
    spec, *digests = text.split()
    files = zip([("/source", "main.tf"), SECRETS], digests, strict=True)
    return UnitVersion({"image": spec}, {file: (digest, False) for file, digest in files if digest != "-"})


CASES = {
    "no change": ("1 1 1", "1 2 1", "1 2 1", False),
    "an edited file": ("1 1 1", "1 2 1", "1 3 1", True),
    "a deleted file": ("1 - 1", "1 2 1", "1 - 1", True),
    "an edited spec": ("1 1 1", "1 2 1", "2 2 1", True),
    "a revert": ("1 1 1", "1 2 1", "1 1 1", True),
    "a rotation": ("1 1 1", "1 2 1", "1 2 2", False),
    "a rotation after a bug in the spec": ("1 1 1", "2 1 1", "2 1 2", False),
    "a rotation after a release with a new secret": ("1 1 1", "1 2 2", "1 2 3", False),
    "a rotation with a fix": ("1 1 1", "1 2 1", "1 3 2", True),
    "a corrected secret": ("1 1 1", "1 1 2", "1 1 3", True),
    "a secret that is still wrong": ("1 1 1", "1 1 2", "1 1 2", False),
}


@pytest.mark.parametrize(("restored", "undone", "declared", "expected"), CASES.values(), ids=CASES)
def test_which_edits_may_be_a_fix(restored, undone, declared, expected):
    versions = {"undone": version(undone), "restored": version(restored)}
    assert may_be_fixed(version(declared), **versions, sops_files={SECRETS}) is expected


def test_the_refusal_offers_the_fix_before_the_option():
    environment = SimpleNamespace(name="prod", source=EnvironmentSource(commit="a" * 40))

    fix = unfixed_error(environment, ["api", "web"], "b" * 40).diagnostic.fix

    assert fix.startswith("pin a fix")
    assert fix.endswith("`nyl resume -e prod --unit api --end-rollback`")
