import pytest

from nyl.core.streams import kept_stdout, write_out


def test_nested_captures_write_to_the_same_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    with kept_stdout(), kept_stdout():
        print("of a driver")
        write_out("of nyl\n")
    reported = capsys.readouterr()
    assert (reported.out, reported.err) == ("of nyl\n", "of a driver\n")
