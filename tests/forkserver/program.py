"""Which command lines a fork can run, and running them as the interpreter would."""

import os
import re
import runpy
import signal
import sys
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from execnet.gateway_io import popen_bootstrapline

from managers.jobs.fork_server.linux import run_exit_handlers

SCRIPTS = frozenset(str(Path(sys.executable).with_name(name)) for name in ("ringrift", "ringrift-p2p"))
PRELOADED_NAME = re.compile(r"\b(p2p|managers|ringrift|ringrift_core|tests|torch)\b")


class Program(NamedTuple):
    option: str  # -m, -c, or empty for a script
    source: str
    arguments: list[str]
    imports_from_cwd: bool


def parse_program(words):
    """None for other programs, for other options of Python, and for code that gains nothing from a fork."""
    if words[0] in SCRIPTS:
        return Program("", words[0], words[1:], imports_from_cwd=False)
    if words == [sys.executable, "-u", "-c", popen_bootstrapline]:  # a worker of pytest-xdist
        return Program("-c", popen_bootstrapline, [], imports_from_cwd=True)
    has_safe_path = words[1:2] == ["-P"]
    match words[2:] if has_safe_path else words[1:]:
        case ["-m" | "-c" as option, source, *rest] if words[0] == sys.executable and PRELOADED_NAME.search(source):
            return Program(option, source, rest, imports_from_cwd=not has_safe_path)
    return None


def run_and_exit(program):
    """Like a child of `multiprocessing`, exit without tearing down the modules, which would copy all their pages."""
    status = 0
    try:
        _run(program)
    except SystemExit as error:
        status = error.code or 0
    except BaseException as error:  # noqa: BLE001 - as the interpreter
        sys.excepthook(*sys.exc_info())
        status = signal.SIGINT if isinstance(error, KeyboardInterrupt) else 1
    if not isinstance(status, int):
        print(status, file=sys.stderr)
        status = 1
    run_exit_handlers()
    if status is signal.SIGINT:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    os._exit(status)


def _run(program):
    sys.argv[:] = [program.option or program.source, *program.arguments]
    if program.imports_from_cwd:
        sys.path.insert(0, os.getcwd())
    main = sys.modules["__main__"] = ModuleType("__main__")
    if program.option == "-m":
        if not hasattr(sys.modules.get(program.source), "__path__"):
            sys.modules.pop(program.source, None)  # or runpy warns that it is imported already
        runpy._run_module_as_main(program.source)
    elif program.option == "-c":
        exec(program.source, vars(main))
    else:
        runpy.run_path(program.source, run_name="__main__")
