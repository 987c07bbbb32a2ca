"""The last report of a job becomes its outcome, or the job has failed."""

import json
from typing import Any

import pytest

from managers.jobs.outcome_parser import (
    EXPERIMENT_CURVES_MAX,
    build_complete_command,
    parse_outcome,
)
from managers.state.records.jobs import Job
from managers.state.records.tasks import (
    CanaryOutcome,
    CanaryTask,
    GauntletOptions,
    GauntletOutcome,
    GauntletTask,
    SelfplayOutcome,
    Task,
    TrainingOutcome,
    TrialPlayer,
    TrialTask,
)
from ringrift_core.errors import InvariantError
from ringrift_core.training.run_files.loss_curve import METRICS_FILE
from tests.support.builders.cluster_state import GAME, HEURISTIC, A, B, selfplay, training
from tests.support.system.threadless_loop import threadless

ROW = {
    "opponent": "heuristic", "sha256": HEURISTIC, "games": 40, "wins": 36, "share": 0.9, "low": 0.8, "high": 1.0,
    "outcome": "passed", "blocks": [0, 4, 16], "llr": 3.1, "name": "heuristic-v1",
}  # fmt: skip
TASKS: dict[str, Task] = {
    "selfplay": selfplay(),
    "training": training(),
    "gauntlet": GauntletTask(game=GAME, candidate=A, champion=B, candidate_number=1, seed=1, form=GauntletOptions()),
    "canary": CanaryTask(game=GAME, model=A, opponents=(B,), number=0, games=16, seed=1),
}
DONE: dict[str, dict[str, Any]] = {
    "selfplay": {"written_games": 10, "written_samples": 300, "shards": 1},
    "training": {
        "sha256": A, "size_bytes": 5, "arch": "micro",
        "version": 2, "samples_total": 100, "rows": 50, "evaluations": 7, "steps": 3,
        "validation": {"policy": 1.5}, "path": "x",
    },
    "gauntlet": {"result": "0" * 16, "verdict": "passed", "reason": "well", "rows": [ROW]},
    "canary": {"blocks": [{"opponent": B, "wins": [0, 1, 2], "match": "0" * 16, "games": 6}]},
}  # fmt: skip


def job_of(kind: str) -> Job:
    return Job(id=f"{kind}-1", task=TASKS[kind], priority=50, cores=1, attempts_max=3, queued_at=0.0)


def outcome(kind: str, **changes: Any):
    return parse_outcome(job_of(kind), {"event": "done", **DONE[kind], **changes})


def test_selfplay_counts_what_was_written():
    assert outcome("selfplay") == SelfplayOutcome(games=10, rows=300)


def test_a_training_names_its_candidate():
    assert outcome("training") == TrainingOutcome(
        candidate=A, size_bytes=5, arch="micro", version=2, steps=3, samples_total=100, rows=50, evaluations=7,
        losses={"policy": 1.5},
    )  # fmt: skip


def test_a_gauntlet_has_its_rows_with_blocks():
    found = outcome("gauntlet")
    assert isinstance(found, GauntletOutcome)
    assert (found.verdict, found.rows[0].blocks, found.rows[0].share) == ("passed", (0, 4, 16), 0.9)


def test_a_canary_has_its_blocks():
    found = outcome("canary")
    assert isinstance(found, CanaryOutcome)
    assert (found.blocks[0].opponent, found.blocks[0].wins) == (B, (0, 1, 2))


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        ("selfplay", {"written_games": -1}),
        ("selfplay", {"written_samples": "many"}),
        ("training", {"sha256": "a" * 63}),
        ("training", {"size_bytes": 0}),
        ("training", {"arch": "giant"}),
        ("training", {"validation": {"policy": float("nan")}}),
        ("training", {"validation": {"policy": float("inf")}}),
        ("training", {"samples_total": None}),
        ("gauntlet", {"rows": []}),
        ("gauntlet", {"rows": [ROW | {"games": 0}]}),
        ("gauntlet", {"rows": "none"}),
        ("gauntlet", {"rows": [3]}),
        ("gauntlet", {"verdict": "promoted"}),
        ("gauntlet", {"result": "../../etc/passwd"}),
        ("canary", {"blocks": []}),
        ("canary", {"blocks": [{"opponent": B, "wins": [], "match": "0" * 16}]}),
        ("canary", {"blocks": [{"opponent": B, "wins": [5], "match": "0" * 16}]}),
    ],
)
def test_a_report_that_is_not_what_it_should_be_is_a_failed_job(kind, changes):
    with pytest.raises(InvariantError, match=f"^{kind}-1 reported an invalid result: "):
        outcome(kind, **changes)


@pytest.mark.parametrize("kind", TASKS)
def test_a_report_without_a_word_is_a_failed_job(kind):
    with pytest.raises(InvariantError):
        parse_outcome(job_of(kind), {"event": "done"})


@pytest.mark.parametrize("kind", TASKS)
def test_the_report_of_another_kind_of_job_is_none_of_this_one(kind):
    for other in set(DONE) - {kind}:
        with pytest.raises(InvariantError):
            parse_outcome(job_of(kind), DONE[other])


TRIAL = TrialTask(
    game=GAME,
    players=(TrialPlayer(), TrialPlayer()),
    runs=(training(),) * 2,
    trials=9,
    blocks=3,
    seed=1,
    experiment=1,
    number=0,
)


@pytest.fixture
def run_folder(tmp_path):
    (tmp_path / METRICS_FILE).write_text(
        json.dumps({"step": 5, "total": 3, "policy": 2, "value": 1, "learning_rate": 0.1})
    )
    return tmp_path


@pytest.mark.parametrize(("number", "curves"), [(0, 2), (EXPERIMENT_CURVES_MAX // 2, 0)])
@threadless
async def test_only_the_first_trials_of_an_experiment_store_their_losses(run_folder, number, curves):
    job = job_of("training").model_copy(update={"task": TRIAL.model_copy(update={"number": number})})
    command = await build_complete_command(job, {"counts": [[1, 1, 1]], "diverged": [], "runs": [run_folder] * 2})
    assert [[point.total for point in curve] for curve in command.outcome.curves] == [[3]] * curves


@pytest.mark.parametrize(("kind", "steps"), [("training", [5]), ("gauntlet", [])])
@threadless
async def test_only_a_run_is_completed_with_the_losses_beside_its_candidate(run_folder, kind, steps):
    command = await build_complete_command(job_of(kind), DONE[kind] | {"candidate": run_folder / "candidate.pth"})
    assert [sample.step for sample in command.curve] == steps
    assert (await build_complete_command(job_of(kind), DONE[kind])).curve == ()


def test_a_gauntlet_keeps_its_ablations_and_its_share_against_the_champion():
    gauntlet = outcome("gauntlet", rows=[ROW, ROW | {"opponent": "no_net"}], qualification={"share": 0.25})
    assert (len(gauntlet.ratings), len(gauntlet.ablations), gauntlet.champion_share) == (0, 1, 0.25)
