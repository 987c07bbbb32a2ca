"""How many games Selfplay has in play, and how it changes players."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import count

import numpy as np
import pytest

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.search.evaluator import Evaluation, Positions, UniformEvaluator
from ringrift_core.search.settings import default_settings
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import EXPLORED, FULL, OPENING, GameEnding
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.slots import games as slot_games
from tests.support.builders.training_shards import games, strip_policy_targets


def test_playing_max_limits_the_games_in_play():
    """Raising it begins games at the next tick; lowering it ends none, but no new ones begin until it is reached."""
    settings = SelfplaySettings(sims=1, opening_max=0)
    selfplay = Selfplay(ConfigKey.parse("hex8_2p"), [UniformEvaluator()], settings, slots=6, seed=3)
    assert selfplay.playing_max == 6
    begun: list[int] = []

    def numbers() -> Iterator[int]:
        while True:
            begun.append(len(begun))
            yield begun[-1]

    play = selfplay.play(numbers())
    ended = 0
    for playing_max, ticks in ((2, 3), (5, 3), (1, 2000), (6, 3)):
        selfplay.playing_max = playing_max
        for _ in range(ticks):
            before, playing = len(begun), len(begun) - ended
            ended += len(next(play))
            assert len(begun) - before == max(0, playing_max - playing)
        assert len(begun) - ended <= playing_max
    assert ended > 10
    assert 0.9 < selfplay.tally.batch_fill_ratio <= 1


class Judge(UniformEvaluator):
    """Keeps the positions that it has judged."""

    def __init__(self) -> None:
        self.judged: list[bytes] = []

    def evaluate(self, positions: Positions) -> Evaluation:
        self.judged += [row.tobytes() for row in positions.states[positions.rows]]
        return super().evaluate(positions)


def test_other_players_continue_the_games_and_use_nothing_that_those_before_have_judged():
    first, second = Judge(), Judge()
    settings = SelfplaySettings(sims=4, opening_max=0)
    selfplay = Selfplay(ConfigKey.parse("hex8_2p"), [first], settings, slots=4, seed=3)
    play = selfplay.play(count())
    for _ in range(30):
        next(play)
    before, judged = selfplay.unfinished(), len(first.judged)
    selfplay.change([second])
    found = [game for _ in range(1000) for game in next(play)]
    assert len(first.judged) == judged
    assert first.judged[0] in second.judged, "the first position of all games"
    after = {game.number: game.choices.tolist() for game in found}
    assert len(before) == 4
    for game in before:
        assert after[game.number][: len(game.choices)] == game.choices.tolist()


def start_selfplay(slots, watch=None, key="hex8_2p", **changes):
    settings = SelfplaySettings(**{"sims": 0, "opening_max": 0, **changes})
    players = [UniformEvaluator()] * (1 + len(settings.opponent_shares))
    return Selfplay(ConfigKey.parse(key), players, settings, slots=slots, seed=3, watch=watch)


def run_ticks(play, ticks):
    return [game for _ in range(ticks) for game in next(play)]


class Spectator:
    """Stands in for a GameRecorder."""

    def __init__(self):
        self.beginnings = []
        self.searches = 0
        self.endings = []

    def begin(self, _players, choices):
        self.beginnings.append(list(choices))

    def record_search(self, _summary):
        self.searches += 1

    def finish_game(self, *, plies, **_):
        self.endings.append(plies)


@pytest.mark.parametrize(
    "changes",
    [
        {"sims": -1},
        {"cheap_sims": -1},
        {"opening_max": -1},
        {"drawn_decisions": -1},
        {"full_share": 0},
        {"full_share": 1.1},
        {"opponent_shares": (0.5, -0.1)},
        {"opponent_shares": (0.6, 0.6)},
    ],
)
def test_settings_out_of_range_are_refused(changes):
    with pytest.raises(InvalidArgumentError):
        SelfplaySettings(**changes)


def test_each_opponent_share_needs_an_opponent():
    with pytest.raises(InvalidArgumentError, match="got 0 shares and 1 opponents"):
        Selfplay(ConfigKey.parse("hex8_2p"), [UniformEvaluator()] * 2, SelfplaySettings(), slots=1, seed=3)


def test_opponents_get_their_shares_of_the_games_and_leave_no_samples():
    selfplay = start_selfplay(100, opponent_shares=(0.5, 0.4))
    run_ticks(selfplay.play(count()), 6)
    in_play = selfplay.unfinished()
    assert {game.players for game in in_play} == {(0, 0), (0, 1), (1, 0), (0, 2), (2, 0)}
    assert Counter(max(game.players) for game in in_play) == pytest.approx({0: 10, 1: 50, 2: 40}, abs=12)
    assert all(game.policy_target_mask[0] == (game.players[0] == 0) for game in in_play)
    assert 0.2 < selfplay.tally.batch_fill_ratio < 0.6


def test_only_the_learner_makes_cheap_searches():
    selfplay = start_selfplay(4, opponent_shares=(1,), sims=2, cheap_sims=0, full_share=1e-9)
    run_ticks(selfplay.play(count()), 8)
    assert 0 < selfplay.tally.simulations < 2 * selfplay.tally.decisions
    assert len(selfplay.unfinished()) == 0, "games without samples are not worth saving"


def test_a_game_has_a_random_opening_then_sampled_decisions_then_the_best_ones():
    selfplay = start_selfplay(24, opening_max=2, drawn_decisions=2)
    run_ticks(selfplay.play(count()), 6)
    in_play = selfplay.unfinished()
    assert {int((game.flags == OPENING).sum()) for game in in_play} == {0, 1, 2}
    searched = [game.flags[game.flags != OPENING] for game in in_play]
    assert {number for flags in searched for number in np.flatnonzero(flags == FULL | EXPLORED)} == {0, 1}
    assert selfplay.tally.distinct == selfplay.tally.decisions


def test_new_games_begin_only_up_to_the_limit():
    selfplay = start_selfplay(6)
    play = selfplay.play(count())
    for limit, in_play in [(2, 2), (5, 5), (1, 5)]:
        selfplay.playing_max = limit
        run_ticks(play, 2)  # a new game has its first sample after two
        assert [game.number for game in selfplay.unfinished()] == list(range(in_play))
    assert selfplay.tally.batch_room == 24


def test_a_change_of_players_restarts_the_searches_and_marks_the_takeover():
    spectator = Spectator()
    first = Judge()
    second = Judge()
    selfplay = start_selfplay(1, spectator, sims=2)
    selfplay.change([first])
    play = selfplay.play(count())
    next(play)
    selfplay.change([second])
    run_ticks(play, 8)
    assert first.judged == [second.judged[0]]
    selfplay.change([first])
    (game,) = selfplay.unfinished()
    assert game.takeover == len(game.choices) > 0
    run_ticks(play, 8)  # a recording begins with its first search
    assert spectator.beginnings == [[], game.choices.tolist()]


def test_resumed_games_are_played_to_their_end_and_only_the_first_slot_is_recorded():
    beginnings = [
        replace(game, choices=game.choices[:-2], flags=game.flags[:-2], players=(0, 0))
        for game in map(strip_policy_targets, games()[:3])
    ]
    spectator = Spectator()
    selfplay = start_selfplay(2, spectator)
    selfplay.resume(ShardColumns.from_games(beginnings))
    finished = {game.number: game for tick in selfplay.play(iter(())) for game in tick}
    assert sorted(finished) == [0, 1]
    for number, game in finished.items():
        assert game.choices[: game.takeover].tolist() == beginnings[number].choices.tolist()
        assert set(game.flags[game.takeover :]) == {FULL}
        replayed = GameBatch.start("hex8_2p", 1)
        for choice in game.choices:
            replayed.apply([choice])
            replayed.advance()
        assert GameEnding.of(replayed, [0]) == [game.ending]
    assert spectator.beginnings == [beginnings[0].choices.tolist()]
    assert (spectator.searches, spectator.endings) == (len(finished[0].targets), [finished[0].ending.plies])


def shrink_records(monkeypatch):
    """Give new slots no space for their records."""
    monkeypatch.setattr(slot_games, "CHOICES_PER_CELL", 0)
    monkeypatch.setattr(slot_games, "ENTRIES_PER_SQUARED_CELL", 0)


def finish_games(selfplay, new_games):
    """The bytes of a shard with all games, by number."""
    finished = [game for tick in selfplay.play(iter(range(new_games))) for game in tick]
    return ShardColumns.from_games(sorted(finished, key=lambda game: game.number)).to_npz()


@pytest.mark.parametrize("version", [1, 2])
def test_records_that_outgrow_their_arrays_change_no_game(monkeypatch, version):
    changes = {"opening_max": 6, "search": default_settings(version)}
    expected = finish_games(start_selfplay(2, **changes), 3)
    shrink_records(monkeypatch)
    assert finish_games(start_selfplay(2, **changes), 3) == expected


def test_resumed_games_may_be_longer_than_the_arrays_and_continue_as_without_a_stop(monkeypatch):
    stopped = start_selfplay(3, opening_max=6)
    run_ticks(stopped.play(count()), 8)
    shrink_records(monkeypatch)
    resumed = start_selfplay(3)
    resumed.resume(stopped.unfinished().columns)
    assert finish_games(resumed, 0) == finish_games(stopped, 0)


@pytest.mark.parametrize(("version", "recorded"), [(1, None), (2, 2)])
def test_a_shard_names_every_search_version_but_the_first(version, recorded):
    assert SelfplaySettings(search=default_settings(version)).to_record().get("search_version") == recorded
