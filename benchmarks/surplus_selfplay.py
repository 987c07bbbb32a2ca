"""Measures what more selfplay buys when the trainer stays the same.

    python -m benchmarks.surplus_selfplay out/usual NET --generations 10
    python -m benchmarks.surplus_selfplay out/deeper NET --sims 64
    python -m benchmarks.equal_time hex8_2p out/deeper/5/candidate.pth:8 out/usual/5/candidate.pth:8

One process alternates the real selfplay and training jobs on hex8_2p. Every generation trains for the same number of
steps, so generations stand for a trainer's time. The ratio of the CPU times is the number of players per trainer.
"""

import argparse
import json
from pathlib import Path
from time import process_time

import numba
import torch

from benchmarks.replay_plan import PASSES_MAX, play_samples
from ringrift_core.jobs.spec import SelfplaySpec, TrainingSpec
from ringrift_core.jobs.training import run_training
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE

GAME = "hex8_2p"
STEPS = 156  # two passes over 20,000 samples
LEARNING_RATE = 0.005  # that of a young net


def run_generation(options: argparse.Namespace, net: Path, generation: int) -> Path:
    """Play with a net and train it, print the CPU times as JSON, and return the new net."""
    folder = options.folder
    seed = 1000 * options.seed + generation
    selfplay = SelfplaySpec(
        game=GAME,
        model=str(net),
        out=folder / "shards",
        unfinished=folder / "unfinished",
        seed=seed,
        sims=options.sims,
        full_share=options.full_share,
        search_version=options.search,
        slots=64,
        shard_seconds=1,
    )
    training = TrainingSpec(
        game=GAME,
        data=(selfplay.out,),
        out=folder / str(generation),
        parent=net,
        seed=seed,
        steps=STEPS,
        learning_rate=LEARNING_RATE,
        passes=PASSES_MAX,
        recent_window=True,
        precision="fp32",
    )

    started_s = process_time()
    play_samples(selfplay, options.samples)
    played_s = process_time()
    run_training(training, lambda _report: None, lambda: False)
    times = {"selfplay_s": round(played_s - started_s), "training_s": round(process_time() - played_s)}
    print(json.dumps({"run": str(training.out), **times}), flush=True)
    return training.out / CANDIDATE_FILE


def main() -> None:
    """Run the generations on one core."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("net", type=Path, help="the net to start from")
    parser.add_argument("--generations", type=int, default=5)
    parser.add_argument("--samples", type=int, default=20_000, help="new samples per generation")
    parser.add_argument("--sims", type=int, default=16)
    parser.add_argument("--full-share", type=float, help="share of full searches; by default as in the loop")
    parser.add_argument("--search", type=int, choices=(1, 2), default=1)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if options.folder.exists():
        parser.error(f"{options.folder} exists; choose a new folder")

    numba.set_num_threads(1)
    torch.set_num_threads(1)
    net = options.net
    for generation in range(1, options.generations + 1):
        net = run_generation(options, net, generation)


if __name__ == "__main__":
    main()
