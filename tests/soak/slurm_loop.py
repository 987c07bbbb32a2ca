"""A loop whose jobs run through a real Slurm, to a champion, while jobs are preempted, the machine is lost and the
controller is down; at its end everything that it has acknowledged is compared with what is there.

python -m tests.soak.slurm_loop FOLDER

Prints a line of JSON; exit code 1 when anything was lost or is there twice.
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from time import monotonic, sleep

from tests.killer.loop import LoopKiller
from tests.support.system.slurm import SlurmCluster, run_command

STEP_S = 900.0  # for the next step after a fault, on a busy machine
DOWN_S = 15.0


def main(folder: Path) -> int:
    """The whole test; returns the exit code."""
    folder.mkdir(parents=True)
    began, steps = monotonic(), dict[str, float]()
    with SlurmCluster(folder / "slurm") as slurm:
        killer = LoopKiller(folder, 1, "slurm")
        try:
            life = killer.born()

            def await_(what: str, after: Callable[[], object] = lambda: None) -> None:
                after()
                killer.await_(life, lambda names: what in names, STEP_S, f"no {what}")
                steps[f"{after.__name__}, {what}"] = round(monotonic() - began, 1)

            def preempt() -> None:
                run_command("scancel", "--state=RUNNING", "--me")

            def lose_the_machine() -> None:
                slurm.lose_machine()
                sleep(1.0)
                slurm.start_machine()

            def stop_the_controller() -> None:
                slurm.stop_controller()
                sleep(DOWN_S)
                slurm.start_controller()

            await_("candidate_added")
            for fault in (preempt, lose_the_machine, stop_the_controller):
                await_("data_counted", fault)
            killer.ordered(life, "crown")
            await_("candidate_added")
            killer.ordered(life, "crown")  # a first champion has nobody to play a shadow tournament against
            await_("job_succeeded of canary")
            killer.settled(life)
        finally:
            killer.close()
        jobs = run_command("squeue", "-h", "--me", "-t", "RUNNING,PENDING")
        killer.faults += [f"left in the queue: {jobs}"] if jobs else []
    print(json.dumps({"steps": steps, "champions": len(killer.ledger.reigns), "faults": killer.faults}))
    return 1 if killer.faults else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).absolute()))
