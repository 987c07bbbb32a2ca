"""The inhibitor runs as long as the block, or the reason is reported."""

import os

import pytest

from p2p.rental.sleep_inhibitor import inhibit_sleep


def test_the_inhibitor_ends_with_the_block(tmp_path):
    with inhibit_sleep(["sh", "-c", 'echo $$ > "$0"; exec "$@"', str(tmp_path / "pid")]) as problem:
        pid = int((tmp_path / "pid").read_text())
        assert (problem, os.getsid(pid)) == ("", pid)
    with pytest.raises(ProcessLookupError):
        os.getsid(pid)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ([], "neither"),
        (["/missing/inhibitor"], "cannot run"),
        (["sh", "-c", "echo Access denied >&2"], "Access denied"),
    ],
)
def test_a_failure_is_explained(command, reason):
    with inhibit_sleep(command) as problem:
        assert reason in problem
