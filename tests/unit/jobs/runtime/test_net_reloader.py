"""A selfplay job continues with the next net of its configuration."""

import gc
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import selfplay as job
from ringrift_core.jobs.runtime import net_reloader, shard_writer
from ringrift_core.jobs.runtime.net_reloader import load_next_net
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.nn.autotune import inference_settings, result_cache
from ringrift_core.nn.autotune.inference_settings import random_positions
from ringrift_core.nn.formats.checkpoint import Checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.factory import NamedEvaluator, load_evaluator
from ringrift_core.records.recorded_game import read_game
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_shard
from tests.unit.nn.timed_gpu import plug_in

KEY = ConfigKey.parse("hex8_2p")
GAMES = 24
Reports = list[dict[str, Any]]


class Nets:
    """Three nets in a folder, and the link to the one that should play."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.link = folder / "player.pth"
        for name, size in (("a", "nano"), ("b", "nano"), ("c", "micro")):
            create_net_file(folder / f"{name}.pth", str(KEY), size, ord(name))
        (folder / "broken.pth").write_bytes((folder / "b.pth").read_bytes()[:-9])
        self.give("a")

    def give(self, name: str) -> None:
        """Let a net play."""
        self.link.unlink(missing_ok=True)
        self.link.symlink_to(self.folder / f"{name}.pth")

    def digest(self, name: str) -> str:
        """The digest of a net."""
        return sha256((self.folder / f"{name}.pth").read_bytes()).hexdigest()


@pytest.fixture
def nets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Nets:
    monkeypatch.setattr(job, "REPORT_EVERY_S", 0.0)
    return Nets(tmp_path)


def play(nets: Nets, given: Mapping[int, str], **changes: Any) -> Reports:
    """Run a job to which nets are given after so many finished games."""
    reports: Reports = []
    waiting = sorted(given)

    def tick() -> bool:
        if waiting and reports[-1].get("games", 0) >= waiting[0]:
            nets.give(given[waiting.pop(0)])
        return False

    folder = nets.folder
    asked = {"game": str(KEY), "model": str(nets.link), "out": folder / "shards", "seed": 3, "sims": 2, "slots": 8}
    run_selfplay(
        SelfplaySpec(**{**asked, "games": GAMES, "unfinished": folder / "left", **changes}), reports.append, tick
    )
    return reports


def played(nets: Nets) -> dict[int, str]:
    """The net that each game counts for, by the number of the game; every shard is valid."""
    folder = nets.folder / "shards"
    assert {verdict.fault for verdict in check_folder(folder, 0.0).verdicts} == {None}
    found: dict[int, str] = {}
    for path in list_shard_paths(folder):
        shard = read_shard(path)
        (player,) = shard.manifest.header.players
        numbers = shard.columns.numbers.tolist()
        assert not found.keys() & set(numbers)
        found |= dict.fromkeys(numbers, player.sha256)
    return found


def test_a_job_changes_its_net_twice_and_loses_no_game(nets: Nets):
    reports = play(nets, {4: "b", 12: "c"})
    assert [it["model"] for it in reports if it["event"] == "net"] == [nets.digest("b"), nets.digest("c")]
    found = played(nets)
    assert sorted(found) == list(range(GAMES))
    assert set(found.values()) == {nets.digest(name) for name in "abc"}
    assert reports[-1]["written_games"] == reports[-1]["games"] == GAMES


def test_games_that_ended_before_the_change_count_for_the_net_that_played_them(
    nets: Nets, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(shard_writer, "FIRST_SHARD_AGE_S", 3600)
    reports = play(nets, {4: "b"}, shard_seconds=3600)
    (change,) = (number for number, it in enumerate(reports) if it["event"] == "net")
    before = reports[change - 1]
    assert next(it["games"] for it in reports if it["event"] == "shard") == before["games"]
    assert list(played(nets).values()).count(nets.digest("a")) == before["games"] > 0


@pytest.mark.parametrize("next_one", ["broken", "missing"])
def test_a_net_that_cannot_be_loaded_is_logged_once_and_tried_again(
    nets: Nets, next_one: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    monkeypatch.setattr(net_reloader, "RETRY_S", 0.0)
    tried = []
    monkeypatch.setattr(net_reloader, "load_next_net", lambda *them: tried.append(them) or load_next_net(*them))
    reports = play(nets, {4: next_one}, slots=GAMES)
    assert len(tried) > 10
    assert len(caplog.messages) == 1
    assert next_one in caplog.text
    assert not [it for it in reports if it["event"] == "net"]
    assert played(nets) == dict.fromkeys(range(GAMES), nets.digest("a"))


@pytest.mark.parametrize("changes", [{"unfinished": None}, {"deterministic": True}])
def test_only_jobs_whose_games_others_may_continue_change_their_net(nets: Nets, changes: Mapping[str, Any]):
    play(nets, {4: "b"}, slots=GAMES, **changes)
    assert set(played(nets).values()) == {nets.digest("a")}


def test_a_recorded_game_names_the_net_that_has_finished_it(nets: Nets):
    play(nets, {1: "b"}, slots=1, games=3, record={"folder": nets.folder / "games", "bytes_max": 1 << 20})
    kept = sorted((nets.folder / "games" / "selfplay").iterdir(), key=lambda path: path.stat().st_mtime_ns)
    agents = [{agent.sha256 for agent in read_game(path).agents} for path in kept]
    assert agents[-1] == {nets.digest("b")}
    assert [{net} for _, net in sorted(played(nets).items())] == agents


def test_a_net_of_the_same_size_takes_over_what_was_measured(nets: Nets, monkeypatch: pytest.MonkeyPatch):
    judge = load_evaluator(str(nets.folder / "a.pth"), KEY)
    asked: list[str] = []
    tuned = inference_settings.get_tuned_settings
    monkeypatch.setattr(
        inference_settings, "get_tuned_settings", lambda net, device: asked.append(net.arch.name) or tuned(net, device)
    )
    positions = random_positions(judge.evaluator.net, 40)
    for name, measured in (("b", []), ("c", ["micro"])):
        fresh = load_evaluator(str(nets.folder / f"{name}.pth"), KEY, deterministic=True)
        judge = load_next_net(judge, str(nets.folder / f"{name}.pth"), KEY, "cpu")
        assert asked == measured
        assert (judge.name, judge.sha256, judge.version) == (fresh.name, fresh.sha256, fresh.version)
        found, expected = (it.evaluator.evaluate(positions) for it in (judge, fresh))
        assert np.allclose(found.values, expected.values, atol=0.02), "in bf16 where that is faster"


def test_a_net_takes_the_place_of_a_compiled_one_on_a_gpu(nets: Nets, monkeypatch: pytest.MonkeyPatch):
    plug_in(monkeypatch)
    monkeypatch.setattr(result_cache, "cache_dir", lambda: nets.folder)
    judge = load_evaluator(str(nets.folder / "a.pth"), KEY, device="cuda")
    judge.evaluator.enable_compilation()
    found = load_next_net(judge, str(nets.folder / "b.pth"), KEY, "cuda")
    found.evaluator.evaluate(random_positions(found.evaluator.net, 4))
    assert (found.sha256, found.batch, found.device_id) == (nets.digest("b"), judge.batch, "GPU-timed")
    assert found.evaluator is judge.evaluator, "which other parts of the job may hold"
    assert found.evaluator.compiled


def test_memory_does_not_grow_with_the_changes(nets: Nets):
    """After 20 there are as many nets in memory as after the first."""
    living = []

    def nets_alive() -> int:
        gc.collect()
        return sum(type(it) is Net for it in gc.get_objects())

    nets_before = nets_alive()
    judge = load_evaluator(str(nets.folder / "a.pth"), KEY, deterministic=True)
    for number in range(20):
        judge = load_next_net(judge, str(nets.folder / f"{'ba'[number % 2]}.pth"), KEY, "cpu")
        if number in {0, 19}:  # each count searches the whole heap
            living.append(nets_alive() - nets_before)
    assert living[1] == living[0]


def test_a_guest_records_where_its_net_took_over_and_packs_all_when_it_ends(nets: Nets):
    given = {games: "ba"[games % 2] for games in range(2, 12)}
    reports = play(nets, given, spool=nets.folder / "spool")
    manifests = [read_shard(path).manifest for path in list_shard_paths(nets.folder / "shards")]
    assert sum(it.counts.games for it in manifests) == GAMES
    assert 0 < sum(choice > 0 for manifest in manifests for choice in manifest.takeovers) < GAMES
    assert len(manifests) == sum(it["event"] == "shard" for it in reports) < reports[-1]["shards"]


def test_an_evaluator_takes_the_next_weights_and_tries_its_fastest_precision_again(monkeypatch):
    torch.manual_seed(1)
    key = ConfigKey.parse("hex8_2p")
    old, new = (Net(key, "1x8", 2) for _ in range(2))
    checkpoint = Checkpoint(new, CheckpointMetadata(2, "2026-01-31T12:00:00+00:00"), "b" * 64)
    tried = []

    def fall_back(_net, _device, fastest):
        tried.append(fastest)
        return torch.float32

    monkeypatch.setattr(net_reloader, "load_named_checkpoint", lambda *_: checkpoint)
    monkeypatch.setattr(inference_settings, "choose_safe_dtype", fall_back)
    evaluator = NetEvaluator(old, dtype=torch.int8)
    player = NamedEvaluator("old", "a" * 64, evaluator, 64)
    for _ in range(2):
        player = net_reloader.load_next_net(player, "new.pth", key, "cpu")
    positions = inference_settings.random_positions(new, 16)
    assert evaluator.evaluate(positions).logits.tolist() == NetEvaluator(new).evaluate(positions).logits.tolist()
    assert (player.sha256, tried) == ("b" * 64, [torch.int8, torch.int8])
    with pytest.raises(InvalidArgumentError, match="cannot load a 2x8 net"):
        evaluator.load_weights(Net(key, "2x8", 2), torch.float32)
