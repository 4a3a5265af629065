"""Adding a setting to nyl.toml."""

import pytest

from nyl.project.editing.settings import with_setting


@pytest.mark.parametrize(
    ("config", "edited"),
    [
        (b"", b"[github]\na = 1\n"),
        (b"# [github]", b"# [github]\n\n[github]\na = 1\n"),
        (b"[github] # ours\r\nb = 2\r\n", b"[github] # ours\r\na = 1\r\nb = 2\r\n"),
        (b"[github.preview]\n", b"[github.preview]\n\n[github]\na = 1\n"),
        (b"[github]\na = 2\n", None),
        (b"github = {b = 2}\n", None),
        (b"b = '''\n[github]\n'''\n", None),
    ],
)
def test_a_setting_is_added_only_if_the_others_stay_unchanged(config, edited):
    assert with_setting(config, "github", "a = 1") == edited
