"""Recording a run across sittings."""

import os

from benchmarks.speedup.observations import record_state
from benchmarks.speedup.records import GAME, JobAttempt, Progress, RunRecord, RunSpec, Sitting
from benchmarks.speedup.slow_clock import SlowClock
from benchmarks.speedup.throughput import measure_rates
from benchmarks.speedup.timeline import describe_run
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobTable, assign, release, start
from managers.state.records.tasks import SelfplayTask

CLOCK = SlowClock(real_origin_ns=1000 * 10**9, slow_origin_ns=500 * 10**9, factor_percent=400)


def resumed_record():
    sittings = [
        Sitting(CLOCK, "commit", "cpu", start_s=0, last_at=570, first_job_at=500),
        Sitting(CLOCK, "commit", "cpu", start_s=60, last_at=580),  # interrupted before its first job
        Sitting(CLOCK, "commit", "cpu", start_s=60, last_at=640, first_job_at=600),
    ]
    return RunRecord(RunSpec((1,), 1, {}, None), port=1, elapsed_s=100, sittings=sittings)


def test_cluster_time_pauses_between_sittings():
    assert [resumed_record().to_cluster_s(at) for at in (490, 530, 590, 610)] == [0, 30, 60, 70]


def test_files_keep_their_slowed_times_for_the_next_sitting(tmp_path):
    times = {tmp_path / "earlier": 400, tmp_path / "new": 1040}
    for path, modified_at in times.items():
        path.touch()
        os.utime(path, (modified_at, modified_at))
    CLOCK.persist_file_times(tmp_path)
    assert [path.stat().st_mtime for path in times] == [400, 510]


def test_an_attempt_is_kept_when_its_job_returns_to_the_queue():
    task = SelfplayTask(game=GAME, model="heuristic", sims=0)
    queued = JobTable(active={"job": Job(id="job", task=task, priority=1, cores=1, attempts_max=1, queued_at=510)})
    running = start(assign(queued, "job", node="node-1", session=1, fence=7, now=515), "job", 7, 520)
    record = resumed_record()
    for jobs in (queued, running, release(running, "job", 7, "", None)):
        record_state(record, ClusterState(jobs=jobs).model_dump(mode="json"))
    assert record.jobs == {"job/7": JobAttempt("selfplay", "node-1", 1, 10, 20, 100, "requeued")}
    assert "1 requeued" in describe_run(record, {})


def test_a_run_is_starved_if_a_node_has_missed_much_of_its_time():
    record = resumed_record()
    record.cpu_s = {"node-1": {"selfplay": 50, "missed": 1}}
    assert not record.is_starved
    record.cpu_s["node-1"]["missed"] = 10
    assert record.is_starved


def test_each_rate_ends_when_its_count_last_rose():
    progress = [
        Progress(10, 9000, 0, 0, {"selfplay": 9, "training": 0}),
        Progress(30, 9000, 0, 4000, {"selfplay": 10, "training": 20}),
        Progress(60, 9500, 8000, 4000, {"selfplay": 19, "training": 35}),
        Progress(99, 99_000, 99_000, 99_000, {"selfplay": 20, "training": 36}),
    ]
    assert list(measure_rates(progress, until_s=60).values()) == [1000, 50, 800, 200, 10, 4000 / 30]
