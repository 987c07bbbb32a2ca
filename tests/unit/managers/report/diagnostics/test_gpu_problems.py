"""What people are told of GPUs that idle, and of jobs that compute elsewhere than they should."""

import pytest

from managers.cluster.hardware_reports import GpuReport, MachineReport, NodeGpus
from managers.report.diagnostics.gpu_problems import IDLE_S, describe_gpu, find_gpu_conditions
from managers.runtime.condition import Condition
from managers.state.commands import Drain
from tests.support.builders.cluster_state import START, A, StateBuilder, selfplay, training
from tests.unit.managers.deciders.snapshots import make_helper, make_job, make_member, make_run, make_state

GIB = 1 << 30


def gpu(index: int = 0, *jobs: str, free_bytes: int | None = 70 * GIB, trouble: str = "") -> GpuReport:
    return GpuReport(
        index=index, name="H100", uuid=f"GPU-{index}", memory_bytes=None if free_bytes is None else 80 * GIB,
        memory_free_bytes=free_bytes, busy_percent=None, trouble=trouble, jobs=jobs,
    )  # fmt: skip


def found(cluster: StateBuilder, *devices: GpuReport, astray: str = "") -> list[str]:
    return [
        it.message
        for it in find_gpu_conditions(cluster.state, cluster.now, {"a": NodeGpus(devices=devices, astray=astray)})
    ]


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join("a", 4, gpus=2)
    return made


def test_a_gpu_that_idles_is_no_finding_until_work_has_waited_for_it(cluster: StateBuilder):
    cluster.enqueue(selfplay())
    assert found(cluster, gpu()) == [], "the heuristic needs none"
    name = cluster.enqueue(training())
    assert found(cluster, gpu()) == []
    cluster.advance(IDLE_S)
    assert found(cluster, gpu(), gpu(1)) == [
        f"GPU 0, 1 of a is idle while {name} is waiting; `ringrift jobs {name}` shows what it is waiting for"
    ]


@pytest.mark.parametrize("device", [gpu(0, "another"), gpu(trouble="NVML: lost")])
def test_a_gpu_that_has_a_job_or_is_broken_does_not_idle(cluster: StateBuilder, device: GpuReport):
    cluster.enqueue(training())
    cluster.advance(IDLE_S)
    assert found(cluster, device) == []


@pytest.mark.parametrize(
    ("free_bytes", "why"),
    [
        (70 * GIB, "the GPU had failed or was in use when the job started"),
        (None, "the GPU had failed or was in use when the job started"),  # unknown is not 0
        (GIB // 2, "only 0.5 GB of its memory is free: stop other programs that use it"),
    ],
)
def test_a_net_that_computes_on_cores_beside_an_idle_gpu_is_told_with_the_reason(
    cluster: StateBuilder, free_bytes: int | None, why: str
):
    on_gpu, on_cores = cluster.enqueue(selfplay(model=A)), cluster.enqueue(selfplay(model=A))
    cluster.start_job(on_gpu)
    cluster.start_job(on_cores)
    cluster.advance(IDLE_S)
    (text,) = found(cluster, gpu(0, on_gpu), gpu(1, free_bytes=free_bytes))
    assert text.startswith(f"GPU 1 of a is idle while {on_cores} is running on CPU cores there; {why}")


def test_a_node_that_only_coordinates_may_idle(cluster: StateBuilder):
    cluster.enqueue(training())
    cluster.advance(IDLE_S)
    assert found(cluster, gpu())
    cluster.join("a", 0, session=2)
    assert not found(cluster, gpu())


def test_a_draining_node_may_idle_and_a_job_that_is_astray_is_told_at_once(cluster: StateBuilder):
    cluster.enqueue(training())
    cluster.advance(IDLE_S)
    cluster.do(Drain(node="a"))
    assert found(cluster, gpu()) == []
    assert found(cluster, gpu(), astray="job x: it computes on CPU cores") == ["a: job x: it computes on CPU cores"]


def test_what_a_node_has_noticed_of_its_gpus_is_passed_on(cluster: StateBuilder):
    conditions = (
        Condition(type="Overheating", message="hot"),
        Condition(type="GpuDegraded", message="the driver was upgraded; restart"),
    )
    rows = find_gpu_conditions(cluster.state, cluster.now, {}, {"a": MachineReport(conditions=conditions)})
    assert [it.message for it in rows] == ["a: the driver was upgraded; restart"]


IDLE_GPU = GpuReport(
    index=0, name="T4", uuid="u", memory_bytes=16 * 10**9, memory_free_bytes=12 * 10**9, busy_percent=3, trouble=""
)


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, "3 % busy, 4.0 of 16.0 GB in use, no job"),
        ({"busy_percent": None, "memory_bytes": None}, "load unknown, memory unknown, no job"),
        ({"trouble": "lost"}, "lost"),
    ],
)
def test_a_gpu_is_described_by_what_its_driver_gives(changes, text):
    assert describe_gpu(IDLE_GPU.model_copy(update=changes)) == f"GPU 0 T4: {text}"


@pytest.mark.parametrize(
    ("job", "count"),
    [
        (make_job(make_run(), ago_s=600), 1),
        (make_job(make_run(), "a", ago_s=5), 0),
        (make_job(make_run(), "b", ago_s=600), 0),
        (make_job(make_helper(), ago_s=600), 0),
    ],
)
def test_a_job_that_is_new_remote_or_optional_is_not_waiting_for_an_idle_gpu(job, count):
    gpus = NodeGpus(devices=(IDLE_GPU, IDLE_GPU.model_copy(update={"index": 1, "memory_free_bytes": 1})))
    conditions = find_gpu_conditions(make_state(make_member(gpus=2), job), START, {"a": gpus})
    assert [condition.message.endswith("what it is waiting for") for condition in conditions] == [True] * count
