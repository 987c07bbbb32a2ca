"""`python -m p2p.cli.rental.rental_jobs STEP`: runs a tiny training run or gauntlet, in a temporary folder.

A rented machine runs it for the proof that renting works, and reads the StepResult in the last line that it prints.
The jobs need nothing from the cluster, so the proof never waits until ordinary ones are due.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from managers.rental.proof.records import ProofStep, StepResult, passed, skipped
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.__main__ import is_gpu_error, is_memory_error, run_job
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.jobs.spec import AnySpec, GauntletSpec, SelfplaySpec, TrainingSpec
from ringrift_core.players.names import expert_net_path

GAME = "hex8_2p"
TRAINING_GAMES = 16
TRAINING_STEPS = 4
BATCH = 16
GAUNTLET_GAMES = 2  # per opponent; the verdict does not matter
SIMS = 4


def run_tiny_jobs(step: ProofStep) -> StepResult:
    """Run the jobs of a step. Their errors end the process, and the node reports the last line."""
    with TemporaryDirectory() as folder:
        try:
            for spec in _build_specs(step, Path(folder)):
                run_job(spec, JobControl())
        except RuntimeError as error:
            if is_gpu_error(error) and is_memory_error(error):
                return skipped(step, "running jobs left too little GPU memory")
            raise
    if step is ProofStep.TRAINING:
        return passed(step, f"trained the bundled net for {TRAINING_STEPS} steps")
    return passed(step, "played a short gauntlet with the bundled net")


def _build_specs(step: ProofStep, folder: Path) -> tuple[AnySpec, ...]:
    net = expert_net_path(ConfigKey.parse(GAME))
    if step is ProofStep.TRAINING:
        shards = folder / "shards"
        selfplay = SelfplaySpec(game=GAME, model="heuristic", sims=0, games=TRAINING_GAMES, out=shards, seed=1)
        training = TrainingSpec(
            game=GAME,
            parent=net,
            data=(shards,),
            rows_made=1 << 40,  # more than the bundled net has drawn, so that the limit on reuse allows the run
            steps=TRAINING_STEPS,
            batch=BATCH,
            out=folder / "run",
            seed=1,
        )
        return selfplay, training
    gauntlet = GauntletSpec(
        kind="gauntlet",
        game=GAME,
        candidate=net,
        games_max=GAUNTLET_GAMES,
        sims=SIMS,
        out=folder / "results",
        work=folder / "work",
        seed=1,
    )
    return (gauntlet,)


if __name__ == "__main__":
    print(run_tiny_jobs(ProofStep(sys.argv[1])).model_dump_json())
