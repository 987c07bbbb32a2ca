"""Games that are searched again: honest players stay unsuspected, others are found."""

from dataclasses import asdict, replace
from datetime import UTC, datetime
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from benchmarks.audited_players import CheatingPlayer, evaluator_in
from ringrift_core.audit import repeated_searches
from ringrift_core.audit.cheat_detection import AuditCounts, CheatingTest
from ringrift_core.audit.repeated_searches import LAST_SAMPLES, audit_by_repeat_search, count_auditable_samples
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.names import EXPERT_V1, HEURISTIC_V1_DIGEST, expert_net_path
from ringrift_core.search.evaluator import NoisyEvaluator, UniformEvaluator
from ringrift_core.search.gumbel import GumbelSettings
from ringrift_core.search.settings import SELFPLAY_VALUE_WEIGHT, selfplay_search_settings
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import OPENING, PlayedGame
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_io import Shard, read_shard, write_shard
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardPlayer
from tests.support.builders import training_shards
from tests.support.builders.played_games import OPENING_CHOICES

KEY = ConfigKey.parse("hex8_2p")
GAMES = 50
ENDING_CHOICES = LAST_SAMPLES + 2  # a search may end a game sooner than the player that began it
SETTINGS = SelfplaySettings()
FEW_SEARCHES = replace(SETTINGS, cheap_sims=0, full_share=0.2)  # only the last samples of a game are audited
HEAD = ShardHeader(
    config_key=KEY,
    swap=True,
    players=(ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST),),
    search=asdict(SETTINGS),
    seed=3,
    host="here",
    created_at=datetime(2026, 1, 2, tzinfo=UTC),
)


def played(folder, judge, kind=Selfplay, *, seed=3, games=GAMES, settings=SETTINGS) -> Shard:
    """Games whose shard says that heuristic-v1 has played them."""
    selfplay = kind(KEY, [judge], settings, slots=games, seed=seed)
    return store(folder, play_to_end(selfplay, games), settings, seed)


def played_on(folder, judge, beginnings, settings=SETTINGS) -> Shard:
    """Like `played`, but the player searches only the endings: an audit looks at nothing else."""
    selfplay = Selfplay(KEY, [judge], settings, slots=len(beginnings), seed=HEAD.seed)
    selfplay.resume(ShardColumns.from_games(beginnings))
    return store(folder, play_to_end(selfplay, new_games=0), settings, HEAD.seed)


def play_to_end(selfplay: Selfplay, new_games: int) -> list[PlayedGame]:
    return [game for done in selfplay.play(iter(range(new_games))) for game in done]


def store(folder, games, settings, seed) -> Shard:
    return read_shard(write_shard(folder, games, replace(HEAD, search=settings.to_record(), seed=seed)))


def without_ending(game: PlayedGame) -> PlayedGame:
    """The game up to its last choices, and without samples."""
    return replace(
        game,
        choices=game.choices[:-ENDING_CHOICES],
        flags=game.flags[:-ENDING_CHOICES] & OPENING,
        targets=[],
        root_values=game.root_values[:0],
        surprise=game.surprise[:0],
    )


@pytest.fixture(scope="module")
def beginnings():
    """Games that the heuristic has nearly finished without a search."""
    selfplay = Selfplay(KEY, [HeuristicEvaluator()], replace(SETTINGS, sims=0), slots=2 * GAMES, seed=HEAD.seed)
    return [without_ending(game) for game in play_to_end(selfplay, 2 * GAMES)]


@pytest.fixture(scope="module")
def honest(tmp_path_factory):
    return played(tmp_path_factory.mktemp("honest"), HeuristicEvaluator())


def found(shard: Shard) -> AuditCounts:
    return audit_by_repeat_search(shard, 0, len(shard), HeuristicEvaluator(), np.random.default_rng(1))


def shares(comparison: AuditCounts) -> list[float]:
    """In which share of the positions where they differ the shard is the farther one."""
    return [farther / (nearer + farther) for nearer, farther in (comparison.targets, comparison.values)]


def test_an_honest_player_is_the_farther_one_half_of_the_time(honest):
    comparison = found(honest)
    assert comparison.rows == LAST_SAMPLES * GAMES
    assert shares(comparison) == pytest.approx([0.5, 0.5], abs=0.12)
    assert not CheatingTest().find_violation(comparison)


def test_who_plays_at_random_is_found_although_the_searches_are_honest(tmp_path):
    comparison = found(played(tmp_path, HeuristicEvaluator(), CheatingPlayer, settings=FEW_SEARCHES))
    assert max(shares(comparison)) < CheatingTest().honest_share
    assert "its moves do not match" in CheatingTest().find_violation(comparison)


def test_search_version_2_is_audited_with_that_version(tmp_path, beginnings):
    settings = replace(SETTINGS, search=selfplay_search_settings(2, SETTINGS.sims))
    shard = played_on(tmp_path, HeuristicEvaluator(), beginnings, settings)
    assert not CheatingTest().find_violation(found(shard))
    assert CheatingTest().find_violation(found(Shard(replace(shard.manifest, header=HEAD), shard.columns)))
    assert CheatingTest().find_violation(found(played_on(tmp_path, UniformEvaluator(), beginnings, settings)))


def test_who_searches_with_another_net_is_found(tmp_path):
    assert "its net" in CheatingTest().find_violation(found(played(tmp_path, UniformEvaluator())))


@pytest.mark.parametrize("dtype", [torch.bfloat16, torch.int8])
def test_a_net_that_is_rounded_is_not_the_farther_one(tmp_path, monkeypatch, dtype):
    net = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net
    exact = NetEvaluator(net)
    # many processors take ten times as long for real bf16
    rounded = NetEvaluator(net.bfloat16().float()) if dtype == torch.bfloat16 else NetEvaluator(net, dtype=dtype)
    shard = played(tmp_path, rounded, settings=FEW_SEARCHES)

    def excess() -> int:
        """By how many positions the shard is the farther one more often than an honest player may be."""
        comparison = audit_by_repeat_search(shard, 0, len(shard), exact, np.random.default_rng(1))
        counts = (comparison.targets, comparison.values)
        return round(max(farther - CheatingTest().honest_share * (nearer + farther) for nearer, farther in counts))

    assert excess() <= 5
    monkeypatch.setattr(repeated_searches, "ROUNDING", 0.0)
    assert excess() > 5, "without the margin such a player is accused sooner or later"


def test_rounding_does_not_count_against_a_player_whose_search_amplifies_it(tmp_path, monkeypatch):
    net = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net
    settings = SelfplaySettings(8, 0, 0.3, search=GumbelSettings(4, value_weight=SELFPLAY_VALUE_WEIGHT))
    shard = played(tmp_path, evaluator_in("int8", net), settings=settings)
    head = replace(shard.manifest.header, players=(ShardPlayer("expert", "ab" * 32),))
    shard = Shard(replace(shard.manifest, header=head), shard.columns)

    def farther_share() -> float:
        nearer, farther = audit_by_repeat_search(shard, 0, GAMES, NetEvaluator(net), np.random.default_rng(1)).targets
        return farther / (nearer + farther)

    assert farther_share() < 0.5
    monkeypatch.setattr(repeated_searches, "CONTROL_NOISE", 0.0)
    assert farther_share() > 0.5


def test_of_a_million_honest_players_none_is_accused():
    share = CheatingTest().honest_share
    farther = np.random.default_rng(1).binomial(2000, share, 1_000_000).max()
    assert farther > 2000 * share
    assert not CheatingTest().find_violation(AuditCounts(choices=(2000 - int(farther), int(farther))))


def test_who_begins_to_cheat_late_is_found_as_soon():
    suspicion, known, honest, false = CheatingTest(), AuditCounts(), (50, 50), (10, 90)
    for _ in range(1000):
        known = suspicion.reset_if_proved_honest(known + AuditCounts(targets=honest, choices=honest, rows=100))
    assert known.next_audit_share < AuditCounts().next_audit_share
    for _ in range(3):
        known += AuditCounts(targets=false, choices=honest, rows=100)
    assert "its policy targets" in suspicion.find_violation(known)


@pytest.mark.parametrize(
    "search", [{}, {"sims": 10**12, "search": {}}, {"sims": float("inf")}, {"sims": 16, "search": {"considered": 0}}]
)
def test_settings_that_no_search_has_are_refused(honest, search):
    shard = Shard(replace(honest.manifest, header=replace(HEAD, search=search)), honest.columns)
    with pytest.raises(StorageError, match="search of this shard cannot be repeated"):
        found(shard)


AUDITED = 2 * LAST_SAMPLES


@pytest.fixture(scope="module")
def two_games(tmp_path_factory):
    """Random games that a net is said to have played from the start."""
    games = [replace(game, takeover=0) for game in training_shards.games()[:2]]
    return read_shard(training_shards.shard(tmp_path_factory.mktemp("games"), games, search=SETTINGS.to_record()))


def relabel(shard, takeovers=(0, 0), players=None, **search):
    header = shard.manifest.header
    header = replace(header, players=players or header.players, search={**header.search, **search})
    return Shard(replace(shard.manifest, header=header, takeovers=takeovers), shard.columns)


class GivenSearches:
    """The reference search, then the control. Each finds what is "recorded", or only the "played" or an "other" move.

    Its best move is always another one than was played, and its drawn move the played one.
    """

    def __init__(self, monkeypatch, shard, *findings):
        self.samples = shard.samples()
        choices = np.split(shard.columns.choices, shard.columns.counts[:1])
        self.played = np.array([choices[game][choice] for game, choice in self.samples.row_of])
        self.findings = iter(findings)
        self.evaluators = []
        monkeypatch.setattr(repeated_searches, "create_search", lambda *_: self)

    def begin(self, _slots, states, *_):
        self.rows = [np.flatnonzero((self.samples.states == state).all(1))[0] for state in states]

    def run(self, evaluator, _slots):
        self.evaluators.append(evaluator)
        finding = next(self.findings)
        legal = [self.samples.legal[row] for row in self.rows]
        played = self.played[self.rows]
        other = np.array([ids[ids != move][0] for ids, move in zip(legal, played, strict=True)])
        values = np.zeros((len(played), 2), np.float32)
        if finding == "recorded":
            targets = np.split(self.samples.policy, self.samples.legal.offsets[1:-1])
            targets = [targets[row] for row in self.rows]
            np.put_along_axis(values, self.samples.agents[self.rows], self.samples.root_value[self.rows], 1)
        else:
            targets = map(np.equal, legal, played if finding == "played" else other, strict=True)
        return SimpleNamespace(
            target=np.concatenate([*targets], dtype=np.float32), values=values, best=other, drawn=played
        )


@pytest.mark.parametrize(
    ("reference", "control", "expected"),
    [("recorded", "recorded", (0, 0)), ("recorded", "other", (AUDITED, 0)), ("other", "other", (0, AUDITED))],
)
def test_targets_and_values_count_by_their_distance_from_the_reference(
    two_games, monkeypatch, reference, control, expected
):
    searches = GivenSearches(monkeypatch, two_games, reference, control)
    counts = found(two_games)
    assert (counts.values, counts.rows) == (expected, AUDITED)
    assert counts.targets == pytest.approx(expected, abs=1), "a random target may favour the other move, too"
    assert [type(evaluator) for evaluator in searches.evaluators] == [HeuristicEvaluator, NoisyEvaluator]
    assert searches.rows[-1] == len(searches.samples) - 1


@pytest.mark.parametrize(("reference", "expected"), [("played", (1, 0)), ("other", (0, 1))])
def test_the_control_draws_its_moves_for_as_long_as_selfplay_did(two_games, monkeypatch, reference, expected):
    """Only the latest sample is past the drawn decisions, so only there the control's move differs."""
    searches = GivenSearches(monkeypatch, two_games, reference, "other")
    latest_choice = searches.samples.row_of[:, 1].max()
    assert found(relabel(two_games, drawn_decisions=latest_choice - OPENING_CHOICES)).choices == expected


@pytest.mark.parametrize(
    ("reference", "own_target", "expected"),
    [("played", 1, (AUDITED, 0)), ("other", 1, (0, 0)), ("other", 0, (0, AUDITED))],
)
def test_a_move_of_an_unknown_net_counts_against_it_only_if_its_own_target_rules_it_out(
    two_games, monkeypatch, reference, own_target, expected
):
    samples = GivenSearches(monkeypatch, two_games, reference, "other").samples
    samples.policy[:] = own_target / 2
    monkeypatch.setattr(Shard, "samples", lambda *_: samples)
    assert found(relabel(two_games, None, drawn_decisions=0)) == AuditCounts(choices=expected, rows=AUDITED)


def test_only_affordable_searches_after_a_nets_takeover_are_auditable(two_games):
    last_but_one = np.flatnonzero(training_shards.games()[1].policy_target_mask)[-2]
    late = (10_000, last_but_one)
    assert count_auditable_samples(relabel(two_games, late)).tolist() == [0, 2]
    assert count_auditable_samples(relabel(two_games, late, HEAD.players)).tolist() == [LAST_SAMPLES] * 2
    assert found(relabel(two_games, sims=repeated_searches.SIMS_MAX + 1)) == AuditCounts()
    version_2 = relabel(two_games, search_version=2, search={})
    assert count_auditable_samples(version_2).sum() == AUDITED


@pytest.mark.parametrize("search", [{"sims": -1}, {"sims": "many"}, {"search": {"cache_entries": 1 << 24}}])
def test_invalid_settings_are_refused_before_any_search(two_games, search):
    with pytest.raises(StorageError, match="cannot be repeated"):
        count_auditable_samples(relabel(two_games, **search))
