"""Makes suggested commands work in a shell whose PATH lacks this installation, as after `make demo`."""

import os
import re
import shlex
import shutil
import sysconfig
from pathlib import Path

# Messages put a suggested command in backticks or parentheses, or after a colon.
SUGGESTED_PROGRAM = re.compile(r"(?:(?<=[`(])|(?<=: ))ringrift(?:-p2p)?(?=[ `)])")


def locate_program(name: str) -> str:
    """Return the shell word that runs this installation's program `name`.

    That is the program's quoted path, unless PATH leads to it or it is not installed in this Python's scripts folder.
    """
    script = Path(sysconfig.get_path("scripts"), name)
    if not os.access(script, os.X_OK):
        return name
    script_on_path = shutil.which(name)
    if script_on_path is not None and script.samefile(script_on_path):
        return name
    return shlex.quote(str(script))


def add_program_paths(message: str) -> str:
    """Apply `locate_program` to each command that a message suggests."""
    return SUGGESTED_PROGRAM.sub(lambda program: locate_program(program[0]), message)
