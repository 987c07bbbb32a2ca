"""`python -m tests.e2e.programs.held_training MODULE ARGUMENT...`: a node, a job or `ringrift` with held runs.

A run holds after the step that the test has set, before saving it. Meanwhile it sends heartbeats and can be stopped.
So a run of some tens of steps is still under way when the test acts, on a host of any speed. Selfplay mostly rests,
so a test gives its first node the games for the run.
"""

import os
import runpy
import sys
import time
from pathlib import Path

from managers.jobs.local import launcher
from ringrift_core.jobs import torchrun
from ringrift_core.jobs.ddp import step_rate
from ringrift_core.jobs.diloco_coordinator import DilocoCoordinator
from ringrift_core.jobs.training import TrainingSession
from ringrift_core.storage import write_atomic
from tests.e2e.programs.paced_job import pace_selfplay

HELD = ("-m", "tests.e2e.programs.held_training")
STEP_FILE = "HELD_STEP_FILE"  # a variable
POLL_S = 0.05
SELFPLAY_REST_S = 0.5  # after each tick


class Hold:
    """The test's side; it applies to the HELD programs that start from now on."""

    def __init__(self, folder, monkeypatch, step):
        self._path = folder / "held-step"
        monkeypatch.setenv(STEP_FILE, str(self._path))
        self.move_to(step)

    def move_to(self, step):
        self.step = step
        write_atomic(self._path, str(step).encode())

    def advance(self):
        self.move_to(self.step + 1)

    def release(self):
        self.move_to(sys.maxsize)


def train_with_holds(session, stopped, train=TrainingSession.train_to_end):
    def hold():
        while session.trainer.step_number >= int(Path(os.environ[STEP_FILE]).read_text()) and not stopped():
            time.sleep(POLL_S)
        return stopped()

    train(session, hold)


def await_helpers(rounds, after_step=DilocoCoordinator.after_step):
    """After its own share of a round the run waits for the others' deltas, or a short one would finish without them."""
    if (header := rounds._open_round) and rounds._trainer.step_number >= header.step + header.steps:
        while rounds._steps_left and not rounds._closed_file.exists():
            time.sleep(POLL_S)
    after_step(rounds)


def install_holds():
    pace_selfplay(SELFPLAY_REST_S)
    TrainingSession.train_to_end = train_with_holds
    DilocoCoordinator.after_step = await_helpers
    step_rate.REPORT_EVERY_S = 0.0  # a run admits helpers only once it knows its speed
    torchrun.PYTHON_M = (sys.executable, *HELD)
    launcher.JOB_COMMAND = (*torchrun.PYTHON_M, "ringrift_core.jobs")


if __name__ == "__main__":
    install_holds()
    module = sys.argv.pop(1)
    if module == torchrun.__name__:  # runpy warns of a module that is imported already
        torchrun.main()
    elif module == "ringrift":
        from p2p.cli.main import main

        main()
    else:
        runpy.run_module(module, run_name="__main__")
