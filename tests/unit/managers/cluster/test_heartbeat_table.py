"""What the leader last heard of each node, and who gets no jobs for it."""

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, GpuReport, NodeGpus, NodeResources
from managers.cluster.heartbeat_table import (
    HeartbeatTable,
    NodeReport,
    NodesSnapshot,
    ReportedRunningJob,
    reported_capacities,
)
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.report.cluster_status import build_node_rows
from managers.runtime.condition import Condition
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    unschedulable_condition,
)
from managers.state.commands import Invite, Join
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.managers.split_gauntlet_state import SplitGauntletState, ahead

NOW = 100.0
MACHINE = NodeResources(
    cpu_percent=5.0, memory_free_bytes=1, memory_bytes=2, disk_free_bytes=3, disk_bytes=4, gpus=0, unfit=""
)


def report(
    session: int = 1, *, protocol: int = OWN_VERSIONS.protocol, rules: str = OWN_VERSIONS.rules, unfit: str = ""
) -> NodeReport:
    versions = OWN_VERSIONS.model_copy(update={"protocol": protocol, "rules": rules})
    unschedulable = unschedulable_condition(DISK_PRESSURE, unfit) if unfit else None
    resources = MACHINE.model_copy(update={"unfit": unfit})
    return NodeReport(session=session, versions=versions, resources=resources, unschedulable=unschedulable)


def members(*joins: Join) -> StateBuilder:
    cluster = StateBuilder()
    for join in joins:
        cluster.do(join)
    return cluster


def test_the_latest_report_of_the_latest_session_counts():
    seen = HeartbeatTable()
    assert seen.heard("a", report(2, unfit="x"), NOW)
    assert seen.heard("a", report(2), NOW + 1)
    assert not seen.heard("a", report(1, unfit="old"), NOW + 2)
    assert (seen.latest["a"].at, seen.latest["a"].report) == (NOW + 1, report(2))


def test_members_that_left_are_forgotten_and_the_number_is_bounded(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("managers.cluster.heartbeat_table.MEMBERS_MAX", 2)
    seen = HeartbeatTable()
    assert seen.heard("a", report(), NOW)
    assert seen.heard("b", report(), NOW)
    assert not seen.heard("c", report(), NOW)
    seen.keep(["b"])
    assert list(seen.latest) == ["b"]
    assert seen.heard("c", report(), NOW)


@pytest.mark.parametrize(
    ("told", "why"),
    [
        (report(), ""),
        (report(rules="f" * 64), "plays by other rules (ffffffffffff"),
        (report(unfit="disk: 1 GB free"), "disk: 1 GB free"),
    ],
)
def test_other_rules_and_short_machines_get_no_jobs(told: NodeReport, why: str):
    cluster, seen = members(Join(node="a", session=1, cores=1)), HeartbeatTable()
    seen.heard("a", told, NOW)
    found = seen.unschedulable_nodes(cluster.state)
    assert [condition.summary[: len(why)] for condition in found.values()] == ([why] if why else [])


def test_a_member_cannot_pass_another_kind_of_condition_to_the_cluster():
    cluster, seen = members(Join(node="a", session=1, cores=1)), HeartbeatTable()
    claim = Condition(type="QuorumLost", severity="critical", message="x" * 300, remedy="y" * 300, node="b")
    seen.heard("a", report().model_copy(update={"unschedulable": claim}), NOW)
    assert seen.unschedulable_nodes(cluster.state) == {"a": unschedulable_condition("", "x" * 301)}


def test_before_a_report_of_this_session_the_record_speaks():
    cluster = members(
        Join(node="a", session=2, cores=1, protocol=OWN_VERSIONS.protocol, rules="e" * 64),
        Join(node="b", session=1, cores=1),
    )
    seen = HeartbeatTable()
    seen.heard("a", report(1), NOW)
    assert list(seen.unschedulable_nodes(cluster.state)) == ["a"]


def test_rows_show_what_was_heard():
    cluster, seen = members(Join(node="a", session=1, cores=1), Join(node="me", session=1, cores=1)), HeartbeatTable()
    seen.heard("a", report(unfit="disk"), NOW)
    known = NodesSnapshot(
        {"a": seen.latest["a"].report},
        seen.unschedulable_nodes(cluster.state),
        heard_ago_s={"a": 2.5},
        health={"a": "degraded: disk"},
    )
    rows = {row.node_id: row for row in build_node_rows(cluster.state, "me", {}, OWN_VERSIONS, known)}
    assert rows["a"].health == "degraded: disk"
    assert (rows["a"].heard_ago_s, rows["a"].unfit, rows["a"].versions) == (2.5, "disk", OWN_VERSIONS)
    assert rows["a"].resources == MACHINE.model_copy(update={"unfit": "disk"})
    assert (rows["me"].resources, rows["me"].versions) == (None, OWN_VERSIONS)


def test_a_guest_that_has_not_come_yet_has_no_row():
    guest = Invite(node="guest.0123abcd", origin="invited", public_key="", expires_at=2_000_000_000)
    cluster = members(Join(node="me", session=1, cores=1), guest)
    assert [
        row.node_id for row in build_node_rows(cluster.state, "me", {"guest.0123abcd": "silent"}, OWN_VERSIONS)
    ] == ["me"]


def test_a_machine_is_what_its_node_said_last():
    gpu = GpuReport(
        index=1, name="", uuid="", memory_bytes=None, memory_free_bytes=None, busy_percent=None, trouble="", jobs=("j",)
    )
    seen = HeartbeatTable()
    told = report().model_copy(
        update={"jobs": (ReportedRunningJob(job="j", fence=1), ReportedRunningJob(job="k", fence=1))}
    )
    with_gpu = told.model_copy(
        update={"gpus": NodeGpus(devices=(gpu,)), "resources": MACHINE.model_copy(update={"gpus": 2})}
    )
    jobs = frozenset({"j", "k"})
    for name, it in (("a", with_gpu), ("old", with_gpu.model_copy(update={"gpus": None}))):
        seen.heard(name, it, NOW)
    seen.heard("new", NodeReport(session=1, versions=OWN_VERSIONS), NOW)
    assert reported_capacities({node: it.report for node, it in seen.latest.items()}) == {
        "a": ReportedCapacity(1, 2, jobs),
        "old": ReportedCapacity(1, 0, jobs),  # a released node gives no GPU to any job
    }


def test_what_a_judge_will_need_is_known_while_it_has_the_gauntlet():
    cluster, seen = SplitGauntletState("b"), HeartbeatTable()
    job = cluster.gauntlet()

    def tells(node: str, fence: int) -> None:
        running = ReportedRunningJob(job=job.id, fence=fence, ahead=ahead(25))
        assert seen.heard(node, report().model_copy(update={"jobs": (running,)}), NOW)

    tells("b", job.fence)
    assert seen.ahead(cluster.state) == {}
    tells("a", job.fence - 1)
    assert seen.ahead(cluster.state) == {}
    tells("a", job.fence)
    assert seen.ahead(cluster.state) == {job.id: ahead(25)}
