"""Replays a game's plan on one core, without a cluster: selfplay and training take turns, and no match is played.

    python -m benchmarks.replay_plan out/planned square8_2p --core-minutes 100 --seed 5
    python -m benchmarks.replay_plan out/micro square8_2p --core-minutes 100 --seed 5 --set training.size=micro
    python -m benchmarks.replay_plan out/no-solver square8_2p --core-minutes 100 --seed 5 --solver-effort 0
    ringrift match out/planned/newest.pth:16,expert-v3:16 --game square8_2p --games 4000

It starts from the bundled net, as a rented night does. There, more samples may arrive before a run starts than it waits
for; `--samples` gives their numbers. A replay that is interrupted continues with the same command.
"""

import argparse
import json
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from time import process_time

import numba
import torch

from managers.deciders.learning.game_samples import GameSamples, count_bundled_samples
from managers.deciders.learning.recipe import plan_game
from ringrift_core.config.loading import load_settings, parse_override
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec, TrainingSpec
from ringrift_core.jobs.training import run_training
from ringrift_core.players.names import EXPERT, expert_net_path
from ringrift_core.search import settings as search_settings
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE

PASSES_MAX = 1000  # the starting net's earlier training must not limit the steps


@dataclass(frozen=True, slots=True)
class Generation:
    """One round of selfplay and the run that follows it."""

    samples: int
    size: str
    window: int
    steps: int
    batch: int
    learning_rate: float
    selfplay_s: float
    training_s: float


def play_samples(spec: SelfplaySpec, samples: int) -> int:
    """Run a selfplay job until it has written at least this many samples, and return their number."""
    played = 0

    def count(report: Mapping[str, object]) -> None:
        nonlocal played
        if isinstance(written := report.get("written_samples"), int):
            played = written

    run_selfplay(spec, count, lambda: played >= samples)
    return played


def run_generation(folder: Path, number: int, samples: GameSamples, settings: Settings, wanted: int) -> Generation:
    """Play `wanted` samples, or with 0 until a run is due, then make the plan's run. The first `number` is 1."""
    out = folder / str(number)
    shutil.rmtree(out, ignore_errors=True)
    bundled_net = expert_net_path(ConfigKey.parse(samples.game), EXPERT)
    net = bundled_net if number == 1 else folder / str(number - 1) / "run" / CANDIDATE_FILE
    seed = 1000 * settings.seed + number

    started_s = process_time()
    plan = plan_game(samples, settings)
    selfplay = SelfplaySpec(
        game=samples.game,
        model=str(net),
        out=out / "shards",
        unfinished=folder / "unfinished",
        seed=seed,
        sims=plan.sims.value,
        full_share=plan.full_share,
        search_version=plan.search_version.value,
    )
    new = play_samples(selfplay, wanted or round(plan.run_games.value * samples.samples_per_game))
    played_s = process_time()

    plan = plan_game(replace(samples, played=samples.played + new, new=new), settings)
    training = TrainingSpec(
        game=samples.game,
        data=tuple(sorted(folder.glob("*/shards"))),
        out=out / "run",
        parent=net,
        seed=seed,
        size=plan.size.value,
        window=plan.window.value,
        steps=plan.steps.value,
        batch=plan.batch.value,
        learning_rate=plan.learning_rate.value,
        passes=PASSES_MAX,
    )
    run_training(training, lambda _report: None, lambda: False)
    shutil.copyfile(training.out / CANDIDATE_FILE, folder / "newest.pth")
    run = training.model_dump(include={"size", "window", "steps", "batch", "learning_rate"})
    return Generation(new, **run, selfplay_s=round(played_s - started_s), training_s=round(process_time() - played_s))


def count_after(game: str, generations: list[Generation]) -> GameSamples:
    """Count the samples of a game that has started from its bundled net."""
    start = count_bundled_samples(game)
    return replace(
        start,
        size=generations[-1].size if generations else start.size,
        draws=start.draws + sum(generation.steps * generation.batch for generation in generations),
        played=sum(generation.samples for generation in generations),
    )


def estimate_total_s(generations: list[Generation], wanted: int) -> float:
    """Return the CPU time after one more generation, of `wanted` samples or with 0 of as many as the last one."""
    times_s = [generation.selfplay_s + generation.training_s for generation in generations]
    return sum(times_s) + times_s[-1] * (wanted / generations[-1].samples if wanted else 1.0)


def main() -> None:
    """Run generations until the next one would exceed the CPU time, and print each as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("game")
    parser.add_argument("--core-minutes", type=float, default=100.0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--samples", type=int, nargs="+", default=[], help="new samples of each of the first runs")
    parser.add_argument("--set", action="append", default=[], metavar="SECTION.KEY=VALUE", help="a written setting")
    parser.add_argument("--solver-effort", type=float, default=search_settings.SELFPLAY_EFFORT, help="in selfplay")
    options = parser.parse_args()
    search_settings.SELFPLAY_EFFORT = options.solver_effort
    overrides = {"seed": options.seed, **dict(map(parse_override, options.set))}
    settings = load_settings(overrides=overrides, environment={}).settings
    numba.set_num_threads(1)
    torch.set_num_threads(1)

    log = options.folder / "generations.jsonl"
    generations = [Generation(**json.loads(line)) for line in log.read_text().splitlines()] if log.exists() else []
    while True:
        wanted = next(iter(options.samples[len(generations) :]), 0)
        if generations and estimate_total_s(generations, wanted) > 60 * options.core_minutes:
            return
        samples = count_after(options.game, generations)
        generation = run_generation(options.folder, len(generations) + 1, samples, settings, wanted)
        generations.append(generation)
        with log.open("a") as file:
            print(json.dumps(asdict(generation)), file=file)
        print(json.dumps(asdict(generation)), flush=True)


if __name__ == "__main__":
    main()
