"""A status is what the state says, bounded and plain."""

import json
from pathlib import Path

import pytest

from managers.cluster.download_reports import ChampionInstallReports, PendingNetDownload
from managers.cluster.hardware_reports import GPUS_MAX, OWN_VERSIONS, NodeGpus
from managers.cluster.heartbeat_table import NodeReport, NodesSnapshot
from managers.deciders.decision import wait_condition
from managers.events.records import ActivityLine
from managers.events.transition_text import describe_transitions
from managers.jobs.progress_summary import JobProgress, ProgressMetrics
from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.machine.resource_monitor import ResourceSnapshot
from managers.promotion.installer import champion_file_condition
from managers.report.diagnostics.problems import RENTAL_ENDED
from managers.report.learning.listings import list_model_rows
from managers.report.node_status import JobActivity, StatusInputs, build_node_status, select_listed_peers
from managers.report.status_cache import describe_unhealthy_nodes
from managers.report.status_records import (
    JOBS_MAX,
    OUTCOMES_MAX,
    PEERS_MAX,
    STATUS_BYTES_MAX,
    NodeStatus,
    encode_status,
)
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.health import compute_health
from managers.runtime.service import ServiceState, ServiceStatus
from managers.runtime.unschedulable_reasons import (
    unschedulable_condition,
)
from managers.state.commands import Fail, HaltAll, InitClusterId, Join, ReportSelfplayCount, ResumeAll, TakeRole
from managers.state.ports import JobUsage
from managers.state.printable_line import LINE_MAX, one_line
from managers.state.records.jobs import JobTable
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER, Halt, RoleLease
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.registry import ModelRegistry
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    START,
    A,
    StateBuilder,
    add_net_command,
    digest,
    gauntlet_outcome,
    rollback,
    single_node,
)
from tests.support.builders.settings import build_settings
from tests.support.builders.statuses import PLAIN, build_advice_rows, game_status, node_row
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_gauntlet,
    make_job,
    make_learner,
    make_member,
    make_play,
    make_run,
    make_state,
)

SETTINGS = Settings(node=NodeSettings(node_id="here"))


def sight(loop: StateBuilder, **more: object) -> StatusInputs:
    return StatusInputs(loop.state, SETTINGS, loop.now, (GAME,), **more)  # type: ignore[arg-type]


def service(name: str, state: ServiceState = ServiceState.RUNNING, **more: object) -> ServiceStatus:
    fields = {"critical": False, "restarts": 0, "last_error": None, "state_age_s": 1.0, "progress_age_s": 1.0}
    return ServiceStatus(name, state, **{**fields, "stalled": False, "waits_for": (), **more})  # type: ignore[arg-type]


def test_before_the_first_net_it_is_the_bootstrap():
    loop = single_node()
    loop.count_games(40, 400)
    loop.now += 3600
    (game,) = build_node_status(sight(loop)).games
    assert (game.phase, game.champion, game.current, game.selfplay_with) == ("bootstrap", None, None, "heuristic")
    assert (game.games, game.rows, game.new_games) == (40, 400, 40)
    assert game.games_wanted == SETTINGS.selfplay.bootstrap_games
    assert game.freshness_h == pytest.approx(1.0)
    assert game.training == f"40 of {SETTINGS.selfplay.bootstrap_games} new games"


def test_a_champion_is_shown_with_its_bounds_and_what_it_won():
    loop = single_node()
    loop.count_games(1000, 12_800)
    loop.add_champion(digest(1), elo=1410.0)
    loop.train_and_gate(digest(2), "failed", elo=1350.0)
    (game,) = build_node_status(sight(loop)).games
    assert game.phase == "learning"
    assert game.champion is not None
    assert game.champion.sha256 == digest(1)
    assert (game.champion.kind, game.champion.elo_at_start) == ("gate", 1410.0)
    (row,) = game.champion.win_rates
    assert (row.opponent, row.wins, row.games, row.low, row.high) == ("heuristic", 30, 40, 0.6, 0.9)
    assert game.stuck == 1
    assert game.losses["total"] == 2.5
    assert game.rows_per_new_row == 2.0


def test_a_champion_keeps_the_elo_of_its_promotion_until_it_is_rated_anew(tmp_path: Path):
    """The latest gauntlet may be judged by a node that has no matches of it."""
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    loop.train_and_gate(digest(2), "failed", elo=1350.0)
    found = build_node_status(sight(loop))
    (game,) = found.games
    assert game.champion is not None
    assert (game.champion.elo, game.champion.elo_margin) == (1410.0, None)
    assert (found.champions[GAME].elo, found.elo[GAME].champion, found.elo[GAME].best) == (1410.0, 1410.0, 1410.0)
    rows = list_model_rows(loop.state, ModelRegistry(tmp_path / "models"), (GAME,))
    assert {row.sha256: row.elo for row in rows} == {digest(1): 1410.0, digest(2): 1350.0}


def test_the_latest_candidates_come_first_with_their_verdicts():
    loop = single_node()
    for number in range(1, 8):
        loop.train_and_gate(digest(number), "failed", elo=1400)
    (game,) = build_node_status(sight(loop)).games
    assert [it.version for it in game.candidates] == [7, 6, 5, 4, 3]
    assert game.nets == 7
    assert (game.candidates[0].status, game.candidates[0].reason) == ("not passed", "as it went")


def test_jobs_are_shown_with_what_they_take_those_that_run_first():
    loop = single_node()
    loop.enqueue_training()
    job = loop.start_selfplay()
    work = {
        job: JobActivity(
            {"games": 7},
            JobUsage(rss_bytes=1000, cpu_s=2.5, silent_s=0.0),
            JobProgress(progress="7 games", silent_s=0.5),
        )
    }
    first, second = build_node_status(sight(loop, work=work)).jobs
    assert (first.id, first.progress, first.cpu_s, first.rss_bytes) == (job, "7 games", 2.5, 1000)
    assert (second.kind, second.status, second.cpu_s) == ("training", "queued", None)


def test_it_reads_back_as_it_was_written():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.do(HaltAll(by="admin", reason="a test"))
    status = build_node_status(
        sight(loop, waits=(wait_condition(GAME, "training", "why"),), services=(service("A"),), running=True)
    )
    assert NodeStatus.model_validate_json(encode_status(status)) == status
    assert json.loads(encode_status(status))["halt"]["reason"] == "a test"


def test_the_documents_keys_say_who_leads_what_is_where_and_what_waits():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.train_and_gate(digest(2), "passed", elo=1400)
    loop.do(TakeRole(role=LEADER, node="here", session=1, lease_s=10.0))
    services = (
        service("JOB_REAPER", progress_age_s=0.5),
        service("X", ServiceState.FAILED, critical=True, last_error="boom"),
    )
    found = build_node_status(
        sight(
            loop, running=True, session=1, services=services, nets=ChampionInstallReports({"here": {GAME: digest(1)}})
        )
    )
    assert (found.node_id, found.role, found.leader_id, found.epoch) == ("here", "leader", "here", loop.state.seq)
    assert (found.alive_peers, found.alive_peer_count, found.peers) == ((), 0, ())
    assert found.model_distribution[digest(1)].model_dump() == {
        "nodes": ("here",),
        "missing": (),
        "awaited": {},
        "strategy": "hybrid",
        "receipts": {},
    }
    assert found.champions[GAME].sha256 == digest(1)
    assert found.current_net == {GAME: digest(1)}
    assert found.elo[GAME].best == 1400.0
    assert found.promotion_status.games[GAME].waiting == digest(2)
    assert found.promotion_status.games[GAME].thresholds == {"random": 0.85, "heuristic": 0.6, "previous": 0.5}
    assert found.promotion_status.last_evaluation is not None
    assert (found.daemons["X"].state, found.daemons["X"].critical, found.daemons["X"].last_error) == (
        "failed", True, "boom",
    )  # fmt: skip
    loops = {name: (it.daemon, it.last_run_at) for name, it in found.loops.items()}
    assert loops == {"JobReaperLoop": ("JOB_REAPER", loop.now - 0.5)}


def test_a_champion_that_is_not_installed_is_missing():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    found = build_node_status(sight(loop, nets=ChampionInstallReports({"here": {GAME: digest(7)}})))
    assert found.model_distribution[digest(1)].missing == ("here",)
    assert (found.role, found.leader_id) == ("none", None), "it does not run"


def test_of_nodes_without_the_champion_it_is_known_how_far_it_is_there_or_why_it_does_not_come():
    loop = single_node()
    for name in ("b", "c", "d", "e"):
        loop.do(Join(node=name, session=1, cores=1))
    loop.add_champion(digest(1), elo=1400)
    half, full = PendingNetDownload(share=0.5), PendingNetDownload(share=0.2, problem="the disk is full")
    nets = ChampionInstallReports(
        installed={"here": {GAME: digest(1)}, "e": {GAME: digest(7)}},
        awaited={"b": {digest(1): half}, "c": {digest(1): full}, "d": {digest(1): half}, "e": {digest(7): half}},
        silent={"d": "silent for 60 s"},
    )
    found = build_node_status(sight(loop, nets=nets)).model_distribution[digest(1)]
    assert (found.nodes, found.missing) == (("here",), ("b", "c", "d", "e"))
    assert {node: str(it) for node, it in found.awaited.items()} == {
        "b": "50% downloaded", "c": "the disk is full", "d": "silent for 60 s",
    }  # fmt: skip


def test_jobs_are_counted_by_where_they_stand_and_by_kind():
    loop = single_node()
    loop.start_selfplay()
    loop.enqueue_training()
    queue = build_node_status(sight(loop)).work_queue
    assert (queue.queued, queue.assigned, queue.running) == (1, 0, 1)
    assert queue.by_kind == {"selfplay": 1, "training": 1}


def test_the_cluster_has_an_id_once_it_is_founded():
    loop = single_node()
    assert build_node_status(sight(loop)).cluster_id is None
    loop.do(InitClusterId(cluster_id="a" * 32))
    assert build_node_status(sight(loop)).cluster_id == "a" * 32


def test_other_nodes_are_peers_alive_while_they_are_heard():
    loop = single_node()
    for name in ("b", "c"):
        loop.do(Join(node=name, session=1, cores=1))
    found = build_node_status(sight(loop, silent={"c": "silent for 100 s"}))
    assert (found.alive_peers, found.alive_hosts, found.alive_peer_count) == (("b",), (), 1)
    assert [(row.node_id, row.alive) for row in found.peers] == [("b", True), ("c", False)]


def test_nodes_in_trouble_are_shown_before_others_when_there_is_no_room_for_all():
    loop = single_node()
    for number in range(PEERS_MAX + 5):
        loop.do(Join(node=f"n{number}", session=1, cores=1))
    late = f"n{PEERS_MAX + 3}"
    rows = build_node_status(sight(loop, silent={late: "silent for 100 s"})).peers
    assert [row.node_id for row in rows] == [f"n{number}" for number in range(PEERS_MAX - 1)] + [late]


def test_hosts_are_addresses_with_the_port_of_each_node():
    loop = single_node()
    for name, addresses in (("b", ("b.example:8790", "10.0.0.2:8790")), ("c", ("10.0.0.3:8770",)), ("d", ())):
        loop.do(Join(node=name, session=1, cores=1, addresses=addresses))
    found = build_node_status(sight(loop, silent={"c": "silent for 100 s"}))
    assert (found.alive_peers, found.alive_hosts) == (("b", "d"), ("b.example:8790",))


def test_it_never_is_larger_than_it_may_be():
    loop = single_node()
    name = loop.start_selfplay()
    job = loop.state.jobs.active[name]
    many = {f"job-{number}": job.model_copy(update={"id": f"job-{number}"}) for number in range(1000)}
    loop.state = loop.state.model_copy(update={"jobs": JobTable(active=many)})
    text = "\u4e00" * 400
    status = build_node_status(
        sight(
            loop,
            waits=tuple(wait_condition(GAME, text, text) for _ in range(1000)),
            conditions=tuple(champion_file_condition("Damaged", text, GAME) for _ in range(1000)),
            services=tuple(service(f"{number}", last_error=text) for number in range(1000)),
            recent=tuple(ActivityLine(at=1, event=text, weight="step", text=text) for _ in range(1000)),
        )
    )
    assert (len(status.jobs), status.jobs_total, len(status.recent)) == (JOBS_MAX, 1000, OUTCOMES_MAX)
    content = encode_status(status)
    assert len(content) <= STATUS_BYTES_MAX
    assert NodeStatus.model_validate_json(content).games == status.games


def test_an_oversized_status_keeps_its_latest_events():
    lines = tuple(ActivityLine(at=at, event="trouble", weight="trouble", text="") for at in range(4))
    status = PLAIN.model_copy(update={"recent": lines, "notes": ("", "x" * STATUS_BYTES_MAX)})
    assert NodeStatus.model_validate_json(encode_status(status)).recent == lines[2:]


@pytest.mark.parametrize(
    ("text", "line"),
    [("one\n two\r\tthree", "one two three"), ("\x1b[31mred", "?[31mred"), ("x" * 400, "x" * (LINE_MAX - 1) + "…")],
)
def test_texts_are_single_plain_lines(text: str, line: str):
    assert one_line(text) == line


def test_health_names_what_is_down():
    well = [service("JOB_MANAGER", critical=True), service("A")]
    assert compute_health(well, "", halted=False).status == "ok"
    assert compute_health(well, "", halted=True).status == "halted"
    down = compute_health(
        [service("JOB_MANAGER", ServiceState.BACKOFF, critical=True, last_error="boom")], "", halted=True
    )
    assert (down.status, down.reasons) == ("failing", ("JOB_MANAGER is waiting to restart: boom",))
    assert compute_health([service("J", critical=True, stalled=True)], "", halted=False).reasons == ("J is stalled",)
    assert compute_health(well, "disk full", halted=False).reasons == (
        "the cluster's state cannot be saved: disk full",
    )


def test_a_service_that_is_not_critical_degrades_and_no_more():
    found = compute_health([service("A", ServiceState.FAILED)], "", halted=False)
    assert (found.status, found.degraded) == ("ok", ("A has failed",))


def test_health_names_nodes_in_trouble_with_the_reason_and_this_node_is_well_all_the_same():
    unfit = {
        "c": unschedulable_condition("", "its clock is wrong: set it"),
        "a": unschedulable_condition("", "disk: full"),
    }
    found = compute_health(
        [], "", halted=False, nodes=describe_unhealthy_nodes({"b": "silent for 31 s", "c": "silent for 40 s"}, unfit)
    )
    assert found.status == "ok"
    assert [text.partition(":")[0] for text in found.nodes] == ["a", "b", "c"]
    assert found.nodes[1].startswith("b: silent for 31 s: restart it")
    assert found.nodes[2] == "c: its clock is wrong: set it"


def told(loop: StateBuilder, since: int = 0) -> list[tuple[str, str, str]]:
    found = [outcome for result in loop.results[since:] for outcome in describe_transitions(loop.state, result)]
    return [(it.event, it.weight, it.text) for it in found]


def test_what_the_loop_is_for_is_told_as_an_outcome():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    outcomes = [(event, text) for event, weight, text in told(loop) if weight == "outcome"]
    assert ("champion_promoted", "new champion v1 (0000000000), Elo 1400 +- 30 (old scale): it won") in outcomes
    assert ("candidate_added", "candidate v1 (0000000000) is ready") in outcomes
    assert ("job_succeeded", "gauntlet of v1 (0000000000): passed against heuristic") in outcomes


def test_selfplay_jobs_are_steps_and_failures_are_trouble():
    loop = single_node()
    job = loop.start_selfplay()
    assert {weight for _, weight, _ in told(loop)} == {"step"}
    since = len(loop.results)
    loop.do(Fail(job=job, fence=loop.state.jobs.active[job].fence, reason="killed"))
    assert told(loop, since) == [("job_retried", "trouble", f"{job} retried on here: killed; it was queued again")]


def test_a_rollback_is_trouble_and_a_halt_is_told_with_its_reason():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.add_champion(digest(2), elo=1400)
    loop.do(rollback(expected=digest(2), to=digest(1)))
    assert told(loop, -1)[-1][:2] == ("champion_rolled_back", "trouble")
    loop.do(HaltAll(by="admin", reason="a test"))
    assert told(loop, -1) == [("halted", "outcome", "halted by admin: a test")]
    loop.do(ResumeAll(by="admin"))
    assert told(loop, -1) == [("resumed", "outcome", "resumed")]


def test_a_gpu_names_its_jobs_and_its_troubles_are_findings_that_people_are_told_of():
    loop = single_node()
    found = ResourceSnapshot(1, 2, 3, 4, 0.0, 0, 0, gpus=GpuSnapshot((Gpu(0), Gpu(3))))
    told = build_node_status(sight(loop, resources=found, work={"x": JobActivity(gpus=(3,), device="cpu")})).self
    assert [it.jobs for it in told.gpus] == [(), ("x",)]
    seen = NodesSnapshot(
        {"b": NodeReport(session=1, versions=OWN_VERSIONS, gpus=NodeGpus(astray="job x: it computes on CPU cores"))}
    )
    status = build_node_status(sight(loop, known_nodes=seen))
    assert [(it.what, it.text) for it in status.findings] == [("gpu", "b: job x: it computes on CPU cores")]
    assert [it.text for it in build_advice_rows(status)] == ["b: job x: it computes on CPU cores."]


def test_gpus_are_told_as_they_are_up_to_a_bound():
    cards = tuple(Gpu(index, "H100\n", f"GPU-{index}", 80, 79, 37.0) for index in range(GPUS_MAX + 3))
    found = ResourceSnapshot(1, 2, 3, 4, 0.0, 0, 0, gpus=GpuSnapshot((Gpu(0, trouble="lost"), *cards), "it hangs"))
    told = build_node_status(sight(single_node(), resources=found)).self
    assert (len(told.gpus), told.gpus_total, told.gpu_trouble) == (GPUS_MAX, GPUS_MAX + 4, "it hangs")
    assert (told.gpus[0].trouble, told.gpus[0].memory_bytes) == ("lost", None)
    assert (told.gpus[1].name, told.gpus[1].memory_free_bytes, told.gpus[1].busy_percent) == ("H100", 79, 37.0)


def test_games_of_a_withdrawn_guest_leave_the_totals():
    loop, guest = single_node(), "guest.00123456"
    loop.count_games(40, 400)
    loop.do(Join(node=guest, origin="invited", session=1, cores=1))
    loop.do(ReportSelfplayCount(game=GAME, node=guest, count=SelfplayCount(games=7, rows=70)))
    (before,), (after,) = (build_node_status(sight(loop, withdrawn=frozenset(it))).games for it in ((), (guest,)))
    assert (before.games, before.rows, after.games, after.rows) == (47, 470, 40, 400)


def test_a_net_that_was_not_trained_here_is_not_called_a_candidate():
    loop = single_node()
    loop.do(add_net_command(digest(1)))
    (text,) = (text for event, _, text in told(loop) if event == "candidate_added")
    assert text.endswith("was added")


def snapshot_status(*records, sections=(), state_fields=(), **inputs):
    configured = build_settings(node={"node_id": "a"}, training={"trigger_threshold_games": 100}, **dict(sections))
    state = make_state(make_member(), *records, **dict(state_fields))
    return build_node_status(StatusInputs(state, configured, START, (GAME,), **{"running": True} | inputs))


@pytest.mark.parametrize(("unsaved", "in_s"), [(30, 25), (500, 0.5)])
def test_unsaved_games_bring_the_next_run_closer_but_do_not_start_it(unsaved, in_s):
    work = {"j0": JobActivity(job_progress=JobProgress(gauge=ProgressMetrics(unsaved_games=unsaved, per_s=2)))}
    [game] = snapshot_status(
        make_learner(rows=1000), make_job(make_play(), "a"), work=work, sections={"selfplay": {"bootstrap_games": 100}}
    ).games
    assert game.milestones[0].in_s == in_s
    assert "staleness" in game.share_parts


def test_a_stopped_node_has_no_role_no_leader_and_no_forecast():
    roles = {LEADER: RoleLease(name=LEADER, node="a", session=1, seq=1, until=START)}
    stopped = snapshot_status(state_fields={"roles": roles}, running=False)
    assert (stopped.role, stopped.leader_id, stopped.term, stopped.games[0].milestones) == ("none", None, None, ())


def test_a_paused_game_has_no_forecast_and_jobs_of_removed_games_are_still_listed():
    run = make_run(game=OTHER_GAME)
    paused = snapshot_status(make_job(run), make_ended_job(run), sections={"paused_games": (GAME,)})
    [game] = paused.games
    assert (game.milestones, game.games_per_h) == ((), None)
    assert game.bundled_elo is not None
    assert [job.game for job in paused.jobs] == [OTHER_GAME]


@pytest.mark.parametrize(("counted_before", "jobs", "unsaved"), [(10, 1, 20), (10, 0, 0), (30, 1, 0)])
def test_the_shown_total_may_fall_once_selfplay_has_stopped_or_games_were_withdrawn(counted_before, jobs, unsaved):
    before = (game_status(games=counted_before, unsaved_games=30),)
    [game] = snapshot_status(make_learner(rows=1000), *[make_job(make_play(), "a")] * jobs, before=before).games
    assert game.unsaved_games == unsaved


def test_a_champion_is_not_credited_with_the_gauntlet_of_another_net():
    [game] = snapshot_status(
        make_learner(champions=[A]), make_ended_job(make_gauntlet(), outcome=gauntlet_outcome())
    ).games
    assert game.champion.win_rates == ()


@pytest.mark.parametrize("has_rental_ended", [False, True])
def test_the_end_of_a_rental_replaces_only_the_lack_of_workers(has_rental_ended):
    ended = Condition(type=ConditionType.NO_COMPUTE, reason=RENTAL_ENDED, message="ended", severity=Severity.INFO)
    halt = Halt(by="ann", reason="test", at=5)
    reported = snapshot_status(
        make_member(cores=0),
        make_member("b"),
        silent={"b": "silent"},
        conditions=(ended,) * has_rental_ended,
        state_fields={"halt": halt},
    )
    by_type = {condition.type: condition for condition in reported.conditions}
    assert (by_type[ConditionType.NO_COMPUTE] == ended) == has_rental_ended
    assert by_type[ConditionType.HALTED].since == 5


@pytest.mark.parametrize("fields", [{"alive": False}, {"unfit": "its disk is full"}])
def test_a_silent_or_unfit_peer_is_listed_however_late_it_joined(fields):
    peers = (*(node_row(str(number)) for number in range(PEERS_MAX)), node_row("last", **fields))
    assert select_listed_peers(peers)[-1].node_id == "last"


def test_a_status_that_cannot_fit_ends_up_without_its_lists(monkeypatch):
    monkeypatch.setattr("managers.report.status_records.STATUS_BYTES_MAX", 10)
    assert json.loads(encode_status(PLAIN.model_copy(update={"notes": ("note",) * 100})))["notes"] == []
