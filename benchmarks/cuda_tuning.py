"""Times selfplay in CUDA kernels with other values of their constants, one constant at a time.

    python -m benchmarks.cuda_tuning square8_2p --size nano --seconds 1

The games continue from one setting to the next. With `--device cpu --slots 8` it runs without a GPU, as a rehearsal.
"""

import argparse
import json
from collections.abc import Iterator
from dataclasses import asdict
from unittest.mock import patch

import torch

from ringrift_core.config.environment import allow_all_gpu_queues
from ringrift_core.cuda import driver, ptx_cache
from ringrift_core.cuda.compiler import REGISTERS_MAX
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import make_evaluator
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.players.factory import load_named_checkpoint
from ringrift_core.search.settings import SELFPLAY_EFFORT, selfplay_search_settings
from ringrift_core.selfplay.concurrency import spread_over_stages
from ringrift_core.selfplay.game_loop import SelfplaySettings
from ringrift_core.selfplay.slots import cuda_runner, net_batches
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.placement import SearchResources, count_cuda_slots
from ringrift_core.selfplay.slots.timing import SelfplayTimer, prepare_net_alone

SIMS = 64
DEFAULTS = {
    "lanes": cuda_runner.LANES,
    "steps": cuda_runner.STEPS,
    "net_lanes": net_batches.LANES,
    "registers": REGISTERS_MAX,
}
ALTERNATIVES = {"lanes": (1, 2, 4, 16, 32), "steps": (1, 16), "net_lanes": (2, 32), "registers": (64,)}
EFFORTS = (0.0, 0.1, SELFPLAY_EFFORT)


def list_trials() -> Iterator[dict[str, int]]:
    """The defaults, and then each alternative."""
    yield DEFAULTS
    for name, values in ALTERNATIVES.items():
        for value in values:
            yield DEFAULTS | {name: value}


def configure(runner: cuda_runner.CudaRunner, trial: dict[str, int], effort: float) -> None:
    """Let the runner continue its games with other constants."""

    def load_ptx(entry: ptx_cache.Entry) -> bytes:
        return ptx_cache.load_ptx(entry).replace(b".maxnreg %d" % REGISTERS_MAX, b".maxnreg %d" % trial["registers"])

    runner.wait()
    cuda_runner.LANES = trial["lanes"]
    net_batches.LANES = trial["net_lanes"]
    runner.games.set_setting(ga.STEPS, trial["steps"])
    graphs, shared, parameters = runner.games.searches.arguments
    runner.games.searches.arguments = graphs, shared, parameters._replace(solver_effort=effort)
    driver.load_function.cache_clear()
    with patch.object(driver, "load_ptx", load_ptx):
        runner.bind_kernel()


def main() -> None:
    """Print the net alone, and then one line of JSON for each trial."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("--size", default="nano")
    parser.add_argument("--seconds", type=float, default=1.0)
    parser.add_argument("--slots", type=int, help="default: as many as a job would have")
    parser.add_argument("--device", type=torch.device, default="cuda")
    options = parser.parse_args()

    allow_all_gpu_queues()
    key = options.game
    evaluator = make_evaluator(grow_net(load_named_checkpoint("expert", key).net, options.size), options.device)
    settings = spread_over_stages(key, SelfplaySettings(sims=SIMS, search=selfplay_search_settings(2, SIMS)))
    slots = options.slots or count_cuda_slots(key, settings, options.device, SearchResources(threads=1))
    runner = cuda_runner.CudaRunner(key, settings, slots, options.device)
    timer = SelfplayTimer(evaluator, settings, runner)
    runner.wait()
    print(json.dumps({"slots": slots, "net_alone_per_s": round(prepare_net_alone(evaluator).measure(options.seconds))}))

    for effort in EFFORTS:
        for trial in list_trials():
            configure(runner, trial, effort)
            timer.measure(options.seconds / 4)  # records the graphs
            rates = {name: round(rate) for name, rate in asdict(timer.measure(options.seconds)).items()}
            print(json.dumps({"effort": effort, **trial, **rates}), flush=True)


if __name__ == "__main__":
    main()
