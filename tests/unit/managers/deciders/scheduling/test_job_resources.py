"""On which node a job has run out of memory, as the state remembers it."""

import asyncio
import signal
from pathlib import Path

import pytest

from managers.deciders.scheduling.job_resources import (
    CUDA_BYTES,
    GAMES_BYTES,
    LARGE_GAMES_BYTES,
    LARGE_TRAINING_BYTES,
    NET_BYTES,
    process_memory_bytes,
)
from managers.jobs.local.exit_cause import StderrTail, classify_exit, memory_limit_message
from managers.state.ports import ExitCause
from ringrift_core.jobs.__main__ import NO_MEMORY
from tests.support.builders.cluster_state import A, StateBuilder, selfplay, training
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness, run, until
from tests.unit.managers.test_pipeline import pipeline_of


def test_jobs_on_large_boards_need_more():
    needs = [
        process_memory_bytes(task) for task in (selfplay(), selfplay("hexagonal_2p"), selfplay(model=A), training())
    ]
    assert needs == [GAMES_BYTES, LARGE_GAMES_BYTES, NET_BYTES, NET_BYTES]
    assert [
        process_memory_bytes(task, gpus=True) - process_memory_bytes(task) for task in (selfplay(), training())
    ] == [0, CUDA_BYTES]
    assert process_memory_bytes(training("hexagonal_2p")) == LARGE_TRAINING_BYTES > NET_BYTES


@pytest.mark.parametrize("schema", [1, 2])
def test_the_state_knows_where_a_job_ran_out_of_memory(tmp_path: Path, schema):
    cluster = StateBuilder("a", schema=schema)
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


@pytest.mark.parametrize(
    ("reason", "is_for_memory"),
    [
        (NO_MEMORY, True),
        (memory_limit_message("selfplay", 5 << 30, 4 << 30), True),
        (classify_exit(-signal.SIGKILL, 0.0, None, StderrTail(), starved=True).error, True),
        (classify_exit(-signal.SIGKILL, 0.0, None, StderrTail()).error, False),  # by a person
        ("its games are kept in memory no longer than a minute", False),
        # as nodes of version 0.1.0 word it
        ("not enough memory; choose fewer slots or a smaller batch", True),
        ("not enough memory on the GPU: CUDA out of memory. Tried to allocate 2 GiB", True),
        ("the job used 5.00 GB of memory, more than the 4.00 GB that jobs.memory_gb_max.selfplay allows: raise", True),
        ("the process was killed with SIGKILL; the system may be short of memory", True),
        ("python: cannot be started (Cannot allocate memory); run fewer jobs here or free some memory", True),
        ("Slurm has ended it: OUT_OF_MEMORY", True),
        ("Slurm has ended it: TIMEOUT", False),
    ],
)
def test_only_schema_1_infers_a_lack_of_memory_from_the_message(reason, is_for_memory):
    for schema in (1, 2):
        cluster = StateBuilder(schema=schema)
        name = cluster.enqueue(selfplay())
        cluster.fail_job(name, reason)
        assert (cluster.job(name).cause == "out_of_memory") is (is_for_memory and schema == 1)
