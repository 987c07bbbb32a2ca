"""Which machines of the trusted network can train together."""

from functools import partial

import pytest

from managers.deciders.scheduling.ddp_groups import DdpGroupPlanner
from managers.state.records.jobs import JobEndCause
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    IMPLAUSIBLE_BYTES,
    make_ended_job,
    make_helper,
    make_member,
    make_state,
)

inside = partial(make_member, trusted_address="10.0.0.1")


def build_planner(*records, machines="auto"):
    return DdpGroupPlanner(
        make_state(*records), build_settings(training={"trusted_network": "10.0.0.0/24", "machines": machines})
    )


@pytest.mark.parametrize(
    ("peer", "machines"),
    [({}, 2), ({"cores": 0}, 1), ({"draining": True}, 1), ({"memory_bytes": IMPLAUSIBLE_BYTES}, 1)],
)
def test_only_machines_that_take_jobs_are_in_a_group(peer, machines):
    assert build_planner(inside(), inside("b", **peer), machines=2).machines_max(256) == machines


@pytest.mark.parametrize(
    ("records", "cores", "reason"),
    [
        (
            [inside(gpus=1), inside("b", gpus=1, gpu_model="old"), inside("c", gpus=1)],
            1,
            "has a different GPU model than a",
        ),
        ([inside(), inside("b", 2)], 4, "has too few cores to keep up"),
        ([inside(), inside("b", 2)], 1, ""),
        ([inside(gpus=1), inside("b", 2, gpus=1)], 4, ""),
        (
            [inside(), inside("b"), make_ended_job(make_helper(), "b", status="failed", cause=JobEndCause.SLOW_GROUP)],
            1,
            "has hardware that recently slowed a run down",
        ),
    ],
)
def test_a_slower_machine_joins_only_if_a_user_has_set_the_number(records, cores, reason):
    assert build_planner(*records).ineligible_reasons(records[0], 4096, cores)["b"] == reason
    assert build_planner(*records, machines=3).ineligible_reasons(records[0], 4096, cores)["b"] == ""


def test_the_limit_is_that_of_the_best_host():
    planner = build_planner(inside(gpus=4), inside("b", gpus=1))
    assert planner.machines_max(4096) == 2


def test_the_group_of_a_host_depends_on_the_cores_of_each_run():
    planner = build_planner(inside(), inside("b", 2))
    assert [planner.group_size(inside(), 256, cores).machines for cores in (1, 4)] == [2, 1]


def test_a_run_that_must_stay_alone_names_the_setting():
    assert build_planner(inside(), inside("b"), machines=1).group_size(inside(), 256) == (1, "training.machines is 1")
