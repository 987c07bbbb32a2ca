"""A run that fails or hangs on several GPUs continues on one, and all GPUs stay in use."""

import asyncio

import pytest

from managers.jobs.gpu.one_gpu_limit import LIMIT_S
from managers.jobs.gpu.slow_modes import GpuSlowModeTracker
from managers.state.ports import ExitCause, JobExit
from tests.support.builders.cluster_state import A, StateBuilder, training
from tests.unit.managers.jobs.gpu.test_allocator import Clock, gpu, grants_of, taken
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness, run

ERROR = f"NCCL error in: {'/long/path' * 40} Last error: cannot create a shared memory segment"


@pytest.mark.parametrize(
    ("event", "cause", "code", "falls_back"),
    [
        pytest.param("device_failed", ExitCause.FAILED, 2, True, id="NCCL error"),
        pytest.param("alive", ExitCause.FAILED, 1, True, id="aborted rank"),
        pytest.param("alive", ExitCause.HANG, 2, True, id="hang"),
        pytest.param("alive", ExitCause.FAILED, 2, False, id="control: diverged"),
        pytest.param("alive", ExitCause.KILLED, 0, False, id="control: killed from outside"),
    ],
)
def test_a_run_whose_ranks_fail_continues_on_one_gpu(tmp_path, event, cause, code, falls_back):
    cluster = StateBuilder("a")
    cluster.join()
    name = cluster.enqueue(training(parent=A).model_copy(update={"batch": 2048}))
    node = JobManagerHarness(tmp_path, cluster, grants=grants_of(gpu(0), gpu(1)))

    async def fail_attempt(group: asyncio.TaskGroup) -> str:
        """Return the GPUs that the attempt had."""
        cluster.advance(1000)
        cluster.start_job(name, gpus=2)
        child = await node.started(group, len(node.launcher.children) + 1)
        child.emit({"event": event})
        child.end(cause, ERROR, code)
        await node.manager.running[name].task
        return child.order.gpu

    async def main(group: asyncio.TaskGroup) -> None:
        assert await fail_attempt(group) == "GPU-0,GPU-1"
        assert (node.job(name).status, node.job(name).attempts) == ("queued", 0 if falls_back else 1)
        assert ERROR in node.job(name).reason
        assert node.manager.gpus.usable_gpu_count == 2

        node.reports.clear()
        assert await fail_attempt(group) == ("GPU-0" if falls_back else "GPU-0,GPU-1")
        assert node.job(name).attempts == (1 if falls_back else 2), "a failure on one GPU counts"

    run(main)
    tracker = GpuSlowModeTracker("a", Clock())
    for report in node.reports:
        tracker.record_report(name, report)
    assert len(tracker.active_warnings()) == falls_back
    for condition in tracker.active_warnings():
        assert condition.reason == "OneGpu"
        assert condition.detail.startswith("NCCL error")
        assert condition.detail.endswith("cannot create a shared memory segment")


def test_several_gpus_are_tried_again_ever_more_rarely_until_a_run_finishes():
    clock = Clock()
    grants = grants_of(gpu(0), gpu(1), clock=clock)

    def count_granted_gpus(event: str) -> int:
        gpus = grants.try_allocate("training", 2)
        for _rank in gpus:
            grants.check_device_report("training", {"event": event})
        grants.limit_if_ranks_failed("training", JobExit(ExitCause.DONE, 0, None, "", 0.0))
        grants.release("training")
        return len(gpus)

    for _ in range(2):
        for limit_s in (LIMIT_S, 2 * LIMIT_S):
            assert count_granted_gpus("device_failed") == 2
            clock.now += limit_s - 1
            assert count_granted_gpus("done") == 1
            clock.now += 1
        assert count_granted_gpus("done") == 2

    count_granted_gpus("device_failed")
    assert taken(grants, "selfplay1", "selfplay2") == [0, 1]
