"""Whether one net for several games beats a separate net for each, with the same games and the same number of steps.

    python -m benchmarks.shared_net FOLDER --begin NET hex8_2p=SHARDS hex8_3p=SHARDS hex8_4p=SHARDS --steps 600

All nets begin as NET, adapted to their game. The separate nets each learn from their own game. The shared net takes the
same batches, from the games in turn; only the heads whose size depends on the number of players are separate. Then each
is tested on held-out games, and the shared net plays against the separate one. The nets are written to FOLDER.
"""

import argparse
import json
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

import numba
import numpy as np
import torch

from ringrift_core.commands.bench_train import Feed
from ringrift_core.evaluation.gauntlet import CHUNK_GAMES
from ringrift_core.evaluation.openings import Book
from ringrift_core.evaluation.series import Series
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.adaptation import adapted
from ringrift_core.nn.checkpoint import Checkpoint, load_checkpoint, save_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.players.roster import agent_of
from ringrift_core.training.batches import BatchBuilder
from ringrift_core.training.stream import SampleStream
from ringrift_core.training.trainer import Trainer, TrainerSettings
from ringrift_core.training.window import ShardStore, commit_window

CPU = torch.device("cpu")
BATCH, LEARNING_RATE, ROOT_SHARE = 256, 0.001, 0.05  # as in the later trainings of a loop
SEAT_HEADS = ("win", "score", "ownership")
WAYS = ("shared", "separate")


def feed_of(key: ConfigKey, shards: Path) -> Feed:
    """The batches of a game, the same at each call."""
    store = ShardStore((shards,))
    window = commit_window(store, key, datetime.now(UTC), None)
    return Feed(SampleStream(store, window, BATCH, seed=1, root_share=ROOT_SHARE), BatchBuilder(key, CPU))


def share_weights(net: Net, other: Net) -> None:
    """Make a net use the parameters of another one, except in the heads for the seats."""
    for name, parameter in other.named_parameters():
        if not name.startswith(SEAT_HEADS):
            module, _, attribute = name.rpartition(".")
            setattr(net.get_submodule(module), attribute, parameter)


def trained(begin: Checkpoint, shards: Mapping[ConfigKey, Path], steps: int, folder: Path) -> dict[str, float]:
    """Train one net for all these games, with `steps` for each; store it for each game, and return its losses."""
    nets = [adapted(begin.net, key) for key in shards]
    for net in nets[1:]:
        share_weights(net, nets[0])
    trainers = [Trainer(net, TrainerSettings(steps=steps, learning_rate=LEARNING_RATE), CPU) for net in nets]
    feeds = [feed_of(key, path) for key, path in shards.items()]
    turns = [(trainer, feed.batches()) for trainer, feed in zip(trainers, feeds, strict=True)]
    for _ in range(steps):
        for trainer, batches in turns:
            trainer.step(*next(batches))
    losses = {}
    for key, trainer, feed in zip(shards, trainers, feeds, strict=True):
        save_checkpoint(folder / f"{key}.pth", trainer.average, begin.head)
        rows = feed.stream.validation()
        batch = feed.assembler.assemble(rows, feed.assembler.symmetries(len(rows), np.random.default_rng(1)))
        losses[str(key)] = round(float(trainer.judge(*batch).total), 3)
    return losses


def share_of_shared(key: ConfigKey, folder: Path, games: int, sims: int) -> list[float]:
    """The share of first places of the shared net among separate ones, and its 95 % bounds."""
    one, other = (agent_of(f"{folder / way / str(key)}.pth:{sims}", key) for way in WAYS)
    book = Book.of(key)
    series = Series("shared", one, other, book, book.draw(games // key.players, 1), [1])
    return [round(it, 3) for it in series.result(series.play_all(4 * CHUNK_GAMES)).share(0)]


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("shards", nargs="+", metavar="GAME=SHARDS")
    parser.add_argument("--begin", type=Path, required=True, help="a net for a board of the same shape")
    parser.add_argument("--steps", type=int, default=600, help="per game")
    parser.add_argument("--games", type=int, default=408, help="per match")
    parser.add_argument("--sims", type=int, default=16)
    options = parser.parse_args()
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    shards = {ConfigKey.parse(game): Path(path) for game, _, path in (it.partition("=") for it in options.shards)}
    begin = load_checkpoint(options.begin)
    shared = trained(begin, shards, options.steps, options.folder / "shared")
    for key, path in shards.items():
        separate = trained(begin, {key: path}, options.steps, options.folder / "separate")
        line = {
            "game": str(key),
            "loss": {"shared": shared[str(key)], "separate": separate[str(key)]},
            "first_places_of_shared": share_of_shared(key, options.folder, options.games, options.sims),
        }
        print(json.dumps(line), flush=True)


if __name__ == "__main__":
    main()
