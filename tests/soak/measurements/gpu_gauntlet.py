"""`python -m tests.soak.measurements.gpu_gauntlet`: batch sizes, GPU load and time of a gauntlet on a simulated GPU.

The nets' outputs are noise, so each match has a fixed length, that of a candidate that passes clearly. Times are
simulated, and hardly depend on the host's load. `--serial` turns off parallel leaves and the second thread.
"""

import argparse
import multiprocessing
import os
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.fake_gpu.cost_model import CARDS, SEARCH_S, batch_s
from tests.fake_gpu.driver import FOLDER, Driver
from tests.fake_gpu.gpu_job import plug_in
from tests.fake_gpu.simulated_gpu import UUID, SimulatedGpu

BATCH = 1024
GAMES = {"random": 114, "heuristic": 114, "champion": 498}
QUALIFICATION_GAMES, PART_GAMES, CANARY_GAMES = 64, 512, 64


def selfplay(options: argparse.Namespace) -> None:
    """Use the GPU as a selfplay process with full batches does."""
    driver, board = Driver(UUID, "selfplay"), options.game.partition("_")[0]
    driver.call("context")
    while True:
        driver.launch(0.0, BATCH * SEARCH_S[board])
        driver.launch(batch_s(options.gpu, board, options.size, BATCH))
        driver.wait()


def play(options: argparse.Namespace, folder: Path) -> Iterator[tuple[str, int, int]]:
    """Yield the name of each finished stage, with the batches and positions so far."""
    plug_in("gauntlet")  # before the imports, which take time
    from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES, GameGauntlet, GauntletSettings, gauntlet_opponents
    from ringrift_core.evaluation.matches.series import MatchSeries
    from ringrift_core.evaluation.openings import OpeningBook
    from ringrift_core.nn.autotune import inference_settings
    from ringrift_core.nn.autotune.speed_measurement import TunedSettings
    from ringrift_core.nn.formats.checkpoint import save_checkpoint
    from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
    from ringrift_core.nn.net import Net
    from ringrift_core.players import search_player
    from ringrift_core.players.factory import load_agent

    inference_settings.get_tuned_settings = lambda *_: TunedSettings("fp16", BATCH, 0.0)
    if options.serial:
        search_player.runs_on_gpu = lambda _: False
    book, now, agents = OpeningBook.of(options.game), datetime.now(UTC), []
    for version in (1, 2):
        save_checkpoint(
            folder / "net.pth", Net(book.key, options.size, version=2), CheckpointMetadata(version, now.isoformat())
        )
        agents.append(load_agent(str(folder / "net.pth"), book.key, search=options.search, device="cuda"))

    def match(games):
        MatchSeries("match", *agents, book, book.draw(-(-games // book.key.players), 1), [1]).play_all(CHUNK_GAMES)

    def gauntlet():
        match(QUALIFICATION_GAMES)
        for opponent in gauntlet_opponents(book.key, agents[1]):
            games = GAMES[opponent.role] // book.key.players * book.key.players
            GameGauntlet(book.key, GauntletSettings(1, games, games), folder).run(agents[0], [opponent], now)

    stages = {"gauntlet": gauntlet, "part": partial(match, PART_GAMES), "canary": partial(match, CANARY_GAMES)}
    traffic = [agent.evaluator.evaluator.traffic for agent in agents]
    for name in ("loading", *options.jobs):
        stages.get(name, partial(match, 1))()
        yield name, sum(net.batches for net in traffic), sum(net.positions for net in traffic)


def report(options: argparse.Namespace, folder: Path, pipe) -> None:
    for stage in play(options, folder):
        pipe.send(stage)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gpu", default="NVIDIA GeForce RTX 4090", choices=CARDS)
    parser.add_argument("--game", default="hex8_2p")
    parser.add_argument("--size", default="small")
    parser.add_argument("--selfplay", type=int, default=0, help="processes on the same GPU")
    parser.add_argument("--search", type=int, default=2, help="version")
    parser.add_argument("--serial", action="store_true")
    jobs = ["gauntlet", "part", "canary"]
    parser.add_argument("--jobs", nargs="+", choices=jobs, default=jobs)
    options, spawn = parser.parse_args(), multiprocessing.get_context("spawn")
    with (
        TemporaryDirectory() as folder,
        SimulatedGpu(Path(folder), options.gpu, host_cpu=True) as gpu,
        ExitStack() as cleanup,
    ):
        os.environ.update({FOLDER: folder, "CUDA_VISIBLE_DEVICES": UUID})

        def start(target, *arguments):
            process = spawn.Process(target=target, args=(options, *arguments))
            process.start()
            cleanup.callback(process.join)
            cleanup.callback(process.kill)

        stages, sender = spawn.Pipe(duplex=False)
        with sender:
            start(report, Path(folder), sender)
        before = (*stages.recv()[1:], gpu.device.now, gpu.device.busy_s)
        for _ in range(options.selfplay):
            start(selfplay)
        for _ in options.jobs:
            name, *after = (*stages.recv(), gpu.device.now, gpu.device.busy_s)
            batches, positions, seconds, busy_s = (new - old for new, old in zip(after, before, strict=True))
            load = f"GPU {busy_s / seconds:.0%} busy, {seconds:.0f} s (simulated)"
            print(f"{name}: {batches:,} batches of {positions / batches:.0f} positions, {load}", flush=True)
            before = after


if __name__ == "__main__":
    main()
