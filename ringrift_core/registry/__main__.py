"""`python -m ringrift_core.registry MODELS FILE GAME TIME [MODE]`: adds a net to the registry and prints it as JSON.

An empty GAME accepts any game. In the mode `adapt` the net may be for a related game, and is adapted to this one; in
`recheck` a registered net is read again. Exit code 2 with one line on standard error when the file is not such a net.
"""

import os
import sys
from datetime import datetime
from pathlib import Path

from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.checkpoint_import import (
    ADAPT,
    RECHECK,
    adapt_and_register,
    admit_net,
    recheck_and_register,
)

NO_TORCH = "PyTorch is not installed; nets cannot be read without it"
NICE = 10  # the same priority as jobs, so that the node and its consensus come first
NO_MEMORY = "not enough memory to read the net"


def main() -> int:
    """Admit the net. Return the exit code."""
    models, path, game, now, *mode = sys.argv[1:]
    os.nice(NICE)
    try:
        key = ConfigKey.parse(game) if game else None
        added_at = datetime.fromisoformat(now)
        if mode and key is not None:
            register = {ADAPT: adapt_and_register, RECHECK: recheck_and_register}[mode[0]]
            net = register(Path(models), Path(path), key, added_at)
        else:
            net = admit_net(Path(models), Path(path), key, added_at)
    except RingriftError as error:
        return print_rejection_reason(str(error))
    except MemoryError:
        return print_rejection_reason(NO_MEMORY)
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] != "torch":
            raise
        return print_rejection_reason(NO_TORCH)
    print(net.model_dump_json())  # noqa: T201 - what the parent reads
    return 0


def print_rejection_reason(reason: str) -> int:
    """Print in one line why the net was not admitted. Return the exit code."""
    print(f"error: {reason}", file=sys.stderr)  # noqa: T201
    return 2


if __name__ == "__main__":
    sys.exit(main())
