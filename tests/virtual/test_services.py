"""Each service of a node does its work in one of these scenarios, which fails if the service is idle.

tests/unit/p2p/node/test_orchestrator.py requires a scenario for every service.
"""

import asyncio
import json
import time
from dataclasses import replace
from functools import partial
from unittest import mock

import pytest

from managers.local_node import LocalNode
from managers.promotion.net_importer import NetImporter, model_path_for_digest
from p2p.api.request_metrics import RequestMetrics
from p2p.membership.join.stored_membership import load_contacts
from p2p.rental.own_machine import self_destruct
from p2p.rental.spending_sync import read_spending
from ringrift_core.training.run_files.migration_archive import ARCHIVED_FILES
from tests.sim.cluster.learning_curves import LearningCurve
from tests.support.builders.cluster_state import add_net_command
from tests.support.nodes.file_holder import GAME
from tests.support.nodes.process_cluster import COMPUTES, is_converged
from tests.support.system.skips import slow
from tests.support.virtual.clock import rebind
from tests.support.virtual.cluster import LEARNS
from tests.support.virtual.fake_shards import Lie
from tests.support.virtual.night import RentedNight
from tests.support.virtual.rental import API_KEY, RENTED_MACHINE, open_market
from tests.support.virtual.webhook import Webhook

SCENARIOS = {}  # by service
BOARD = {"board_type": "hex8", "num_players": 2}


def exercises(*services):
    def register(scenario):
        SCENARIOS.update(dict.fromkeys(services, scenario))
        return scenario

    return register


@pytest.fixture(autouse=True)
def coarse_clock(cluster):
    """One voter needs no fine timers."""
    cluster.scheduler.timer_slack_s = 1.0
    cluster.wait_s = 90


def start(cluster, name, *settings, **options):
    """Start a, or let another node join it; returns the Node."""
    cluster.start(name, "" if name == "a" else "a", *settings, **options)
    cluster.until(is_converged, 30)
    return cluster.nodes[name]


def post(cluster, path, body):
    response = cluster.request("a", "POST", path, body)
    assert response
    assert not response.get("error"), response
    return response


def promote(cluster, size="nano"):
    local = cluster.nodes["a"].local
    net = cluster.jobs.register_net(local.folder, GAME, size=size).sha256
    post(cluster, "/admin/promote", {**BOARD, "model_path": model_path_for_digest(net), "force": True})
    cluster.wait(lambda: local.state.learner(GAME).champion == net, 20)
    return net


def wait_for_job(cluster, kind):
    return cluster.wait(lambda: [job for job in cluster.jobs.running if job.name.startswith(kind)])[0]


def wait_for_text(cluster, name, path, text):
    cluster.wait(lambda: text in json.dumps(cluster.request(name, path=path)))


# ---- learning ----


@exercises("MEMBERSHIP", "QUEUE_POPULATOR", "DISPATCHER", "JOB_MANAGER", "SHARD_SYNC", "DATA_COUNTER")
@exercises("TRAINING_COORDINATOR", "AUTO_PROMOTION", "MODEL_SYNC", "MODEL_DISTRIBUTION", "RATINGS", "CURRICULUM")
def test_the_games_of_one_node_become_a_rated_champion_on_another(cluster):
    cluster.settings += (*LEARNS, "curriculum.rebalance_seconds=1")
    owner = start(cluster, "a", "node.disable_local_tasks=true").local
    start(cluster, "b")
    cluster.wait(lambda: owner.installer.installed)
    assert any(owner.folder.fetched_shards(GAME).glob("*.npz"))
    wait_for_text(cluster, "a", "/events?types=CHAMPION_RATED", GAME)
    wait_for_text(cluster, "a", "/events?types=CURRICULUM_REBALANCED", GAME)


@exercises("PROMOTION_DESK", "SHADOW_TOURNAMENT", "ROLLBACK")
def test_a_weak_champion_is_rolled_back(cluster):
    settings = ("evaluation.shadow_games_per_config=400", "evaluation.shadow_interval_seconds=10")
    local = start(cluster, "a", COMPUTES, *settings, "training.min_interval_seconds=9999").local
    cluster.jobs.faults["selfplay"] = "hang"
    strong = promote(cluster)
    cluster.jobs.strengths.elo[promote(cluster)] = 500.0
    cluster.scheduler.timer_slack_s = 4.0
    cluster.wait(lambda: local.state.learner(GAME).champion == strong, 300)


def test_an_owner_that_does_not_compute_supplies_the_bundled_nets_and_a_worker_improves_one(cluster):
    local = start(cluster, "a", "profile=improve", "training.trigger_threshold_samples=300", "training.steps=10").local
    cluster.wait(lambda: len(local.installer.installed) == 12)
    assert not local.state.jobs.finished
    assert not local.state.jobs.active

    bundled = local.state.learner(GAME).champion
    cluster.jobs.strengths.elo[bundled] = 2000.0
    cluster.command("config", "set", f"games={GAME}", "--data-dir", str(cluster.folder / "a"))
    assert local.settings.games == (GAME,)
    start(cluster, "b", COMPUTES)
    cluster.scheduler.timer_slack_s = 2.0
    cluster.wait(lambda: local.state.learner(GAME).rollback_target == bundled, 300)


@exercises("FIRST_NETS", "DISTILLATION", "EXPERIMENTS")
def test_a_champion_is_adapted_to_a_related_game_distilled_and_compared(cluster):
    async def adapt(_importer, _sha256, _made_for, key):
        return cluster.jobs.register_net(local.folder, str(key))

    cluster.patch.setattr(NetImporter, "adapt_to_game", adapt)
    cluster.jobs.faults |= {"trial": "hang", "gauntlet": "hang"}
    local = start(cluster, "a", COMPUTES, "node.cores=8", "games=[hex8_2p,hexagonal_2p]").local
    promote(cluster, size="micro")
    post(cluster, "/admin/experiments", {"players": ["champion:64", "heuristic"]})
    cluster.wait(lambda: local.state.jobs.active_for_game(GAME, "trial"))
    cluster.scheduler.timer_slack_s = 4.0
    cluster.wait(lambda: local.state.learner("hexagonal_2p").nets)
    cluster.wait(local.folder.distilled(GAME).exists)


@exercises("SHARED_RUNS", "RUN_HELPER", "RUN_COPIES", "TRUSTED_NETWORK")
def test_a_long_run_is_copied_and_gets_a_helper(cluster):
    cluster.settings += (*LEARNS, "training.machines=2", "training.trusted_network=127.0.0.0/8")
    cluster.jobs.faults["training"] = "hang"
    leader = start(cluster, "a").local
    start(cluster, "b")
    run = wait_for_job(cluster, "training")
    (other,) = (node for name, node in cluster.nodes.items() if name != run.node.name)
    folder = run.node.folder.run(run.name)
    folder.mkdir(parents=True, exist_ok=True)
    for name in ARCHIVED_FILES:
        (folder / name).write_text('{"step": 1}')
    cluster.report(run, event="saved")
    cluster.wait(lambda: other.exchange.runs.store.find_copy(run.name))
    cluster.report(run, event="pace", size="nano", alone_s=3600.0)
    cluster.wait(lambda: leader.state.jobs.active_for_game(GAME, "helper"), 20)


@exercises("GAUNTLET_SPLITTER", "PART_SYNC", "FEEDBACK_LOOP", "LOG_SHIPPER")
def test_a_gauntlet_is_shared_and_repeated_after_a_failure_whose_log_is_copied(cluster):
    cluster.settings += (*LEARNS, "node.cores=4", "jobs.attempts_max=1", "training.trigger_threshold_games=9999")
    cluster.jobs.faults |= {"gauntlet": "hang", "part": "hang"}
    start(cluster, "a")
    start(cluster, "b")
    gauntlet = wait_for_job(cluster, "gauntlet")
    cluster.jobs.faults["selfplay"] = "hang"
    cluster.report(gauntlet, event="playing", row=0, first=0, last=32, ahead=[[32, 64], [64, 96], [96, 128]])
    part = wait_for_job(cluster, "part")
    offer = gauntlet.node.folder.offered_parts(gauntlet.name)
    cluster.wait(lambda: offer.exists() and json.loads(offer.read_text())["parts"], 20)

    gauntlet.node.folder.job_logs.mkdir(parents=True, exist_ok=True)
    (gauntlet.node.folder.job_logs / f"{gauntlet.name}.log").write_text("its last words\n")
    cluster.jobs.faults["gauntlet"] = "error"
    copies = partial(part.node.folder.log_tails.rglob, f"*{gauntlet.name}*.json")
    cluster.wait(lambda: any('"failure":"' in path.read_text() for path in copies()), 30)
    assert wait_for_job(cluster, "gauntlet").name != gauntlet.name


# ---- members ----


@exercises("VOTER_POLICY", "VOTERS", "CONTACTS", "EVENT_SPREAD", "GOSSIP", "HEARTBEAT", "USAGE_HISTORY")
def test_three_nodes_vote_and_know_of_each_other(cluster):
    cluster.scheduler.timer_slack_s = 0.1
    cluster.wait_s = 20
    cluster.start_voters()
    post(cluster, "/events", {"type": "custom.topic", "payload": {"text": "from a"}})
    wait_for_text(cluster, "c", "/events?types=custom.topic", "from a")
    cluster.wait(lambda: cluster.call("a", load_contacts(cluster.nodes["a"].link.basics.store)))
    cluster.wait(lambda: cluster.nodes["a"].local.membership.reports.keys() >= {"b", "c"})
    cluster.wait(lambda: "c" in cluster.nodes["b"].gossip.member_observations())
    cluster.wait(lambda: cluster.request("a", path="/usage")["mean"]["samples"])


@pytest.mark.parametrize(("settings", "per_minute"), [((), 4), ((COMPUTES,), 8)])
def test_a_node_without_jobs_hears_the_leader_twice_as_often_while_others_work(cluster, settings, per_minute):
    start(cluster, "a", *settings)
    membership = start(cluster, "b").local.membership
    time.sleep(20)
    with mock.patch.object(membership, "record_leader_response", wraps=membership.record_leader_response) as hear:
        time.sleep(60)
    assert hear.call_count == pytest.approx(per_minute, abs=1)


@exercises("SETTINGS_SYNC", "SETTINGS_CHECK", "ADMIN_TOKEN")
def test_a_member_learns_the_admin_token_and_changes_settings_only_when_its_own_change(cluster):
    leader = start(cluster, "a", "seed=2", environment={"RINGRIFT_ADMIN_TOKEN": "admin-token-of-a-test"}).local
    start(cluster, "b", "seed=3")
    wait_for_text(cluster, "a", "/advice", "seed is 3 (cluster: 2)")
    cluster.stop("b")
    start(cluster, "b", "seed=4")
    cluster.wait(lambda: leader.settings.seed == 4, 20)
    assert leader.state.admin_token


@exercises("JOB_REAPER", "HEALTH_CHECKS", "OWN_SELFPLAY", "MEMBERS")
def test_a_member_that_is_cut_off_loses_its_jobs_plays_on_its_own_and_is_forgotten(cluster):
    leader = start(cluster, "a", "node.forget_after_hours=0.02").local
    start(cluster, "b", COMPUTES)
    job = wait_for_job(cluster, "selfplay")
    cluster.partition("a", "b")
    cluster.call("b", job.stop(0))
    cluster.wait(lambda: not leader.state.jobs.on("b"), 70)  # a round of probes, and then a lease
    wait_for_job(cluster, "own-selfplay")
    cluster.wait(lambda: "b" in leader.status.probe_results)
    cluster.wait(lambda: "b" not in leader.state.members)


@exercises("NEW_SHARDS", "HANDOVER")
def test_the_files_of_a_spot_machine_are_copied_early(cluster):
    owner = start(cluster, "a").local
    post(cluster, "/admin/daemons/SHARD_SYNC/stop", {})  # it would copy the shards a few seconds later
    spot = start(cluster, "b", COMPUTES, "node.spot=true").local
    cluster.wait(lambda: any(owner.folder.fetched_shards(GAME).glob("*.npz")), 15)
    post(cluster, "/admin/daemons/SHARD_SYNC/start", {})
    net = cluster.jobs.register_net(spot.folder, GAME)
    cluster.call("a", owner.write(add_net_command(net.sha256)))
    post(cluster, "/admin/nodes/b/drain", {})
    cluster.wait(owner.folder.net(net.sha256).exists)


@exercises("RELAYS", "ADDRESSES")
def test_a_member_whose_port_is_blocked_is_reached_through_a_relay_until_it_opens(cluster):
    start(cluster, "a")
    cluster.scheduler.network.blocked_ports.add(cluster.ports["b"])
    member = start(cluster, "b").local
    member.folder.logs.mkdir(exist_ok=True)
    (member.folder.logs / "coordination.log").write_text("written on b\n")
    wait_for_text(cluster, "a", "/nodes/b/log", "written on b")
    cluster.scheduler.network.blocked_ports.clear()
    cluster.scheduler.timer_slack_s = 4.0
    cluster.wait(lambda: cluster.nodes["a"].local.state.members["b"].addresses, 200)


@exercises("PEERS")
def test_a_peer_of_another_cluster_is_reported(cluster):
    start(cluster, "a")
    cluster.stop("a")
    cluster.start("b")
    cluster.until(is_converged)
    cluster.start("a", "b")
    wait_for_text(cluster, "a", "/health", "never merged")


# ---- guests and rented machines ----


@exercises("RENTER", "AUTO_SCALING", "IDLE_SHUTDOWN", "RENTAL_DRAIN", "RENTAL_TRAFFIC", "SPENDING_SYNC")
def test_a_rented_machine_is_billed_and_destroyed_when_it_idles(cluster):
    market = open_market(cluster)
    plan = ("rental.machines=[{provider: vast}]", "rental.budget_dollars=10", "rental.idle_minutes=4")
    owner = start(cluster, "a", *plan, environment=API_KEY)
    (machine,) = cluster.wait(market.existing)
    cluster.start_guest("a", token=machine.order.environment["RENTAL_TOKEN"])
    cluster.scheduler.timer_slack_s = 4.0
    cluster.wait(lambda: owner.renting._traffic.readings, 220)
    assert market.existing() == [machine]
    cluster.wait(lambda: machine not in market.existing(), 240)
    assert read_spending(owner.local.folder).total_dollars > 0


@exercises("RENTAL_TUNNELS")
def test_a_rented_machine_joins_an_owner_behind_nat(cluster):
    night = RentedNight(cluster, LearningCurve(lambda net: 0.0), is_behind_nat=True)
    night.rent(50, "node.disable_local_tasks=true", "rental.max_nodes=1")
    assert night.sleep(90, lambda: any(map(cluster.is_serving, night.machines.running)))


@exercises("LOST_CLUSTER")
def test_a_rented_machine_without_its_cluster_ends_itself(cluster):
    end_machine = mock.Mock(return_value="")
    rebind(cluster.patch, {self_destruct: end_machine})
    start(cluster, "a")
    cluster.start_guest("a", environment=RENTED_MACHINE)
    cluster.until(is_converged)
    cluster.kill("a")
    cluster.scheduler.timer_slack_s = 4.0
    time.sleep(40)
    assert not end_machine.called
    cluster.wait(lambda: end_machine.called, 180)


@exercises("RENTAL_PROOF", "RENTAL_CHECKS")
def test_a_rented_machine_passes_the_proof_and_shuts_itself_down(cluster):
    market = open_market(cluster)
    plan = ("rental.machines=[{provider: vast}]", "rental.budget_dollars=10", "rental.proof_seconds=4")
    learning = [setting for setting in LEARNS if setting != COMPUTES]
    owner = start(cluster, "a", *plan, "rental.drain_minutes=0.1", *learning, environment=API_KEY)
    (machine,) = cluster.wait(market.existing)
    end_machine = mock.Mock(side_effect=lambda _: market.destroy(machine.machine_id))
    rebind(cluster.patch, {self_destruct: end_machine})
    cluster.start_guest("a", COMPUTES, token=machine.order.environment["RENTAL_TOKEN"], environment=RENTED_MACHINE)
    cluster.wait(lambda: end_machine.called)
    cluster.wait(lambda: owner.renting.ledger.proofs["vast"].has_passed)
    assert {result.outcome for result in owner.renting.ledger.proofs["vast"].results} == {"passed"}


def start_rented_guests(cluster, count):
    market = open_market(cluster, count)
    plan = ("rental.machines=[{provider: vast}]", "rental.budget_dollars=10", "rental.check_seconds=5")
    start(cluster, "a", *plan, environment=API_KEY)
    cluster.wait(lambda: len(market.existing()) == count)
    tokens = [machine.order.environment["RENTAL_TOKEN"] for machine in market.existing()]
    names = [cluster.start_guest("a", COMPUTES, token=token) for token in tokens]
    cluster.until(is_converged)
    return [cluster.nodes[name] for name in names]


@exercises("GUEST_REPLICATION", "AUDITS")
def test_the_games_of_guests_are_copied_to_each_other_and_audited(cluster):
    guest, _ = start_rented_guests(cluster, 2)
    cluster.scheduler.timer_slack_s = 3.0
    cluster.wait(lambda: any(guest.local.folder.fetched_shards(GAME).glob("*.npz")))
    cluster.jobs.lies[guest.local.name].add(Lie.RULES)
    cluster.wait(lambda: guest.local.name in cluster.nodes["a"].exchange.withdrawn, 400)


@exercises("EVIDENCE")
def test_the_gauntlet_of_a_guest_is_verified_before_it_counts(cluster):
    cluster.jobs.faults["selfplay"] = "hang"
    start_rented_guests(cluster, 1)
    owner = cluster.nodes["a"].local
    net = cluster.jobs.register_net(owner.folder, GAME).sha256
    post(cluster, "/admin/promote", {**BOARD, "model_path": model_path_for_digest(net)})
    cluster.wait(lambda: cluster.jobs.running_on("a"))
    assert owner.state.learner(GAME).champion is None
    cluster.wait(lambda: owner.state.learner(GAME).champion == net)


# ---- one machine ----


@exercises("RESOURCE_WATCH", "STATUS_BOARD", "CONDITIONS", "STATE_MANAGER", "INCIDENTS", "INCIDENT_HISTORY", "NOTIFY")
def test_a_full_disk_is_reported_although_nobody_asks(cluster):
    webhook = Webhook(cluster)
    start(cluster, "a", COMPUTES, f"notify.url={webhook.url}")
    cluster.machines["a"].is_disk_full = True
    cluster.wait(
        lambda: webhook.texts_with("node.disk_floor_gb") and webhook.texts_with("local state cannot be saved"), 180
    )
    cluster.machines["a"].is_disk_full = False
    polled = mock.Mock(return_value=())
    cluster.nodes["a"].local.conditions.add_source(polled)
    time.sleep(10)
    assert polled.call_count >= 10
    cluster.kill("a")
    start(cluster, "a")
    wait_for_text(cluster, "a", "/events?types=CONDITION_RAISED", "node.disk_floor_gb")


@exercises("SHARD_MERGER", "SHARD_RETENTION", "NET_RETENTION", "EXTERNAL_SYNC")
@exercises("NET_TRANSFERS", "HTTP_WATCH", "SHARD_READER")
def test_a_node_cleans_up_after_itself(cluster):
    node = start(cluster, "a", f"exchange.backup_folder={cluster.folder}/missing/drive")
    upload = post(cluster, "/admin/uploads", {"filename": "net.pth", "size_bytes": 100})["id"]
    post(cluster, f"/admin/uploads/{upload}?offset=0", "a chunk")
    lag = mock.Mock()
    cluster.patch.setattr(RequestMetrics, "record_event_loop_lag", lag)
    reader = node.exchange.reader
    reader._send_query = mock.AsyncMock()
    reader.close = mock.AsyncMock()
    cluster.call("a", reader.query(None))
    cluster.scheduler.timer_slack_s = 8.0
    time.sleep(280)
    assert any(node.local.folder.incoming_nets.iterdir())
    cluster.wait(lambda: not any(node.local.folder.incoming_nets.iterdir()), 120)
    assert reader.close.called
    assert lag.called
    succeeded = {duty.name for duty in node.local.duties.statuses if duty.last_success_at}
    assert succeeded >= {"merging", "game_retention", "net_retention"}
    assert "BackupDriveMissing" in {condition.type for condition in cluster.conditions("a")}


@exercises("PLAY", "MOVES")
def test_requests_to_play_start_a_process_each(cluster):
    spawn = mock.Mock(side_effect=OSError(12, "planted"))
    cluster.patch.setattr("managers.serving.socket_process._spawn", spawn)
    start(cluster, "a")
    assert "planted" in str(cluster.request("a", path="/games"))
    response = cluster.request("a", "POST", "/move", {"game": GAME, "player": "heuristic"})
    assert spawn.call_count > 1, response


# ---- the control ----


@pytest.mark.parametrize(
    "service",
    [pytest.param(name, marks=() if name == "PEERS" else slow("a scenario for each service")) for name in SCENARIOS],
)
def test_a_scenario_fails_while_its_service_is_idle(cluster, service):
    async def idle(_beat):
        await asyncio.Future()

    def create_supervisor(node, services):
        return create(
            node, [replace(one, run=idle, progress_s=None) if one.name == service else one for one in services]
        )

    create = LocalNode.create_supervisor
    cluster.patch.setattr(LocalNode, "create_supervisor", create_supervisor)
    with pytest.raises(AssertionError):
        SCENARIOS[service](cluster)
