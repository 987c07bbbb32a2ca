"""Times selfplay in CUDA kernels with other values of their constants, and shows which kernels take the time.

    python -m benchmarks.cuda_tuning square8_2p --size nano --seconds 1

Cheap searches first take the games past their openings. The games then continue from one trial to the next, and each
constant begins with its default, because the speed drifts as the games get older.
With `--device cpu --slots 8` it runs without a GPU, as a rehearsal.
"""

import argparse
import json
from dataclasses import asdict

import torch
from torch.profiler import profile

from ringrift_core.config.environment import allow_all_gpu_queues
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import make_evaluator
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.players.factory import load_named_checkpoint
from ringrift_core.search.settings import GPU_SELFPLAY_EFFORT, selfplay_search_settings
from ringrift_core.selfplay.game_loop import SelfplaySettings
from ringrift_core.selfplay.slots import cuda_runner, net_batches
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.placement import SearchResources, count_cuda_slots
from ringrift_core.selfplay.slots.timing import SelfplayTimer, prepare_net_alone

SIMS = 64
CHEAP_TRIALS = 2  # the time of the cheap searches, in trials
PROFILED_KERNELS = 12
DEFAULTS = {
    "lanes": cuda_runner.LANES,
    "steps": cuda_runner.STEPS,
    "net_lanes": net_batches.LANES,
    "batches": cuda_runner.BATCHES_PER_NET,
    "effort": GPU_SELFPLAY_EFFORT,
}
# A higher effort comes last: it finds the wins that earlier trials have left on the boards, which slows later ones.
ALTERNATIVES = {"lanes": (4, 32), "steps": (1, 16), "net_lanes": (2, 32), "batches": (4,), "effort": (0.0, 1.0)}


def configure(runner: cuda_runner.CudaRunner, trial: dict[str, float]) -> None:
    """Let the runner continue its games with other constants."""
    runner.wait()
    cuda_runner.LANES = int(trial["lanes"])
    cuda_runner.BATCHES_PER_NET = int(trial["batches"])
    net_batches.LANES = int(trial["net_lanes"])
    runner.games.set_setting(ga.STEPS, int(trial["steps"]))
    graphs, shared, parameters = runner.games.searches.arguments
    runner.games.searches.arguments = graphs, shared, parameters._replace(solver_effort=trial["effort"])
    runner.bind_kernel()


def main() -> None:
    """Print the net alone, a profile of the defaults, and then one line of JSON for each trial."""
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
    settings = SelfplaySettings(sims=SIMS, cheap_sims=1, search=selfplay_search_settings(2, SIMS, on_gpu=True))
    slots = options.slots or count_cuda_slots(key, settings, options.device, SearchResources(threads=1))
    runner = cuda_runner.CudaRunner(key, settings, slots, options.device)
    timer = SelfplayTimer(evaluator, settings, runner)
    runner.wait()
    print(json.dumps({"slots": slots, "net_alone_per_s": round(prepare_net_alone(evaluator).measure(options.seconds))}))

    runner.games.set_setting(ga.FULL_SHARE, 0)
    timer.measure(CHEAP_TRIALS * options.seconds)
    runner.games.set_setting(ga.FULL_SHARE, 1 << ga.DRAW_BITS)
    timer.measure(options.seconds)
    with profile() as profiler:
        timer.measure(options.seconds / 4)
    print(profiler.key_averages().table(sort_by="self_device_time_total", row_limit=PROFILED_KERNELS), flush=True)

    for name, values in ALTERNATIVES.items():
        for value in (DEFAULTS[name], *values):
            configure(runner, DEFAULTS | {name: value})
            timer.measure(options.seconds / 2)  # records the graphs
            rates = {field: round(rate) for field, rate in asdict(timer.measure(options.seconds)).items()}
            print(json.dumps({name: value, **rates}), flush=True)


if __name__ == "__main__":
    main()
