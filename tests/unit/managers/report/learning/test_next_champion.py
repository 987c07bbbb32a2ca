"""Where the next champion is: one step after the other."""

from managers.jobs.progress_summary import ProgressMetrics
from managers.report.learning.champion_eta import NO_GAUGE, EtaEstimator, candidate_stage
from managers.report.status_records import CandidateStage
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, single_node


def step(
    loop: StateBuilder, new_games: int = 30, progress: str = "", gauge: ProgressMetrics = NO_GAUGE
) -> CandidateStage:
    jobs = dict.fromkeys(loop.state.jobs.active, progress)
    return candidate_stage(EtaEstimator(loop.state, loop.now, dict.fromkeys(jobs, gauge)), GAME, new_games, 120, jobs)


def test_a_champion_comes_by_games_training_gauntlet_and_promotion():
    loop = single_node()
    assert step(loop) == CandidateStage(number=0, share=0.25, text="Selfplay for the next run is 25 % done")
    assert step(loop, 500) == CandidateStage(number=0, share=1.0, text="500 new games, enough to train")
    loop.finish_gauntlet(loop.add_candidate(digest(1), took_s=100), "failed", elo=1400, took_s=200)
    job = loop.enqueue_training()
    assert step(loop) == CandidateStage(
        number=1, share=0.0, text="Training a candidate: waiting for a free machine", job=job
    )
    loop.start_job(job)
    loop.now += 25
    found = step(loop, progress="step 4 of 10", gauge=ProgressMetrics(share=0.4))
    assert found == CandidateStage(number=1, share=0.4, text="Training a candidate: step 4 of 10", job=job), (
        "steps, not time"
    )


def test_the_first_games_wait_for_the_compiler_and_say_so():
    loop = single_node()
    loop.start_selfplay()
    assert step(loop, 0, gauge=ProgressMetrics(compiled=0.5)).text.endswith("(once per machine), 50% done")
    assert step(loop, 0).text == "Selfplay for the next run is 0 % done"


def test_a_candidate_is_named_once_there_is_one():
    loop = single_node()
    gauntlet = loop.add_candidate(digest(1))
    assert step(loop) == CandidateStage(
        number=2, share=0.0, text="Testing v1: waiting for a free machine", job=gauntlet
    )
    loop.start_job(gauntlet)
    assert step(loop) == CandidateStage(number=2, share=None, text="Testing v1", job=gauntlet), (
        "how long that takes is unknown"
    )
    other = single_node()
    other.train_and_gate(digest(1), "passed", elo=1400)
    assert step(other) == CandidateStage(number=3, share=None, text="v1 has passed its gauntlet")
