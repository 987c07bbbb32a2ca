"""A program that writes shards until it is killed, again and again; its output names each shard that was acknowledged.

`python -m tests.e2e.programs.shard_writer FOLDER SEED KILLS [planted]`; with "planted" files are not written whole, to
see that the test around this notices.
"""

import os
import signal
import sys
import time
from contextlib import nullcontext
from dataclasses import replace
from itertools import count
from pathlib import Path
from unittest import mock

import numpy as np

from ringrift_core.selfplay import shard_io
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_io import write_shard
from tests.support.builders.played_games import played_games, shard_metadata

GAP_S = 0.03  # of the planted bug, so long that many kills fall into it


def write_in_halves(path: Path, content: bytes) -> None:
    """The planted bug."""
    with path.open("wb") as file:
        file.write(content[: len(content) // 2])
        file.flush()
        time.sleep(GAP_S)
        file.write(content[len(content) // 2 :])


def write_and_acknowledge(folder: Path, games: list[PlayedGame], number: int) -> None:
    """Write a shard that differs from all others, and print its name when the write has returned."""
    written = write_shard(folder, [replace(game, number=number) for game in games], shard_metadata())
    os.write(sys.stdout.fileno(), f"{written.name}\n".encode())


def main(folder: Path, seed: int, kills: int) -> None:
    """Fork a writer, kill it after a random while, and so on."""
    rng = np.random.default_rng(seed)
    games = played_games(count=6)
    write_shard(folder / "warm", games, shard_metadata())
    for kill in range(kills):
        begun, begins = os.pipe()
        forked_at = time.monotonic()
        writer = os.fork()
        if writer == 0:
            numbers = count(kill << 20)
            write_and_acknowledge(folder, games, next(numbers))
            os.write(begins, b".")
            for number in numbers:
                write_and_acknowledge(folder, games, number)
        os.close(begins)
        os.read(begun, 1)
        os.close(begun)
        # The first write sets the scale, so that the kills reach every part of a write on a busy machine too.
        time.sleep((time.monotonic() - forked_at) * rng.random())
        os.kill(writer, signal.SIGKILL)
        _, status = os.waitpid(writer, 0)
        assert os.WIFSIGNALED(status), "the writer ended by itself"


if __name__ == "__main__":
    planted = mock.patch.object(shard_io, "write_atomic", write_in_halves)
    with planted if "planted" in sys.argv else nullcontext():
        main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
