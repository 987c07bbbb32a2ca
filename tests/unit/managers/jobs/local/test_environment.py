"""Orders, the environment of a job, who belongs to it."""

from pathlib import Path

import pytest

from managers.jobs.local.environment import build_job_environment
from managers.jobs.local.process_group import JOB_MARK_VAR, find_job_pids
from managers.state.ports import LaunchRequest
from ringrift_core.errors import RulesError


def order(name: str = "j1", kind: str = "selfplay", *, cores: int = 1, gpu: str | None = None) -> LaunchRequest:
    return LaunchRequest(name, 1, kind, b"{}", Path("jobs") / name[:50], cores=cores, gpu=gpu)


@pytest.mark.parametrize("name", ["", "../x", "a/b", ".hidden", "-x", "a b", "x" * 101, "ü"])
def test_a_name_that_is_no_file_name_is_refused(name):
    with pytest.raises(RulesError, match="is not a valid job name"):
        order(name)


def test_numbers_out_of_range_are_refused():
    with pytest.raises(RulesError, match="out of range"):
        order(cores=0)


@pytest.mark.parametrize("gpu", ["", "-1", "0,", "GPU-a;GPU-b", "all"])
def test_an_order_names_gpus_as_cuda_does(gpu):
    with pytest.raises(RulesError, match="is not the name of a GPU"):
        order(gpu=gpu)


def test_a_job_has_one_thread_and_training_as_many_as_it_was_granted():
    for name in ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "NUMBA_NUM_THREADS"):
        assert build_job_environment({name: "8"}, order(cores=4), "m")[name] == "1"
        assert build_job_environment({}, order(kind="training", cores=4), "m")[name] == "4"


@pytest.mark.parametrize(
    ("gpu", "device"), [(None, ""), ("GPU-7a,GPU-8", "GPU-7a,GPU-8"), ("MIG-b", "MIG-b"), ("1", "1")]
)
def test_a_job_sees_the_gpus_that_it_was_granted_whatever_the_node_sees(gpu, device):
    inherited = {"CUDA_VISIBLE_DEVICES": "0,1", "CUDA_DEVICE_ORDER": "FASTEST_FIRST"}
    environment = build_job_environment(inherited, order(gpu=gpu), "m")
    assert (environment["CUDA_VISIBLE_DEVICES"], environment["CUDA_DEVICE_ORDER"]) == (device, "PCI_BUS_ID")


def test_a_job_gets_the_mark_and_what_the_node_has_but_no_tokens():
    inherited = {
        "PATH": "/bin",
        "RINGRIFT_ADMIN_TOKEN": "a",
        "RINGRIFT_CLUSTER_AUTH_TOKEN": "b",
        JOB_MARK_VAR: "of another",
    }
    environment = build_job_environment(inherited, order(), "mine")
    assert environment["PATH"] == "/bin"
    assert environment[JOB_MARK_VAR] == "mine"
    assert not {name for name in environment if name.endswith("_TOKEN")}


def test_the_group_and_all_its_descendants_belong_to_a_job():
    rows = [
        (10, 1, 10),  # the first process
        (11, 10, 10),
        (12, 11, 12),  # a rank in a group of its own
        (13, 12, 12),
        (14, 1, 10),  # whose parent has ended
        (15, 14, 15),
        (20, 1, 20),  # somebody else
        (21, 20, 20),
    ]
    assert find_job_pids(10, rows) == {10, 11, 12, 13, 14, 15}
    assert find_job_pids(99, rows) == {99}
