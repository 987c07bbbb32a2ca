"""What people ask of rollbacks: whether, now, which there were, and what a net was worth."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.promotion.installer import ModelInstaller
from managers.promotion.manual_rollback import ManualRollback
from managers.report.learning.listings import list_model_rows
from managers.report.node_status import StatusInputs, build_node_status
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import Promote
from managers.state.proposer import Proposer
from managers.state.records.learners import Learner
from managers.state.records.tasks import AgentRating
from managers.state.state_machine import StateMachine
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.registry import ModelRegistry, RollbackThresholds, Trigger
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GAME, KEY, START, add_net_command
from tests.unit.registry.nets import NOW, SavedNet, family


@pytest.fixture(scope="module")
def nets(tmp_path_factory: pytest.TempPathFactory) -> list[SavedNet]:
    return family(tmp_path_factory.mktemp("nets"), 3)


def asked(
    root: Path,
    nets: list[SavedNet],
    ask: Callable[[ManualRollback], Awaitable[object]],
    versions: Iterable[int] = (1, 2, 3),
) -> Any:
    """Ask a node whose champions were these nets, one after the other; it installs what changes."""
    folder, settings = NodeFolder(root), Settings()
    installer = ModelInstaller(LiveSettings(settings), folder)
    for net in nets:
        installer.registry.register(net.path, NOW)

    def applied(_before: ClusterState, after: ClusterState, _result: CommandResult) -> None:
        installer.install_champions(after, START)

    async def main() -> object:
        async with LocalConsensus(StateMachine(), None) as consensus:
            proposer = Proposer(consensus, "people", lambda: START)
            consensus.on_applied(applied)
            champion = None
            for net, version in zip(nets, versions, strict=False):
                await proposer.propose(add_net_command(net.sha256, version))
                body = Promote(game=GAME, candidate=net.sha256, expected=champion, how="manual", reason="test")
                assert (await proposer.propose(body)).accepted
                champion = net.sha256
            return await ask(
                ManualRollback(LiveSettings(settings), consensus, proposer, installer, lambda: START + 600)
            )

    return asyncio.run(main())


def test_a_rollback_installs_the_champion_before_blocks_the_net_and_is_history(tmp_path, nets):
    async def ask(rollback: ManualRollback) -> object:
        result = await rollback.rollback_model(GAME, reason="it is weak")
        return result, await rollback.get_rollback_history(GAME, 10)

    result, history = asked(tmp_path, nets, ask)
    assert (result.success, result.from_version, result.to_version) == (True, 3, 2)
    assert result.canonical_path == str(tmp_path / "models" / f"canonical_{GAME}.pth")
    assert file_sha256(Path(result.canonical_path)) == nets[1].sha256
    assert ModelRegistry(tmp_path / "models").blocked() == {nets[2].sha256: "it is weak"}
    (event,) = history
    assert (event.model_id, event.trigger, event.reason) == (GAME, Trigger.MANUAL, "it is weak")
    assert (event.from_version, event.to_version) == (3, 2)


def test_a_rollback_goes_to_the_version_that_is_named(tmp_path, nets):
    result = asked(tmp_path, nets, lambda it: it.rollback_model(GAME, to_version=1, reason="back to the start"))
    assert (result.success, result.to_version, result.to_sha256) == (True, 1, nets[0].sha256)


def test_a_number_means_the_same_net_on_every_node_and_page(tmp_path, nets):
    """Whatever the order in which a node got its files; a rollback by the number that a status shows returns there."""

    async def ask(rollback: ManualRollback) -> object:
        state = rollback._consensus.state
        status = build_node_status(StatusInputs(state=state, settings=Settings(), now=START, games=(GAME,)))
        rows = list_model_rows(state, rollback._installer.registry, (GAME,))
        shown = {it.sha256: it.version for it in status.games[0].candidates}
        assert {row.sha256: row.version for row in rows} == shown
        result = await rollback.rollback_model(GAME, to_version=shown[nets[0].sha256], reason="back to the start")
        return shown, result.to_version, result.to_sha256

    found = []
    for name, order in (("a", nets), ("b", (nets[0], nets[2], nets[1]))):
        registry = ModelRegistry(tmp_path / name / "models")
        for net in order:
            registry.register(net.path, NOW)
        found.append(asked(tmp_path / name, nets, ask))
    assert found[0] == found[1]
    assert found[0][1:] == (1, nets[0].sha256)


def test_a_version_that_two_former_champions_have_is_refused_with_their_digests(tmp_path, nets):
    one, two, _ = (net.sha256 for net in nets)
    with pytest.raises(RulesError, match="2 nets of hex8_2p have version 2") as refusal:
        asked(tmp_path, nets, lambda it: it.rollback_model(GAME, to_version=2, reason="weak"), versions=(2, 2, 3))
    assert all(digest[:16] in str(refusal.value) for digest in (one, two))

    async def ask(rollback: ManualRollback) -> object:
        return await rollback.rollback_model(GAME, reason="weak", to_sha256=one[:6])

    result = asked(tmp_path / "again", nets, ask, versions=(2, 2, 3))
    assert (result.success, result.to_sha256) == (True, one)


@pytest.mark.parametrize(("count", "why"), [(0, "no champion"), (1, "no unblocked former champion")])
def test_without_somebody_to_go_back_to_nothing_happens(tmp_path, nets, count, why):
    result = asked(tmp_path, nets[:count], lambda it: it.rollback_model(GAME, reason="weak"))
    assert (result.success, result.failure_reason) == (False, f"{GAME} has {why}")


@pytest.mark.parametrize(
    ("ask", "message"),
    [
        (lambda it: it.rollback_model(GAME, reason=" "), "needs a reason"),
        (lambda it: it.rollback_model(GAME, to_version=9, reason="x"), "hex8_2p has no former champion with version 9"),
        (lambda it: it.rollback_model("hex9_2p", reason="x"), "unknown game 'hex9_2p'"),
        (lambda it: it.get_rollback_history("hex9_2p"), "unknown game"),
        (lambda it: it.set_baseline("hex8_3p", {"elo": 1}), "hex8_3p has no production net"),
        (lambda it: it.set_baseline(GAME, {"elo": float("nan")}), "not a finite number"),
    ],
)
def test_wrong_wishes_are_errors(tmp_path, nets, ask, message):
    with pytest.raises(RulesError, match=message):
        asked(tmp_path, nets[:2], ask)


def test_should_rollback_says_whether_and_why(tmp_path, nets):
    async def ask(rollback: ManualRollback) -> object:
        return rollback.should_rollback(GAME), rollback.should_rollback("hex8_3p")

    one, other = asked(tmp_path, nets[:2], ask)
    assert one == (False, "too few games to judge: 0 canary games and 0 games from jobs so far; 50 are needed")
    assert other == (False, "hex8_3p has no champion")


def test_a_baseline_is_kept_with_the_production_version(tmp_path, nets):
    asked(
        tmp_path, nets[:2], partial(ManualRollback.set_baseline, model_id=GAME, metrics={"elo": 1850, "win_rate": 0.62})
    )
    (measured,) = ModelRegistry(tmp_path / "models").metrics(KEY, 2)
    assert measured.values == {"baseline": {"elo": 1850, "win_rate": 0.62}}
    assert measured.at == datetime.fromtimestamp(START + 600, UTC)


@pytest.mark.parametrize(("baseline", "should"), [(1850, True), (1560, False), ("high", False)])
def test_a_champion_surely_below_the_baseline_that_was_set_should_be_rolled_back(
    tmp_path, nets, monkeypatch, baseline, should
):
    rating = AgentRating(sha256=nets[1].sha256, sims=64, elo=1500, margin=30)
    monkeypatch.setattr(Learner, "rating", lambda _learner, _sha256: rating)

    async def ask(rollback: ManualRollback) -> object:
        assert rollback.should_rollback(GAME)[0] is False
        await rollback.set_baseline(GAME, {"elo": baseline})
        return rollback.should_rollback(GAME)[0]

    assert asked(tmp_path, nets[:2], ask) is should


def test_a_baseline_counts_on_other_nodes_and_callers_choose_their_thresholds(tmp_path, nets, monkeypatch):
    rating = AgentRating(sha256=nets[1].sha256, sims=64, elo=1500, margin=30)
    monkeypatch.setattr(Learner, "rating", lambda _learner, _sha256: rating)

    async def ask(rollback: ManualRollback) -> None:
        settings = LiveSettings(Settings())
        installer = ModelInstaller(settings, NodeFolder(tmp_path / "other"))
        other = ManualRollback(settings, rollback._consensus, rollback._proposer, installer, rollback._clock)
        await rollback.set_baseline(GAME, {"elo": 1600})
        assert other.should_rollback(GAME)[0]
        is_due, reason = other.should_rollback(GAME, RollbackThresholds(80, min_games_for_evaluation=7))
        assert not is_due
        assert reason.endswith("7 are needed")
        await rollback.set_baseline(GAME, {"win_rate": 0.6})
        assert other.baseline_elo(GAME) is None

    asked(tmp_path, nets[:2], ask)


def test_a_rollback_that_cannot_be_written_is_given_up_and_not_carried_out_later(tmp_path, nets, monkeypatch):
    """Whoever has asked is told so, and may have asked for something else since."""
    monkeypatch.setattr("managers.promotion.manual_rollback.WRITE_S", 0.01)
    tried = []

    async def refuse(_content: bytes, _timeout_s: float) -> CommandResult:
        tried.append(asyncio.get_running_loop().time())
        raise StorageError("the disk is full")

    async def ask(rollback: ManualRollback) -> object:
        consensus = rollback._consensus
        monkeypatch.setattr(consensus, "propose", refuse)
        with pytest.raises(StorageError, match="could not be saved"):
            await rollback.rollback_model(GAME, reason="it is weak")
        monkeypatch.undo()
        return await rollback.get_rollback_history(GAME)

    assert asked(tmp_path, nets, ask) == ()
    assert len(tried) == 1
