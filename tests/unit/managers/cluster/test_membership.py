"""What nodes know of each other where they do not lead, and what the leader tells them."""

import time
from pathlib import Path
from types import SimpleNamespace

from managers.cluster.contacts import GossipObservation, champions_digest
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.cluster.leader_summary import LeaderSummary, build_summary, trim_summary
from managers.jobs.progress_summary import JobProgress, build_job_progress
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    PREEMPTED,
    RULES_DIFFER,
    unschedulable_condition,
)
from managers.state.commands import Drain, ExpireLeases, Join, RemoveMember, TakeRole
from managers.state.records.members import LEADER
from p2p.membership.liveness.heartbeat_sender import RESPONSE_BYTES_MAX, HeartbeatResponse
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, selfplay
from tests.unit.managers.cluster.test_contacts import FakeGossip
from tests.unit.managers.cluster.test_heartbeat_table import report
from tests.unit.managers.test_pipeline import FakeLeadership, pipeline_of


def led_by(node: str) -> StateBuilder:
    cluster = StateBuilder("a")
    for name in "abc":
        cluster.do(Join(node=name, session=1, cores=1))
    cluster.do(TakeRole(role=LEADER, node=node, session=1, lease_s=60.0, term=1))
    return cluster


def test_a_node_that_does_not_lead_shows_what_the_leader_says_of_those_that_it_does_not_hear_itself(tmp_path: Path):
    cluster = led_by("b")
    pipeline = pipeline_of(cluster, tmp_path)
    membership, summary = (
        pipeline.node.membership,
        LeaderSummary(
            silent_s={"c": 40.0, "a": 99.0},
            unfit={"c": unschedulable_condition(DISK_PRESSURE, "disk")},
            jobs={"job": JobProgress(progress="3 games")},
        ),
    )
    membership.update(cluster.state, 0.0)
    membership.record_leader_response(cluster.state, "b", summary, 100.0)
    seen = membership.nodes_snapshot(cluster.state, 102.0)
    assert (seen.unfit, seen.heard_ago_s) == (
        {"c": unschedulable_condition(DISK_PRESSURE, "disk")},
        {"b": 2.0, "c": 42.0},
    )
    assert membership.silent_reasons(cluster.state, 102.0) == {"c": "silent for 42 s"}
    assert membership.job_progress(cluster.state) == {"job": JobProgress(progress="3 games")}
    membership.record_leader_response(cluster.state, "b", LeaderSummary(), 103.0)
    assert membership.silent_reasons(cluster.state, 103.0) == {}
    membership.record_leader_response(cluster.state, "b", None, 130.0)
    assert membership.silent_reasons(cluster.state, 134.0) == {"c": "silent for 31 s"}, (
        "it has answered without a summary"
    )


def test_gossip_counts_more_than_what_the_leader_says(tmp_path: Path):
    cluster = led_by("b")
    membership = pipeline_of(cluster, tmp_path).node.membership
    membership.gossip = FakeGossip("b")
    for at in range(60):
        membership.update(cluster.state, float(at))
    membership.record_leader_response(cluster.state, "b", LeaderSummary(), 59.0)
    assert membership.silent_reasons(cluster.state, 59.0) == {"c": "silent for 59 s"}
    assert membership.nodes_snapshot(cluster.state, 59.0).health == {"b": "ok"}


def test_gossip_tells_who_has_all_champions_before_a_heartbeat_or_a_list_of_files_does(tmp_path: Path):
    cluster, present, former = led_by("a"), {GAME: digest(1)}, {GAME: digest(2)}
    cluster.add_champion(digest(1))
    membership = pipeline_of(cluster, tmp_path).node.membership
    observed = {
        node: GossipObservation(session, is_alive=True, champions=champions_digest(present))
        for node, session in (("b", 1), ("c", 0))  # what c has said in an earlier session does not count
    }
    membership.gossip = SimpleNamespace(member_observations=lambda: observed)
    for node in "bc":
        membership.record_heartbeat(node, NodeReport(session=1, versions=OWN_VERSIONS, champions=former), 1.0)
    assert membership.installed_champions(cluster.state, {"b": {}, "c": {}}) == {"b": present, "c": {}}
    membership._leadership = FakeLeadership()
    assert membership.installed_champions(cluster.state, {"b": {}, "c": {}}) == {"b": present, "c": former}


def test_the_leader_tells_of_silent_and_unfit_nodes_and_of_the_jobs_that_nodes_have(tmp_path: Path):
    cluster = led_by("a")
    pipeline = pipeline_of(cluster, tmp_path)
    membership = pipeline.node.membership
    membership._leadership = FakeLeadership()
    membership.update(cluster.state, 1000.0)
    progress = JobProgress(progress="12 games", silent_s=2.0)
    name = cluster.enqueue(selfplay())
    fence = cluster.start_job(name, "b")
    jobs = (
        ReportedRunningJob(job=name, fence=fence, word=progress),
        ReportedRunningJob(job="another", fence=1, word=progress),
    )
    old = OWN_VERSIONS.model_copy(update={"rules": "f" * 64})
    membership.record_heartbeat("b", NodeReport(session=1, versions=old, jobs=jobs), 1020.0)
    told = membership.leader_summary(cluster.state, 1040.0)
    assert told.silent_s == {"c": 40.0}
    assert told.unfit["b"].reason == RULES_DIFFER
    assert told.jobs == {name: progress}
    assert membership.decide_lease_revocations(cluster.state, 1060.0).commands == (ExpireLeases(node="b", session=1),)
    membership._leadership = SimpleNamespace(is_leader=False)
    assert not membership.decide_lease_revocations(cluster.state, 1060.0).commands


def test_the_longest_word_fits_an_answer():
    long = "\u20ac" * 300
    word = LeaderSummary(
        silent_s={f"{number:03}".ljust(200, "n"): 1.5 for number in range(256)},
        unfit={f"{number:03}".ljust(200, "n"): unschedulable_condition("R" * 64, long) for number in range(256)},
        jobs={f"{number:03}".ljust(200, "n"): JobProgress(progress=long[:200], silent_s=1.5) for number in range(100)},
    )
    content = (
        HeartbeatResponse(epoch=1, wall=1.0, known=True, word=word).model_dump_json(exclude_defaults=True).encode()
    )
    assert len(content) < RESPONSE_BYTES_MAX


def test_people_are_told_of_a_silence_before_the_job_is_ended():
    assert build_job_progress("selfplay", {"games": 3}, 10.0, 60.0) == JobProgress(progress="3 games", silent_s=10.0)
    told = build_job_progress("selfplay", {"games": 3}, 31.0, 60.0)
    assert told.progress == "3 games; no activity for 31 s; the job will be stopped after 60 s"
    assert build_job_progress("training", {}, None, 60.0) == JobProgress()


def test_the_leader_requeues_unnamed_jobs_but_does_not_count_the_time_in_which_it_was_paused(tmp_path: Path):
    cluster = led_by("a")
    membership = pipeline_of(cluster, tmp_path).node.membership
    membership._leadership = FakeLeadership()
    cluster.start_job(cluster.enqueue(selfplay()), "b")
    cluster.lease(cluster.enqueue(selfplay()), "b")
    for at in (*range(61), *range(1000, 1100)):
        membership.record_heartbeat("b", NodeReport(session=1, versions=OWN_VERSIONS), at)
        membership.update(cluster.state, at)
        if bodies := membership.decide_lease_revocations(cluster.state, at).commands:
            break
    assert (at, [body.kind for body in bodies]) == (1061, ["release", "release"])
    assert "stalled" in membership.unfit_nodes(cluster.state, at)["b"]


def test_summaries_for_guests_take_little_of_the_leaders_uplink_at_any_size():
    guests = [f"guest.aa{number:06x}" for number in range(256)]
    jobs = {f"job{number}": JobProgress(progress="x" * 200) for number in range(100)}
    whole = build_summary(
        dict.fromkeys(guests, 100 / 3), dict.fromkeys(guests, unschedulable_condition(DISK_PRESSURE, "x" * 999)), jobs
    )
    assert (
        trim_summary(whole, "own", 1000, is_guest=False) == trim_summary(whole, guests[0], 12, is_guest=True) == whole
    )
    for members in (13, 100, 1000):
        trimmed = trim_summary(whole, guests[-1], members, is_guest=True)
        assert guests[-1] in trimmed.silent_s.keys() & trimmed.unfit.keys()
        assert 8 * len(trimmed.model_dump_json(exclude_defaults=True)) * members / 7.5 < 2e6


def test_a_node_that_has_just_resumed_takes_nobody_for_silent(tmp_path: Path):
    cluster = led_by("b")
    node = pipeline_of(cluster, tmp_path).node
    node.membership.update(cluster.state, time.monotonic() - 300)
    assert node.silent_nodes == node.unfit_nodes == {}


def test_only_own_nodes_can_accuse_and_only_guests_can_be_accused(tmp_path):
    cluster = led_by("a")
    cheater, honest = "guest.00000001", "guest.00000002"
    cluster.join(cheater)
    cluster.join(honest)
    membership = pipeline_of(cluster, tmp_path).node.membership
    membership._leadership = FakeLeadership()
    membership.record_heartbeat("b", report().model_copy(update={"accused": {cheater: "x", "c": "x"}}), 1.0)
    membership.record_heartbeat(cheater, report().model_copy(update={"accused": {honest: "x"}}), 1.0)
    assert membership.decide_lease_revocations(cluster.state, 1.0).commands == (Drain(node=cheater),)


def test_the_summary_names_unfit_members_with_their_reasons_and_is_reused_for_a_moment(tmp_path):
    cluster = led_by("a")
    node = pipeline_of(cluster, tmp_path).node
    node.machine.pause.mark_preempted()
    membership = node.membership
    membership._leadership = FakeLeadership()
    membership.record_heartbeat("b", report(unfit="full"), 10.0)
    summary = membership.leader_summary(cluster.state, 10.0)
    assert {node: condition.reason for node, condition in summary.unfit.items()} == {"a": PREEMPTED, "b": DISK_PRESSURE}
    assert membership.nodes_snapshot(cluster.state, 10.0).unfit == summary.unfit

    cluster.do(RemoveMember(node="b"))
    membership.update(cluster.state, 10.0)
    assert not membership.reports
    assert membership.leader_summary(cluster.state, 10.5) is summary
    assert set(membership.leader_summary(cluster.state, 20.0).unfit) == {"a"}


def test_a_newer_session_is_gone_only_if_the_leader_finds_it_silent(tmp_path):
    cluster = led_by("b")
    cluster.join("a", session=2)
    member = cluster.state.members["a"]
    membership = pipeline_of(cluster, tmp_path).node.membership
    assert not membership.is_newer_session_gone(member, 1)
    membership.record_leader_response(cluster.state, "b", LeaderSummary(silent_s={"a": 99.0}), 1.0)
    assert membership.is_newer_session_gone(member, 1)
    assert not membership.is_newer_session_gone(member, 2)
