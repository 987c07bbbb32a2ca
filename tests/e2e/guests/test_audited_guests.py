"""The games of rented machines count at once, go straight to trainers, and are retracted after a failed audit."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

import pytest

from managers.audit.schedule import INTERVAL_S, SCREENED_GAMES, AuditRequest
from managers.state.commands import Drain, TakeRole
from managers.state.records.members import LEADER
from managers.state.records.tasks import SelfplayTask
from p2p.exchange.audits import shard_source
from p2p.exchange.audits.guest_replicator import ATTEMPTS_MAX, RETRY_S
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.transport.client.signed_calls import CallRefusedError
from ringrift_core.audit.cheat_detection import LAST_SAMPLES
from ringrift_core.audit.reader import handle_request
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.names import UNIFORM_DIGEST
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.shard_io import write_shard_columns
from ringrift_core.selfplay.shard_manifest import MergedSourceShard, ShardPlayer
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.cluster_state import add_net_command, training
from tests.support.nodes.file_holder import GAME, NOON
from tests.support.system.waiting import DEADLINE_S
from tests.unit.audit.test_repeated_searches import CheatingPlayer, played
from tests.unit.selfplay.test_takeovers import NET_DIGEST

OWNER = "owner"
GUESTS = A, B, C, D, E = tuple(f"guest.1000000{it}" for it in "abcde")
INVITED = "guest.00000001"
FAST = SelfplaySettings(sims=0)


@pytest.fixture(autouse=True)
def questions(monkeypatch):
    """Shards are read in this process, because each audit would take seconds to start its own."""
    asked = []

    async def ask(_reader, question):
        asked.append(question)
        return handle_request(question)

    monkeypatch.setattr(ShardReaderProcess, "query", ask)
    return asked


def begin(world: ExchangeCluster) -> None:
    """The owner leads, and every guest has been playing for an hour."""
    cluster = world.mesh.cluster
    cluster.now = NOON.timestamp() - 3600
    for guest in world.nodes.keys() - {OWNER}:
        cluster.start_job(cluster.enqueue(SelfplayTask(game=GAME, model="heuristic", sims=0)), guest)
    cluster.do(TakeRole(role=LEADER, node=OWNER, session=1, lease_s=86_400), after_s=3601)


def play(world: ExchangeCluster, guest: str, games=4, fault="", seed=0) -> str:
    evaluator = UniformEvaluator() if fault == "targets" else HeuristicEvaluator()
    kind, seed = CheatingPlayer if fault == "moves" else Selfplay, 100 * seed + int(guest[-1], 16)
    made = played(world.root / "aside", evaluator, kind, seed=seed, games=games, settings=FAST)
    columns, head, parts = made.columns, replace(made.manifest.header, created_at=NOON), ()
    match fault:
        case "winners":
            columns = replace(columns, winners=3 - columns.winners)
        case "player":
            head = replace(head, players=(ShardPlayer("uniform", UNIFORM_DIGEST),))
        case "sims":
            head = replace(head, search={**head.search, "sims": 1})
        case "merged":
            parts = (
                MergedSourceShard("a" * 16, games - 1, made.manifest.counts.samples, 0),
                MergedSourceShard("b" * 16, 1, 0, 0),
            )
    return write_shard_columns(world[guest].folder.shards(GAME), columns, head, parts).stem


async def count(world: ExchangeCluster) -> None:
    await world.look()
    for node in world.nodes.values():
        world.mesh.cluster.apply_decision(node.counter.decide_count_updates(world.mesh.state))


async def fetch_for_training(world: ExchangeCluster, node: str) -> set[str]:
    cluster = world.mesh.cluster
    (job,) = cluster.state.jobs.active_for_game(GAME, "training") or [cluster.job(cluster.enqueue(training()))]
    await world[node].exchange.inputs.fetch(job)
    return world[node].shards()


def test_games_count_and_reach_a_trainer_without_the_owner(tmp_path, questions):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        await world.look()
        stems = {play(world, guest) for guest in (A, B)}
        await count(world)
        assert world.mesh.state.learner(GAME).total_data.games == 8
        assert await fetch_for_training(world, C) == stems
        assert (world[OWNER].shards(), questions) == (set(), [])

    run(tmp_path, test, (OWNER, A, B, C))


def test_the_games_of_a_reclaimed_machine_are_trained_on_from_their_second_copy(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        stems = {play(world, A, seed=seed) for seed in range(3)}
        await count(world)
        await world[A].exchange.replicator.replicate()
        assert len(world[OWNER].shards()) == 1, "the archive gets a sample"
        (trainer,) = (it for it in (B, C) if not world[it].shards())
        world.silent.add(A)
        assert await fetch_for_training(world, trainer) == stems

    run(tmp_path, test, (OWNER, A, B, C))


@pytest.mark.parametrize(("burst", "archived"), [(100, 5), (3, 3)])
def test_the_last_machine_hands_over_as_much_as_the_archive_takes(tmp_path, monkeypatch, burst, archived):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        for seed in range(5):
            play(world, A, seed=seed)
        world.mesh.cluster.do(Drain(node=A))
        handover = world[OWNER].exchange.handover
        assert len(await handover.list_unreplicated(A)) == 5
        await world[A].exchange.replicator.replicate()
        assert await handover.list_unreplicated(A), "its games are not counted yet"
        await count(world)
        assert await handover.list_unreplicated(A) == ()
        assert len(world[OWNER].shards()) == archived
        assert world.mesh.state.learner(GAME).total_data.games == 20

    monkeypatch.setattr(shard_source, "ARCHIVE_BURST_BYTES", shard_source.ARCHIVE_FILE_BYTES)
    monkeypatch.setattr(shard_source, "HANDOVER_BYTES", (burst - 1) * shard_source.ARCHIVE_FILE_BYTES)
    run(tmp_path, test, (OWNER, A))


def test_other_guests_find_the_three_kinds_of_fault_and_the_games_are_retracted(tmp_path, questions):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        honest = {play(world, guest, 40) for guest in (A, B)}
        faulty = {play(world, C, 200, "moves"), play(world, D, 200, "targets"), play(world, E, 4, "winners")}
        assert await fetch_for_training(world, A) == honest | faulty
        for pause_s in (0, INTERVAL_S, *[1] * 8):
            world.elapsed_s += pause_s
            async with asyncio.TaskGroup() as tasks:
                world[OWNER].exchange.audits.start_due_audits(tasks)
        assert world[OWNER].exchange.audit_failures.keys() == {C, D, E}
        assert await fetch_for_training(world, A) == honest
        assert not world[OWNER].exchange.policy.may_report_game_count(C)
        assert not any(it.shard.is_relative_to(tmp_path / OWNER) for it in questions)

    run(tmp_path, test, (OWNER, *GUESTS))


def test_a_screening_has_a_fixed_size(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        auditor, request = world[B].exchange.auditor, AuditRequest(guest=A, after=0)
        play(world, A, 10 * SCREENED_GAMES, seed=1)
        assert SCREENED_GAMES < (await auditor.audit(request)).compared.rows <= SCREENED_GAMES * LAST_SAMPLES

    run(tmp_path, test, (OWNER, A, B))


@pytest.mark.parametrize("kept", [None, 0, 1])
def test_a_guest_that_leaves_nothing_to_search_again_is_named_but_not_accused(tmp_path, monkeypatch, kept):
    """`kept` choices of each game are by the named net; release 0.3.0 does not record how many."""

    async def fetch_player(*_arguments) -> str:
        return "heuristic"

    async def test(world: ExchangeCluster) -> None:
        begin(world)
        world.mesh.cluster.do(add_net_command(NET_DIGEST))
        world.mesh.cluster.enqueue(SelfplayTask(game=GAME, model=NET_DIGEST, sims=0))
        for seed, guest in enumerate((A, INVITED)):
            evaluator = HeuristicEvaluator() if kept else UniformEvaluator()
            made = played(tmp_path / "aside", evaluator, seed=seed, games=110, settings=FAST)
            head = replace(made.manifest.header, created_at=NOON, players=(ShardPlayer("net", NET_DIGEST),))
            takeovers = None if kept is None else tuple((made.columns.counts - kept).tolist())
            write_shard_columns(world[guest].folder.shards(GAME), made.columns, head, takeovers=takeovers)
        await world.look(OWNER)
        owner = world[OWNER].exchange
        for pause_s in (0, INTERVAL_S):
            world.elapsed_s += pause_s
            async with asyncio.TaskGroup() as tasks:
                owner.audits.start_due_audits(tasks)
        assert {finding.node for finding in owner.conditions} == (set() if kept else {A, INVITED})
        assert not owner.audit_failures
        assert world[INVITED].shards() <= world[OWNER].shards()

    monkeypatch.setattr(PeerFileExchange, "fetch_shard_player_net", fetch_player)
    run(tmp_path, test, (OWNER, A, B, INVITED))


@pytest.mark.parametrize("fault", ["merged", "player", "sims"])
def test_shards_from_unknown_parts_or_without_a_job_are_never_used(tmp_path, fault):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        for guest in (A, INVITED):
            play(world, guest, fault=fault)
        await world.look(OWNER)
        assert [it.node for it in world[OWNER].exchange.conditions] == [INVITED]
        assert world.count(OWNER) is None
        result = await world[B].exchange.auditor.audit(AuditRequest(guest=A, after=0))
        assert ("no job has asked" in result.invalid) == (fault != "merged")
        good = {play(world, guest, seed=1) for guest in (A, INVITED)}
        await world.look(OWNER)
        assert await fetch_for_training(world, B) == good

    run(tmp_path, test, (OWNER, A, B, INVITED))


def test_a_guest_cannot_order_audits(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        body = AuditRequest(guest=A, after=0).model_dump_json().encode()
        with pytest.raises(CallRefusedError, match="403"):
            await world[A].exchange.calls.request(
                OWNER, "POST", "/cluster/audits", body, timeout_s=DEADLINE_S, bytes_max=1000
            )

    run(tmp_path, test, (OWNER, A))


def test_all_nodes_take_who_is_audited_from_the_cluster_settings(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        policies = [node.exchange.policy for node in world.nodes.values()]
        for trusted, expected in (("own", False), ("rented", True)):
            world.mesh.cluster.configure({"jobs.trained_by": trusted})
            assert {policy.is_audited_guest(A) for policy in policies} == {expected}

    run(tmp_path, test, (OWNER, A))


def test_the_last_machine_offers_a_shard_again_that_the_leader_failed_to_fetch(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        begin(world)
        stem = play(world, A, games=1)
        await count(world)
        world.mesh.cluster.do(Drain(node=A))
        replicator = world[A].exchange.replicator
        with patch.object(world[OWNER].exchange.fetcher, "fetch", side_effect=FetchError("connection reset")):
            for _ in range(ATTEMPTS_MAX):  # passes in quick succession count as one attempt
                await replicator.replicate()
        assert await replicator.flush_before_leaving()
        world.elapsed_s += RETRY_S
        await replicator.replicate()
        assert world[OWNER].shards() == {stem}
        assert not await replicator.flush_before_leaving()

    run(tmp_path, test, (OWNER, A))
