"""A GPU plays several chunks of a gauntlet at once: its batches are larger, and the test ends where it would anyway."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import get_ident

import numpy as np
import pytest

from ringrift_core.audit.gauntlet import verify_gauntlet
from ringrift_core.errors import RulesError
from ringrift_core.evaluation.gate import gauntlet as gauntlets
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES, join_chunks
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.matches.series import MatchSeries
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.players.factory import Agent, NamedEvaluator
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search import puct
from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions, UniformEvaluator
from ringrift_core.search.settings import GumbelSettings
from tests.unit.audit.test_gauntlet import KEY, WANTED, played, read_all
from tests.unit.evaluation.match_fixtures import strong, weak


@dataclass
class CountingEvaluator:
    """Another evaluator in place of a net on `device`."""

    device: str
    evaluator: Evaluator = field(default_factory=HeuristicEvaluator)
    batches: list[int] = field(default_factory=list)
    threads: set[int] = field(default_factory=set)

    def evaluate(self, positions: Positions) -> Evaluation:
        self.batches.append(len(positions))
        self.threads.add(get_ident())
        return self.evaluator.evaluate(positions)


def with_net(agent: Agent, evaluator: CountingEvaluator) -> Agent:
    return replace(agent, evaluator=NamedEvaluator("net", agent.identity.sha256, evaluator, 256))


@pytest.mark.parametrize(
    ("count", "at_once_max", "sizes"),
    [(32, 8, [2, 2, 4, 8, 8, 8]), (5, 8, [2, 2, 1]), (1, 8, [1]), (3, 1, [1, 1, 1])],
)
def test_joined_chunks_grow_with_the_row_and_cover_it(count: int, at_once_max: int, sizes: list[int]):
    found = join_chunks([(number, number + 1) for number in range(count)], at_once_max)
    assert [last - first for first, last in found] == sizes
    assert [block for chunk in found for block in range(*chunk)] == list(range(count))


def test_a_row_ends_at_the_chunk_that_decides_even_if_more_were_played(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(gauntlets, "CHUNK_GAMES", 4)
    ends: dict[str, int] = {}
    play = MatchSeries.play

    def noted(series: MatchSeries, first: int, last: int):
        ends[series.name] = last * KEY.players
        return play(series, first, last)

    monkeypatch.setattr(MatchSeries, "play", noted)
    stem = played(tmp_path, candidate=with_net(strong(), CountingEvaluator("cuda")))
    verify_gauntlet(WANTED, tmp_path, stem)
    result, _ = read_all(tmp_path, stem)
    assert any(row.games < end for row, end in zip(result.rows, ends.values(), strict=True))


def test_a_net_on_a_gpu_gets_larger_batches():
    book, largest = OpeningBook.of(KEY), {}
    for device in ("cpu", "cuda"):
        net = CountingEvaluator(device, UniformEvaluator())
        one = replace(
            with_net(strong(), net), player=lambda rng, net=net: SearchPlayer("net", net, 1, rng, GumbelSettings())
        )
        MatchSeries("row", one, weak(), book, book.draw(256, 1), [1]).play_all(CHUNK_GAMES)
        largest[device] = max(net.batches)
    assert largest["cpu"] <= CHUNK_GAMES
    assert largest["cuda"] > 3 * CHUNK_GAMES


def play(game, nets, rngs=(1, 2), settings=None):
    one, other = (
        SearchPlayer("net", net, 16, np.random.default_rng(rng), settings) for net, rng in zip(nets, rngs, strict=True)
    )
    book = OpeningBook.of(game)
    return play_match(game, [one, *[other] * (book.key.players - 1)], book.draw(1, 1)).games


@pytest.mark.parametrize("game", ["hex8_2p", "square8_3p"])
@pytest.mark.parametrize(("settings", "factor"), [(GumbelSettings(), 2), (None, 1.5)])
def test_two_nets_on_a_gpu_play_the_same_games_in_two_threads_and_fewer_batches(game, settings, factor, monkeypatch):
    monkeypatch.setattr(puct, "PREFETCH_SLOTS_MAX", 0)  # with so few games a CPU would prefetch too
    cpu, gpu = ([CountingEvaluator(device), CountingEvaluator(device)] for device in ("cpu", "cuda"))
    assert play(game, gpu, settings=settings) == play(game, cpu, settings=settings)
    assert factor * len(gpu[0].batches) < len(cpu[0].batches)
    assert (len(cpu[0].threads | cpu[1].threads), len(gpu[0].threads | gpu[1].threads)) == (1, 2)


def test_players_that_share_a_net_or_a_generator_stay_in_one_thread():
    one, other = CountingEvaluator("cuda"), CountingEvaluator("cuda")
    play(KEY, [one, one])
    play(KEY, [one, other], [np.random.default_rng(1)] * 2)
    assert one.threads == other.threads == {get_ident()}


def test_an_error_in_the_second_thread_ends_the_match():
    class Broken(CountingEvaluator):
        def evaluate(self, _positions):
            raise RulesError("broken net")

    with pytest.raises(RulesError, match="broken net"):
        play(KEY, [CountingEvaluator("cuda"), Broken("cuda")])
