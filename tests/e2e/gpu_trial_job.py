"""`python -m tests.e2e.gpu_trial_job net|job SPEC`: the programs of `doctor --gpu` on GPUs that only keep time.

Selfplay is the shipped job on the cards of tests/cards. These cannot train, so training only takes the time that it
would need. Evaluations of few positions are really computed, on the CPU, because the doctor compares them. Faults are
planted by RINGRIFT_PLANTED: `fp32`: jobs evaluate positions in fp32; `no-cuda`: PyTorch finds no GPU.
"""

import json
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from p2p.doctor.gpu import bare_net
from p2p.doctor.gpu.measured import NetSpec
from ringrift_core.jobs.__main__ import main
from ringrift_core.jobs.parent import end_with_parent
from ringrift_core.jobs.spec import TrainingSpec, read_spec
from ringrift_core.nn import card_net, tuning
from ringrift_core.nn.fastest import RunSettings
from ringrift_core.nn.net import Inputs, Net
from tests.cards import card_job
from tests.cards.card_job import TimedNet, plug_in, visible
from tests.cards.card_speed import batch_s

PLANTED = os.environ.get("RINGRIFT_PLANTED", "")
LEARNS = 3.0  # times the forward pass that a training step takes
LOADS_PER_S = 200_000.0  # samples that the processes of a training prepare


class ExactNet(TimedNet):
    """Computes small batches, too."""

    def __init__(self, net: Net, device: torch.device, dtype: torch.dtype, *, compiled: bool = False) -> None:
        super().__init__(net, device, dtype, compiled=compiled)
        self._exact = net

    def __call__(self, arrays: Mapping[str, Any]) -> tuple[Any, Any]:
        answer = super().__call__(arrays)
        if len(arrays["counts"]) > bare_net.COMPARED:
            return answer
        with torch.inference_mode():
            outputs = self._exact(Inputs.of(arrays))
            win = torch.softmax(outputs.win, 1)
        return outputs.logits.numpy(), win.numpy()


def training_speeds(spec: NetSpec, net: Net, _device: torch.device) -> dict[str, float]:
    """What the card would learn from batches that are ready."""
    return {name: spec.batch / step_s(net, spec.batch, fp32=name == "fp32") for name in ("fp32", "bf16")}


def step_s(net: Net, batch: int, *, fp32: bool) -> float:
    return LEARNS * batch_s(visible()[0].name, net.key.board_type, net.arch.name, batch, "fp32" if fp32 else "bf16")


def train(spec: TrainingSpec) -> None:
    """Take the time of a training, with the reports of the shipped job."""
    end_with_parent(lambda: sys.exit(1))
    card, net = visible()[0], bare_net.load_checkpoint(spec.parent or Path()).net
    print(json.dumps({"event": "device", "device": card.uuid}), flush=True)
    for step in range(spec.steps):
        time.sleep(spec.batch / LOADS_PER_S)
        card.compute(step_s(net, spec.batch, fp32=spec.precision == "fp32"))
        if step % 20 == 0:
            print(json.dumps({"event": "progress", "step": step, "steps": spec.steps}), flush=True)


if __name__ == "__main__":
    what = sys.argv.pop(1)
    setattr(card_job, "LOADING_S", 0.0)  # noqa: B010 - the tuner has tests of its own
    if PLANTED != "no-cuda":
        plug_in()
    if PLANTED == "fp32":
        setattr(tuning, "tuned", lambda _net, _device: RunSettings("fp32", 1024, 0.0))  # noqa: B010
    if what == "net":
        setattr(card_net, "CardNet", ExactNet)  # noqa: B010
        setattr(bare_net, "training_speeds", training_speeds)  # noqa: B010
        setattr(bare_net, "MEASURE_S", 0.5)  # noqa: B010 - these cards always have the same speed
        sys.exit(bare_net.main())
    asked = read_spec(Path(sys.argv[1]))
    sys.exit(train(asked) if isinstance(asked, TrainingSpec) else main())
