"""Lets a job use a compiled net on a GPU where that is faster.

Compiling can take minutes the first time on a machine, and takes seconds after that. So a job starts with the plain
net, and reports activity while it compiles.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from threading import Event, Thread

from ringrift_core.nn.autotune.inference_settings import CUDA_BATCHES, random_positions
from ringrift_core.nn.autotune.result_cache import load_or_measure
from ringrift_core.nn.autotune.speed_measurement import TunedSettings, describe_hardware, measure_throughput
from ringrift_core.nn.backends.compiled_trunk import describe_triton_tools
from ringrift_core.nn.net_evaluator import NetEvaluator

COMPILED_GAIN = 1.05  # a compiled net is used only if it is faster by more than this factor
HEARTBEAT_S = 5.0  # interval between heartbeats
HEARTBEATS_MAX = 120  # heartbeats then stop, so that a hanging compiler is noticed

Beat = Callable[[], object]


def compile_if_faster(evaluator: NetEvaluator, beat: Beat) -> None:
    """Change the evaluator to a compiled net if that was measured to be faster here; `beat` is called meanwhile."""
    if evaluator.compiled:
        return
    precision = evaluator.precision
    plain = TunedSettings(precision, 1, 0.0)  # for batches of any size
    net = evaluator.net
    device = evaluator.device
    toolchain = describe_triton_tools()
    cache_key = f"compiling {net.key} {net.arch.name} in {precision}, {describe_hardware(device)}, {toolchain}"
    with background_heartbeat(beat):
        # `plain` is stored first, so if compiling kills this process, the next ones skip it for a while.
        settings = load_or_measure(cache_key, device, partial(benchmark_compiled, evaluator, plain), meanwhile=plain)
        if settings.compiled:
            evaluator.enable_compilation()
            evaluator.evaluate(random_positions(net, evaluator.batch))


def benchmark_compiled(evaluator: NetEvaluator, plain: TunedSettings) -> TunedSettings:
    """Time the evaluator and a compiled copy, and return the better settings. Return `plain` if compiling fails.

    The batch is large and already encoded, as in selfplay with CUDA kernels. Otherwise the cores would set the speed.
    """
    positions = random_positions(evaluator.net, CUDA_BATCHES[-1])
    arrays = evaluator.encode(positions)
    compiled_evaluator = NetEvaluator(evaluator.net, evaluator.device, evaluator.dtype, evaluator.batch, compiled=True)
    compiled_speed = measure_throughput(partial(compiled_evaluator.run_net, arrays), len(positions))
    eager_speed = measure_throughput(partial(evaluator.run_net, arrays), len(positions))
    if compiled_evaluator.compile_failed:  # both ran uncompiled, so any difference is noise
        return plain
    is_faster = compiled_speed > COMPILED_GAIN * eager_speed
    return replace(plain, positions_per_s=max(compiled_speed, eager_speed), compiled=is_faster)


@contextmanager
def background_heartbeat(beat: Beat) -> Iterator[None]:
    """Call `beat` regularly from another thread during the block, HEARTBEATS_MAX times at most."""
    done = Event()

    def run() -> None:
        for _ in range(HEARTBEATS_MAX):
            if done.wait(HEARTBEAT_S):
                return
            beat()

    thread = Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
