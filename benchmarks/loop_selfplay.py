"""Compares the speed of selfplay in a node with that of the same jobs without a node; prints JSON.

    python -m benchmarks.loop_selfplay [--game hex8_2p] [--sims 16] [--processes 2] [--turns 6] [--seconds 20]

A node plays with a random nano net and never trains. In turns with it, on the same cores, as many bare selfplay jobs
play with the same net and settings. The figures of the node include all that a node does: its control process, disk and
pipes. selfplay_sides.py explains how speed is measured.
"""

import argparse
import asyncio
import json
import os
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from benchmarks.selfplay_sides import (
    Rates,
    Side,
    await_ready,
    in_turns,
    kill_all,
    progress_line,
    register_random_net,
    start,
)
from managers.machine.node_folder import NodeFolder
from managers.state.commands import AddNet, CommandPayload, Promote
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.node.running import run_embedded_node
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.config.loading import load_settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.checkpoint_import import to_admitted_net

# No training begins, and the matches of the forced champion end soon, since they take a core from selfplay.
SELFPLAY_ONLY = {
    "training.trigger_threshold_games": 100_000_000,
    "evaluation.rating_games": 2,
    "evaluation.proving_games": 0,
}
RATIOS = ("per_s", "per_core_s")
ASKED = ("game", "sims", "processes", "turns", "seconds")
LOOP = "--loop"


def arguments(text: str) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=text.splitlines()[0])
    parser.add_argument("--game", default="hex8_2p")
    parser.add_argument("--sims", type=int, default=16)
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--turns", type=int, default=6, help="of each side")
    parser.add_argument("--seconds", type=float, default=20.0, help="of a turn")
    parser.add_argument(LOOP, dest="loop", type=Path, default=None, help=argparse.SUPPRESS)
    return parser.parse_args()


# ---- the loop's side, a process of its own ----


def write(job: Job, report: JobMessage) -> None:
    """Report listener of the node: writes the lines that the measuring process counts."""
    if (line := progress_line(job, report)) is not None:
        os.write(1, line)


async def loop(options: argparse.Namespace) -> None:
    """Run a node with the net of its registry as champion, until standard input ends."""
    overrides = {
        "node.data_dir": str(options.loop), "node.cores": options.processes, "games": (options.game,),
        "selfplay.sims": options.sims, **SELFPLAY_ONLY,
    }  # fmt: skip
    settings = load_settings(overrides=overrides).settings
    folder = NodeFolder(options.loop)
    (version,) = await asyncio.to_thread(ModelRegistry(folder.models).versions, ConfigKey.parse(options.game))
    net = version.sha256
    bodies: Sequence[CommandPayload] = (
        AddNet(game=options.game, **to_admitted_net(version).model_dump(exclude={"rules_digest"})),
        Promote(game=options.game, candidate=net, expected=None, how="manual", reason="benchmark"),
    )
    async with run_embedded_node(settings) as pipeline:
        pipeline.node.report_listeners.append(write)
        for body in bodies:
            await pipeline.node.proposer("benchmark").propose(body)
        orders = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(orders), sys.stdin)
        await orders.read()


# ---- both sides ----


def bare_command(folder: NodeFolder, options: argparse.Namespace, net: str, number: int) -> list[str]:
    """The command of a selfplay job with the settings of the node's jobs."""
    spec = folder.root / f"bare-{number}.json"
    form = {
        "kind": "selfplay", "game": options.game, "model": str(folder.net(net)), "out": str(folder.root / "bare"),
        "seed": number, "games": 0, "sims": options.sims, "opening_max": 6, "drawn_decisions": 20,
    }  # fmt: skip
    spec.write_text(json.dumps(form))
    return [sys.executable, "-P", "-m", "ringrift_core.jobs", str(spec)]


def loop_command(folder: NodeFolder, options: argparse.Namespace) -> list[str]:
    """The command of a node in a folder whose registry has the net."""
    words = [sys.executable, "-m", "benchmarks.loop_selfplay", LOOP, str(folder.root), "--game", options.game]
    return [*words, "--sims", str(options.sims), "--processes", str(options.processes)]


def measure(options: argparse.Namespace, folder: NodeFolder, on_turn: Callable[[str], None]) -> dict[str, Rates]:
    """Measure both sides in turns; return their median rates."""
    net = register_random_net(folder, options.game)
    bare = [bare_command(folder, options, net, number) for number in range(options.processes)]
    sides = Side([start(loop_command(folder, options))]), Side([start(command) for command in bare])
    try:
        await_ready(sides, options.processes)
        return in_turns(("loop", sides[0]), ("bare", sides[1]), options.turns, options.seconds, on_turn)
    finally:
        kill_all(sides)


def answer(options: argparse.Namespace, rates: dict[str, Rates], one: str, of: str) -> str:
    """The report as JSON, with the ratio of the rates of side `one` to those of side `of`."""
    ratio = {name: round(rates[one][name] / rates[of][name], 3) for name in RATIOS}
    settings = {name: getattr(options, name) for name in ASKED}
    return json.dumps({**settings, **rates, f"{one}_of_{of}": ratio, "cpu": cpu_name()}, indent=1)


def shown(text: str) -> None:
    """Print the rates of a finished turn to standard error."""
    print(text, file=sys.stderr, flush=True)


def main() -> None:
    """Measure and print, or run the node's side if started for that."""
    options = arguments(__doc__ or "")
    if options.loop is not None:
        asyncio.run(loop(options))
        return
    with tempfile.TemporaryDirectory() as name:
        print(answer(options, measure(options, NodeFolder(Path(name)), shown), "loop", "bare"))


if __name__ == "__main__":
    main()
