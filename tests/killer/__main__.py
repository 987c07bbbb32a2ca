"""The command line of the killer."""

import argparse
import signal
import sys
from importlib import import_module
from pathlib import Path
from time import monotonic

from tests.killer import KINDS, say


def main() -> int:
    """Kill the kind of victim that the first argument names; exit code 1 for a fault."""
    parser = argparse.ArgumentParser(prog="python -m tests.killer")
    kinds = parser.add_subparsers(dest="kind", required=True)
    for name, victim in KINDS.items():
        options = kinds.add_parser(name, help=victim)
        options.add_argument("folder", type=Path)
        options.add_argument("--seed", type=int, default=1)
        if [name] == sys.argv[1:2]:  # the others take seconds to import
            kind = import_module(f"tests.killer.{name}")
            kind.options(options)
    asked = parser.parse_args()
    asked.folder.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the victims are ended, too
    began = monotonic()
    found = kind.run(asked)
    say({"kind": asked.kind, "seed": asked.seed, "took_s": round(monotonic() - began), **found})
    return 1 if found["faults"] else 0


if __name__ == "__main__":
    sys.exit(main())
