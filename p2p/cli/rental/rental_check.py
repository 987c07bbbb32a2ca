"""`python -m p2p.cli.rental.rental_check`: runs the doctor's comparison of GPU and CPU on every GPU.

A rented machine runs it for the proof that renting works, and reads the StepResult that it prints.
Unlike `doctor --gpu` it measures no speed, so it can run beside a node's jobs.
"""

import torch

from managers.rental.proof.records import ProofStep, StepOutcome, StepResult, failed, passed, skipped
from managers.runtime.condition import Severity
from p2p.doctor.gpu.bare_net import explain_cuda_error, explain_missing_gpu, output_error_against_cpu
from p2p.doctor.gpu.benchmark_verdicts import assess_gpu_matches_cpu
from p2p.doctor.gpu.results import GpuMeasurement, NetBenchmarkResult
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import choose_device
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.players.names import expert_net_path

GAME = ConfigKey.parse("hex8_2p")
WORST_FIRST = (StepOutcome.FAILED, StepOutcome.SKIPPED, StepOutcome.PASSED)


def compare_all_gpus() -> StepResult:
    """Return the worst result among the GPUs."""
    results = [_compare_gpu(index) for index in range(cuda_devices.gpu_count())]
    if not results:
        return failed(ProofStep.GPU, explain_missing_gpu())
    return min(results, key=lambda result: WORST_FIRST.index(result.outcome))


def _compare_gpu(index: int) -> StepResult:
    name = f"GPU {index}"
    net = load_checkpoint(expert_net_path(GAME), GAME).net
    try:
        differences = output_error_against_cpu(GAME, net, choose_device(f"cuda:{index}"))
    except RuntimeError as error:
        if "out of memory" in str(error):
            return skipped(ProofStep.GPU, f"{name}: running jobs left too little memory for the comparison")
        return failed(ProofStep.GPU, f"{name}: {explain_cuda_error(str(error))}")

    gpu = GpuMeasurement(index=index, name=name, uuid="", net=NetBenchmarkResult(differences=differences))
    verdict = assess_gpu_matches_cpu(name, gpu)
    detail = f"{verdict.message}, with PyTorch {torch.__version__}"
    return passed(ProofStep.GPU, detail) if verdict.severity is Severity.INFO else failed(ProofStep.GPU, detail)


if __name__ == "__main__":
    print(compare_all_gpus().model_dump_json())
