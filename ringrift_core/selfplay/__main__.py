"""`python -m ringrift_core.selfplay FOLDER TIME` merges the shards of a folder that were made before a time.

It runs at low priority, and prints how many shards it has written.
"""

import os
import sys
from datetime import datetime
from pathlib import Path

from ringrift_core.errors import RingriftError
from ringrift_core.selfplay.shard_merge import merge_folder

NICE = 15


def main() -> None:
    """Merge the folder named on the command line. If that fails, print the reason and exit with code 1."""
    folder, before = sys.argv[1:]
    os.nice(NICE)
    try:
        print(len(merge_folder(Path(folder), datetime.fromisoformat(before))))  # noqa: T201 - what the parent reads
    except RingriftError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
