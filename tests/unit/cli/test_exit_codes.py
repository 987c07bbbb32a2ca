"""An expected error becomes one line and an exit code."""

import pytest

from p2p.cli.exit_codes import run_and_exit


@pytest.mark.parametrize(
    ("error", "code", "text"),
    [(None, 0, ""), (MemoryError(), 2, "error: not enough memory"), (OSError("bad \udcff"), 2, r"error: bad \udcff")],
)
def test_errors_of_the_system_end_a_command_without_a_traceback(error, code, text, capsys):
    def command():
        if error is not None:
            raise error

    with pytest.raises(SystemExit) as exit_info:
        run_and_exit(command)
    assert exit_info.value.code == code
    assert capsys.readouterr().err.startswith(text)
