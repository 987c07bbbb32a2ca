"""Decisions of a net that are made again: rounding does not make an honest player odd, another player does."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch

from benchmarks.audited_players import evaluator_in
from ringrift_core.audit.match_moves import find_heuristic_mismatches, make_search_checker
from ringrift_core.errors import StorageError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import verification
from ringrift_core.jobs.spec import GauntletSpec, GauntletVerificationSpec
from ringrift_core.jobs.verification import make_decision_checker
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import EXPERT_V1, HEURISTIC_V1_DIGEST, expert_net_path
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.settings import default_settings
from ringrift_core.storage import UnreadableError

KEY = ConfigKey.parse("hex8_2p")
SIMS = 64
CLOSE = [97, 105, 255, 270, 469]  # of `positions`: rounding decides between their best decisions


def positions(count: int) -> GameBatch:
    batch = GameBatch.start(str(KEY), count)
    batch.play_random(np.arange(1, count + 1) * 7919, 24)
    batch.advance()
    return batch.copy(np.flatnonzero(~batch.over))


def made_by(evaluator, batch: GameBatch, version: int = 1):
    return SearchPlayer("net", evaluator, SIMS, np.random.default_rng(1), default_settings(version)).choose(
        batch, np.arange(len(batch))
    )


def test_decisions_in_int8_are_not_odd():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(600)
    made = made_by(NetEvaluator(net, dtype=torch.int8), batch)
    doubted = np.flatnonzero(make_search_checker(NetEvaluator(net), SIMS, 1)(batch, made))
    assert len(doubted) >= 2, "fp32 alone takes rounding for a lie"
    assert not make_decision_checker(net, SIMS, 1)(batch.copy(doubted), made[doubted]).any()


def test_close_decisions_that_a_gpu_rounds_the_other_way_are_not_odd(monkeypatch):
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(600).copy(CLOSE)
    made = made_by(evaluator_in("limit", net), batch)
    odd = make_decision_checker(net, SIMS, 1)(batch, made).sum()
    monkeypatch.setattr(verification, "NOISY_SEARCHES", 0)
    assert odd < make_decision_checker(net, SIMS, 1)(batch, made).sum()


def test_decisions_of_another_player_are_odd():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(30)
    assert make_decision_checker(net, SIMS, 1)(batch, made_by(HeuristicEvaluator(), batch)).mean() > 0.3


def test_search_2_accepts_the_rounding_of_a_gpu_but_not_the_decisions_of_search_1():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(100)
    examine = make_decision_checker(net, SIMS, 2)
    assert examine(batch, made_by(evaluator_in("bf16", net), batch, 2)).sum() <= 1
    assert examine(batch, made_by(NetEvaluator(net, dtype=torch.int8), batch, 1)).sum() >= 3


class ScriptedAudit:
    """The audit of a gauntlet of the nets a, b and c; the file of c is missing. A checker returns its net's name."""

    def __init__(self, folder, monkeypatch):
        self.nets = {digit: folder / f"{digit * 64}.pth" for digit in "abc"}
        self.nets["a"].touch()
        self.nets["b"].touch()
        self.error = None
        self.loaded = []
        monkeypatch.setattr(verification, "verify_gauntlet", self.verify)
        monkeypatch.setattr(verification, "audit_decisions", self.audit)
        monkeypatch.setattr(verification, "load_checkpoint", lambda path, _: SimpleNamespace(net=path.stem[0]))
        monkeypatch.setattr(verification, "make_decision_checker", self.make_checker)

    def run(self, champion="b", stopped=lambda: False):
        nets = {"candidate": self.nets["a"], "champion": self.nets.get(champion), "anchors": [self.nets["c"]]}
        gauntlet = GauntletSpec(
            kind="gauntlet", game=str(KEY), out="out", work="work", seed=1, sims=9, search=2, **nets
        )
        job = GauntletVerificationSpec(gauntlet=gauntlet, result="0" * 16, verdict="passed", blocks=[(0, 0, 1)])
        reports = []
        verification.verify_guest_gauntlet(job, reports.append, stopped)
        return reports

    def verify(self, requested, _folder, _stem):
        self.requested = requested
        if self.error:
            raise self.error
        digests = ["a" * 64, HEURISTIC_V1_DIGEST, "b" * 64, "c" * 64]
        candidate, *opponents = (MatchAgent(name="agent", sha256=digest, sims=9) for digest in digests)
        return [SimpleNamespace(agents=(candidate, opponent)) for opponent in opponents]

    def audit(self, _book, matches, _blocks, checkers, *_, has_champion):
        self.has_champion = has_champion
        self.checkers = [checkers(match) for match in matches]
        assert self.checkers[0][0](None, None) == "a"
        return 123

    def make_checker(self, net, sims, search, _options):
        self.loaded.append((net, sims, search))
        return lambda *_: net


@pytest.fixture
def audit(tmp_path, monkeypatch):
    return ScriptedAudit(tmp_path, monkeypatch)


def test_the_heuristic_and_every_available_net_are_audited(audit):
    assert audit.run() == [{"event": "done", "fault": "", "decisions": 123}]
    assert (audit.requested.champion, audit.has_champion) == ("b" * 64, True)
    assert [list(checkers) for checkers in audit.checkers] == [[0, 1], [0, 1], [0]]
    assert audit.checkers[0][1] is find_heuristic_mismatches
    assert audit.loaded == [("a", 9, 2), ("b", 9, 2)]


def test_a_first_gauntlet_is_audited_without_a_champion(audit):
    audit.run(champion=None)
    assert (audit.requested.champion, audit.has_champion) == (None, False)


def test_a_stopped_audit_has_no_verdict(audit):
    assert audit.run(stopped=lambda: True) == [{"event": "stopped"}]


def test_a_forged_result_counts_against_the_guest_but_a_failing_disk_does_not(audit):
    audit.error = StorageError("forged")
    assert audit.run() == [{"event": "done", "fault": "forged", "decisions": 0}]
    audit.error = UnreadableError("I/O error")
    with pytest.raises(UnreadableError):
        audit.run()


@pytest.mark.parametrize(("device", "order"), [("cpu", ["int8", "fp32"]), ("cuda", ["fp32", "int8"])])
def test_a_mismatch_is_searched_in_the_faster_precision_then_the_slower_then_with_noise(monkeypatch, device, order):
    searches = []

    def make_checker(evaluator, *_):
        def check(_batch, decisions):
            searches.append(evaluator)
            return decisions > 0

        return check

    monkeypatch.setattr(verification, "choose_device", lambda _: torch.device(device))
    monkeypatch.setattr(verification, "make_evaluator", lambda *_, **__: "fp32")
    monkeypatch.setattr(verification, "NetEvaluator", lambda *_, **__: "int8")
    monkeypatch.setattr(verification, "make_search_checker", make_checker)
    assert make_decision_checker(None, SIMS)(GameBatch.start(KEY, 2), np.array([0, 1])).tolist() == [False, True]
    assert searches[:2] == order
    assert [noisy.evaluator for noisy in searches[2:]] == order[:1] * verification.NOISY_SEARCHES
