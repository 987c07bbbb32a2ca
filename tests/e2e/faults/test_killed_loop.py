"""The whole loop under kill -9; `make soak` does the same with 50 kills."""

from pathlib import Path

from tests.killer import killed

# A kill can miss the moment in which a planted bug shows. The killer stops at the first fault.
AT_A_START = ("--kills", "4", "--instant", "job_started")


def test_a_loop_that_is_killed_goes_on_and_has_all_that_it_acknowledged(tmp_path: Path):
    kills, end = killed("loop", tmp_path, "--kills", "2", "--seed", "2", "--patience", "5")
    assert end["faults"] == [], kills
    assert end["counts"]["up"] >= 2


def test_acknowledging_before_writing_would_be_noticed(tmp_path: Path):
    _, end = killed("loop", tmp_path, *AT_A_START, "--victim", "loop", "--planted", "early")
    assert any("was acknowledged" in fault for fault in end["faults"])


def test_leaving_what_earlier_lives_have_left_would_be_noticed(tmp_path: Path):
    kills, end = killed("loop", tmp_path, *AT_A_START, "--victim", "frozen", "--planted", "unswept")
    assert any("processes of earlier lives are still there" in fault for fault in end["faults"]), kills
