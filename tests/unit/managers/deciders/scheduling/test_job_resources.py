"""On which node a job has run out of memory, as the state remembers it."""

import asyncio
from pathlib import Path

from managers.deciders.scheduling.job_resources import (
    CUDA_BYTES,
    GAMES_BYTES,
    LARGE_GAMES_BYTES,
    LARGE_TRAINING_BYTES,
    NET_BYTES,
    job_memory_bytes,
)
from managers.state.ports import ExitCause
from tests.support.builders.cluster_state import A, StateBuilder, selfplay, training
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness, run, until
from tests.unit.managers.test_pipeline import pipeline_of


def test_jobs_on_large_boards_need_more():
    needs = [job_memory_bytes(task) for task in (selfplay(), selfplay("hexagonal_2p"), selfplay(model=A), training())]
    assert needs == [GAMES_BYTES, LARGE_GAMES_BYTES, NET_BYTES, NET_BYTES]
    assert [job_memory_bytes(task, on_gpu=True) - job_memory_bytes(task) for task in (selfplay(), training())] == [
        0,
        CUDA_BYTES,
    ]
    assert job_memory_bytes(training("hexagonal_2p")) == LARGE_TRAINING_BYTES > NET_BYTES


def test_the_state_knows_where_a_job_ran_out_of_memory(tmp_path: Path):
    cluster = StateBuilder("a")
    cluster.join("a", 4)
    name, other = cluster.enqueue(selfplay()), cluster.enqueue(selfplay())
    for job in (name, other):
        cluster.start_job(job)
    node = JobManagerHarness(tmp_path, cluster)

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group, 2)
        for child in node.launcher.children:
            child.end(ExitCause.MEMORY if child.name == name else ExitCause.FAILED, "any words")
        await until(lambda: not node.manager.running)

    run(main)
    for state in (cluster.state, cluster.machine.load(cluster.machine.dump(cluster.state))):
        causes = [(job.cause, job.exhausted_node) for job in state.jobs.active.values()]
        assert causes == [("out_of_memory", "a"), (None, None)]
    assert f"{pipeline_of(cluster, tmp_path).node.proposer('jobs/x/1')._client}" == "a/1/jobs/x/1", (
        "as that node was called"
    )
