"""`python -m tests.e2e.gpu_trial_job net|job SPEC`: the programs of `doctor --gpu` on simulated GPUs (tests/cards).

Faults are planted by RINGRIFT_PLANTED: `fp32`: jobs evaluate positions in fp32; `no-cuda`: PyTorch finds no GPU.
"""

import os
import sys

from p2p.doctor.gpu import bare_net
from ringrift_core.jobs.__main__ import main
from ringrift_core.nn import tuning
from ringrift_core.nn.fastest import RunSettings
from tests.cards import fake_torch
from tests.cards.card_job import plug_in

PLANTED = os.environ.get("RINGRIFT_PLANTED", "")

if __name__ == "__main__":
    program = sys.argv.pop(1)
    fake_torch.LOADING_S = 0.0  # the tuner has tests of its own
    bare_net.MEASURE_S = 0.5  # these GPUs always have the same speed
    if PLANTED != "no-cuda":
        plug_in(program, exact_max=bare_net.COMPARED if program == "net" else 0)  # the doctor compares with the CPU
    if PLANTED == "fp32":
        setattr(tuning, "tuned", lambda _net, _device: RunSettings("fp32", 1024, 0.0))  # noqa: B010
    sys.exit(bare_net.main() if program == "net" else main())
