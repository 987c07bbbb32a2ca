"""Commands as a user types them, run in this process: to start another one takes longer than most commands."""

import sys
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from io import BytesIO, TextIOWrapper
from subprocess import CompletedProcess
from unittest.mock import patch

import pytest

from p2p.cli.main import main


def run_cli(*words: object, command: Callable[[], object] = main) -> CompletedProcess[str]:
    """What a command prints, and its exit code; an error that it does not expect is raised here."""
    output, errors = (TextIOWrapper(BytesIO(), "utf-8", write_through=True) for _ in range(2))  # bytes are written, too
    line = ["ringrift", *map(str, words)]
    with (
        patch.object(sys, "argv", line),
        redirect_stdout(output),
        redirect_stderr(errors),
        pytest.raises(SystemExit) as ended,
    ):
        command()
    assert isinstance(ended.value.code, int)
    for stream in (output, errors):
        stream.seek(0)
    return CompletedProcess(line, ended.value.code, output.read(), errors.read())
