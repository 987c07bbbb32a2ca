"""Conditions of components and members on their way into the status and the advice."""

import pytest

from managers.cluster.forwarded_conditions import LEADER_TYPES, collect_member_conditions, select_forwarded
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport
from managers.deciders.decision import wait_condition
from managers.report.diagnostics.advice import build_advice
from managers.report.diagnostics.problems import (
    cluster_up_since,
    derive_conditions,
    escalate_severity,
    has_schedulable_workers,
    own_conditions,
)
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_cache import SUSPENDED_S, GameResumeTracker
from managers.report.status_records import CONDITIONS_MAX, DaemonRow
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.health import Health
from managers.state.commands import ChangeSettings, Join
from managers.state.records.members import Halt
from managers.state.records.settings import SettingsChangeSource
from p2p.api.public.status import merge_advice
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, StateBuilder, single_node
from tests.support.builders.statuses import HOUR_S, NOW, PLAIN, champion_status, game_status, node_row, status
from tests.unit.managers.report.diagnostics.test_advice import everything

BACKUP = Condition(
    type=ConditionType.BACKUP_STALLED, severity=Severity.CRITICAL, message="The backup failed.", remedy="Mount it."
)
STUCK = wait_condition(GAME, "training", "no machine has enough memory", is_stuck=True, lacks_memory=True)


def on(node, condition=BACKUP, **changes):
    return condition.model_copy(update={"node": node, **changes})


def forwarded(*conditions, silent=(), session=1):
    report = NodeReport(session=session, versions=OWN_VERSIONS, conditions=conditions)
    cluster = StateBuilder()
    cluster.do(Join(node="b", session=1, cores=1))
    return tuple(collect_member_conditions(cluster.state, {"b": report}, silent))


def test_a_critical_condition_is_the_headline_and_a_long_cause_does_not_cut_off_its_remedy():
    headline = build_advice(status(conditions=(on("gpu-1", detail="x" * 300),))).headline
    assert (headline.level, headline.text) == ("bad", "gpu-1: The backup failed.")
    assert headline.second.endswith("Mount it.")


def test_every_diagnosed_condition_has_a_remedy():
    conditions = derive_conditions(everything(), [STUCK])
    assert conditions
    assert [condition.type for condition in conditions if not condition.remedy] == []


def test_a_node_forwards_only_its_own_conditions_that_need_attention():
    others = BACKUP, on("c"), on("b", severity=Severity.INFO)
    assert select_forwarded((*others, on("b")), "b") == (on("b"),)


def test_conditions_of_a_silent_member_or_an_earlier_session_are_dropped():
    assert [len(forwarded(BACKUP, **case)) for case in ({}, {"silent": {"b"}}, {"session": 0})] == [1, 0, 0]


@pytest.mark.parametrize("condition_type", ConditionType)
def test_a_member_chooses_no_headline_no_request_and_no_other_node(condition_type):
    conditions = forwarded(on("a", type=condition_type, game=GAME, subject="../halt", reason="Missing"))
    assert bool(conditions) is (condition_type not in LEADER_TYPES)
    shown = build_advice(status(game_status(hours=1), conditions=conditions))
    assert (shown.headline.id, shown.hints) == ("training", ())
    assert all((row.node, row.text[:2], row.remedy.path) == ("b", "b:", None) for row in shown.advice)


def test_a_thousand_members_with_one_problem_are_one_row_and_hide_no_other():
    many = tuple(on(f"w{number}", forwarded=True) for number in range(1000))
    rare = on("x", type=ConditionType.DISK_FILLING, severity=Severity.WARNING, forwarded=True)
    shown = build_node_status(StatusInputs(single_node().state, Settings(), NOW, (GAME,), conditions=(*many, rare)))
    assert len(shown.conditions) == CONDITIONS_MAX
    assert [row.id for row in build_advice(shown).advice] == ["member BackupStalled", "member DiskFilling"]


def test_a_member_shows_its_own_condition_once():
    leader, own = build_advice(status(conditions=forwarded(BACKUP))), build_advice(status(conditions=(on("b"),)))
    assert [row.text for row in merge_advice(leader, own, "b").advice] == ["b: The backup failed."]


@pytest.mark.parametrize("conditions", [(), (on("", type=ConditionType.NO_COMPUTE),)])
def test_no_training_time_is_promised_while_no_machine_accepts_jobs(conditions):
    sight = StatusInputs(
        single_node().state, Settings(), NOW, (GAME,), running=True, games_per_h={GAME: 900}, conditions=conditions
    )
    assert any(milestone.in_s for milestone in build_node_status(sight).games[0].milestones) is not bool(conditions)


@pytest.mark.parametrize(("resumed_h", "headline"), [(1, "training"), (7, "standstill")])
def test_the_time_before_a_game_was_resumed_is_no_standstill(resumed_h, headline):
    shown = build_advice(status(game_status(hours=50, nets=2, freshness_h=49.0, resumed_at=NOW - resumed_h * HOUR_S)))
    assert shown.headline.id == headline
    assert resumed_h > 1 or not shown.advice


def test_a_game_resumes_after_a_pause_a_halt_and_a_sleep():
    times, state = GameResumeTracker(), single_node().state
    assert times.update(state, [GAME], 10) == times.update(state, [], 20) == {}
    assert times.update(state, [GAME], 30) == times.update(state, [GAME], 40) == {GAME: 30}
    times.update(state.model_copy(update={"halt": Halt(by="a", reason="x", at=45)}), [GAME], 50)
    assert times.update(state, [GAME], 60) == {GAME: 50}
    assert times.update(state, [GAME], 61 + SUSPENDED_S) == {GAME: 61 + SUSPENDED_S}


def test_a_restarted_node_finds_the_resume_in_the_history_of_settings():
    cluster = single_node()
    cluster.do(ChangeSettings(expected=0, values={"paused_games": []}, by="a", source=SettingsChangeSource.SET))
    assert GameResumeTracker().update(cluster.state, [GAME], cluster.now + HOUR_S) == {GAME: cluster.state.now}


@pytest.mark.parametrize(("uptime_s", "for_s", "severity"), [(60, 60, "info"), (900, 2, "info"), (900, 30, "critical")])
def test_a_start_or_an_election_raises_no_alarm_about_a_failing_node(uptime_s, for_s, severity):
    settings, health = Settings(), Health(status="failing", reasons=("no leader",))
    since = {(ConditionType.NODE_FAILING, settings.node.node_id, "", ""): NOW - for_s}
    sight = StatusInputs(
        single_node().state, settings, NOW, (GAME,), uptime_s=uptime_s, health=health, condition_since=since
    )
    assert [condition.severity for condition in build_node_status(sight).conditions] == [severity]


@pytest.mark.parametrize(
    ("reason", "for_s", "severity"),
    [("", 2, "info"), ("", 30, "warning"), ("DiskPressure", 2, "warning")],
)
def test_a_heartbeat_that_fails_during_an_election_raises_no_alarm(reason, for_s, severity):
    snapshot = status(self=status().self.model_copy(update={"unfit": "why", "unfit_reason": reason}))
    (condition,) = (row for row in derive_conditions(snapshot) if row.type is ConditionType.NODE_UNSCHEDULABLE)
    assert escalate_severity(condition.model_copy(update={"since": snapshot.at - for_s}), snapshot).severity == severity


@pytest.mark.parametrize(
    ("fields", "details"),
    [
        ({"stalled": True}, ["it is stalled"]),
        ({"state": "failed"}, ["failed"]),
        ({"state": "failed", "last_error": "no disk"}, ["no disk"]),
        ({"stalled": True, "critical": True}, []),
    ],
)
def test_an_optional_service_that_is_down_says_why(fields, details):
    row = DaemonRow(
        **{"state": "running", "critical": False, "stalled": False, "restarts": 0, "last_error": ""} | fields
    )
    assert [condition.detail for condition in status(daemons={"BACKUP": row}).conditions] == details


@pytest.mark.parametrize(("hours", "paused", "count"), [(1, False, 1), (7, False, 0), (1, True, 0)])
def test_a_rollback_is_reported_for_some_hours_while_its_game_is_training(hours, paused, count):
    cluster = status(game_status(champion=champion_status(hours, kind="rollback"), paused=paused))
    assert len(own_conditions(cluster, ConditionType.CHAMPION_ROLLED_BACK)) == count


@pytest.mark.parametrize("draining", [False, True])
def test_a_coordinator_depends_on_its_peers_but_a_drain_is_no_fault(draining):
    cluster = status(self=PLAIN.self.model_copy(update={"cores": 0}), peers=(node_row("b", draining=draining),))
    assert (has_schedulable_workers(cluster), cluster.conditions) == (not draining, ())


def test_silence_and_a_lost_quorum_leave_the_alarm_to_the_outage_monitor():
    peer = node_row("b", alive=False, unfit="full", unfit_reason="DiskPressure")
    cluster = status(
        peers=(peer,), voters=("b",), missing_voters=("b",), health=Health(status="failing", reasons=("no leader",))
    )
    lasting = [
        escalate_severity(condition.model_copy(update={"since": 1}), cluster) for condition in cluster.conditions
    ]
    assert [condition.severity for condition in lasting] == ["info", "info"]


def test_stuck_work_needs_attention_unless_a_duty_watches_it():
    waits = [wait_condition(GAME, work, "it fails", is_stuck=True) for work in ("training", "canary")]
    assert [condition.needs_attention for condition in derive_conditions(status(), waits)] == [False, True]


def test_a_session_that_is_only_a_counter_is_not_a_start_time():
    cluster = status(peers=(node_row("b", session=3),), uptime_s=60)
    assert cluster_up_since(cluster) == cluster.at - 60
