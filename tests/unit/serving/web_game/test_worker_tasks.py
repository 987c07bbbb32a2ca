"""The choice of moves, with real nets."""

import json
from dataclasses import replace
from itertools import count
from pathlib import Path
from time import monotonic

import msgspec
import numpy as np
import pytest

from benchmarks.web_game_ladder import measure_pair
from benchmarks.web_game_matches import GameRunner, build_served_contestant, run_concurrently
from benchmarks.web_game_requests import WebGame
from ringrift_core.errors import RulesError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings
from ringrift_core.serving import search_scheduler
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.web_game.difficulty_ladder import LADDER, TierNet
from ringrift_core.serving.web_game.move_encoding import encode_move
from ringrift_core.serving.web_game.position_decoding import build_position
from ringrift_core.serving.web_game.request_schemas import Point, WebCallerKind, WebMoveRequest
from ringrift_core.serving.web_game.safe_moves import HangingMoveLookahead, list_accepted_moves
from ringrift_core.serving.web_game.tier_player import TierPlayer
from ringrift_core.serving.web_game.worker_protocol import ChooseMove, EvaluatePosition, WebTaskResult
from ringrift_core.serving.web_game.worker_tasks import run_web_task

# Leaving 2,0 joins the markers to a line of five.
GAP = {"s": {"2,0": "11", "7,7": "1", "0,6": "2"}, "m": dict.fromkeys(["0,0", "1,0", "3,0", "4,0"], 1), "t": [0, 0]}
# Requests of real online games, each with the capture after which that game stopped.
STUCK_GAMES = list(map(json.loads, Path(__file__).with_name("stuck_after_capture.jsonl").read_bytes().splitlines()))


@pytest.fixture
def short_top_searches(monkeypatch: pytest.MonkeyPatch) -> None:
    for difficulty in (9, 10):
        monkeypatch.setitem(LADDER, difficulty, replace(LADDER[difficulty], sims=32))


@pytest.fixture(scope="module")
def judges() -> EvaluatorCache:
    return EvaluatorCache("cpu")


def choose(judges: EvaluatorCache, bodies: list[dict], deadline: float = 1e18, clock=monotonic) -> list[WebTaskResult]:
    orders = []
    for body in bodies:
        net = TierNet("expert-v2" if LADDER[body["difficulty"]].is_top else "expert-v1")
        orders.append(msgspec.json.encode(ChooseMove(net, deadline, msgspec.convert(body, WebMoveRequest))))
    results = run_concurrently([run_web_task(order, judges) for order in orders], clock)
    return [msgspec.json.decode(result, type=WebTaskResult) for result in results]


@pytest.mark.usefixtures("short_top_searches")
def test_no_difficulty_completes_a_long_line(judges: EvaluatorCache):
    web_game = WebGame(Game.from_state("square8_2p", GAP | {"h": [0, 9], "e": [12, 11]}))
    web_game.play("NP")
    bodies = [web_game.build_request(level) | {"seed": seed} for level in LADDER for seed in range(4)]
    for result in choose(judges, bodies):
        assert result.move.source != Point(2, 0) or result.move.to.y == 0  # along the line, it removes markers


@pytest.mark.parametrize("case", STUCK_GAMES)
def test_a_capture_whose_chain_reopens_is_unsafe_only_online(case: dict):
    position = build_position(msgspec.convert(case["body"], WebMoveRequest).game_state)

    def list_unsafe_moves(caller: WebCallerKind) -> list[dict]:
        is_safe = HangingMoveLookahead(position, caller).avoids_hang
        decisions = [decision for decision in position.legal_decisions() if not is_safe(decision)]
        return [msgspec.to_builtins(encode_move(position, (decision,))) for decision in decisions]

    assert list_unsafe_moves(WebCallerKind.SERVER) == [case["stops_the_game"]]
    assert list_unsafe_moves(WebCallerKind.SANDBOX) == []


def test_a_placement_that_forces_a_long_line_is_unsafe():
    markers = dict.fromkeys(["0,0", "1,0", "3,0", "4,0"], 1)
    walls = {"5,0": 2}
    game = Game.from_state("square8_2p", {"m": markers, "c": walls, "h": [18, 18], "e": [0, 0], "t": [0, 1]})
    detector = HangingMoveLookahead(Position(game.board, game.row), WebCallerKind.SERVER)
    assert [ply for ply, ids in game.legal().items() if not detector.avoids_hang(ids[0])] == ["P 2,0 3"]


@pytest.mark.parametrize(("markers", "is_safe"), [(["1,0", "2,0"], True), (["1,0", "2,0", "3,0"], False)])
def test_on_hex8_with_three_players_a_run_of_three_is_ignored_and_four_hang(markers: list[str], is_safe: bool):
    state = {"s": {"0,0": "1"}, "m": dict.fromkeys(markers, 1), "h": [17, 18, 18], "e": [0] * 3, "t": [0] * 3}
    web_game = WebGame(Game.from_state("hex8_3p", state))
    web_game.play("SP")
    position = build_position(msgspec.convert(web_game.build_request(), WebMoveRequest).game_state)
    assert (
        HangingMoveLookahead(position, WebCallerKind.SERVER).avoids_hang(*web_game.game.ids_of("M 0,0>0,1")) == is_safe
    )


@pytest.mark.parametrize(("cells", "is_won"), [(32, False), (33, True)])
def test_territory_wins_only_with_more_than_half_of_the_board(judges: EvaluatorCache, cells: int, is_won: bool):
    territory = {f"{cell // 8},{cell % 8}": 3 for cell in range(cells)}
    state = {"s": {"7,7": "1"}, "c": territory, "h": [17, 18, 18], "e": [0] * 3, "t": [0, 0, cells]}
    web_game = WebGame(Game.from_state("square8_3p", state))
    web_game.play("SP")
    (result,) = choose(judges, [web_game.build_request(8)])
    assert result.move.type == "move_stack"
    assert (result.chances[2] == pytest.approx(1)) == is_won


def test_only_the_server_may_swap_and_only_once():
    web_game = WebGame(Game.start("hex8_2p"))
    for ply in ("P 0,0 2", "M 0,0>2,0", "NL", "NT"):
        web_game.play(ply)
    (swap,) = web_game.game.ids_of("SW")

    def may_swap(caller: WebCallerKind) -> bool:
        state = msgspec.convert(web_game.build_request(), WebMoveRequest).game_state
        return swap in list_accepted_moves(build_position(state), caller)

    assert [may_swap(WebCallerKind.SERVER), may_swap(WebCallerKind.SANDBOX)] == [True, False]
    web_game.play("SW")
    assert not may_swap(WebCallerKind.SERVER)


def test_without_a_champion_only_the_top_difficulties_use_the_newest_expert():
    key = Game.start("hex8_4p").config_key
    assert [tier.choose_net(None).model_id(key) for tier in LADDER.values()] == ["expert-v1"] * 8 + ["expert-v4"] * 2


@pytest.mark.usefixtures("short_top_searches")
@pytest.mark.parametrize(("difficulty", "varies"), [(8, False), (10, True)])
def test_a_repeated_seed_does_not_repeat_a_top_difficulty_in_another_game(judges, difficulty: int, varies: bool):
    body = WebGame(Game.start("hex8_2p")).build_request(difficulty)
    bodies = [body | {"game_state": body["game_state"] | {"id": game_id}} for game_id in "abcde"]
    moves = {result.move for result in choose(judges, bodies)}
    assert (len(moves) > 1) == varies


def test_a_long_search_ends_at_its_deadline_and_one_without_a_slot_is_shortened(judges, monkeypatch):
    monkeypatch.setattr(search_scheduler, "SHORT_SIMS_MAX", 4)
    monkeypatch.setattr(search_scheduler, "SLOTS", {0: 2, 4: 1, LADDER[10].sims: 1})
    body = WebGame(Game.start("hex8_2p")).build_request(10)
    ticks = count()
    first, second = choose(judges, [body, body], deadline=100, clock=lambda: next(ticks))
    assert 0 < second.sims <= 4 < first.sims < 100


@pytest.mark.usefixtures("short_top_searches")
@pytest.mark.parametrize("difficulty", [1, 5, 8, 10])
def test_a_seed_repeats_a_move_and_other_seeds_vary_it(judges: EvaluatorCache, difficulty: int):
    bodies = [WebGame(Game.start("hex8_2p")).build_request(difficulty) | {"seed": seed} for seed in range(8)]
    moves = [result.move for result in choose(judges, bodies * 2)]
    assert moves[:8] == moves[8:]
    assert len(set(moves)) > 1


@pytest.mark.parametrize(("caller", "count"), [(WebCallerKind.SERVER, 3), (WebCallerKind.SANDBOX, None)])
def test_a_fixed_tier_opens_square8_in_the_centre(judges: EvaluatorCache, caller: WebCallerKind, count: int | None):
    (result,) = choose(judges, [WebGame(Game.start("square8_2p", swap=False)).build_request(8, caller)])
    assert {result.move.to.x, result.move.to.y} <= {2, 3, 4, 5}
    assert result.move.placement_count == count


def test_a_varied_first_placement_is_one_that_the_caller_offers(judges: EvaluatorCache):
    game = Game.start("square8_2p")
    position = Position(game.board, game.row)
    offered = position.legal_decisions()[82:91:3]  # two rings on one of three central cells
    player = TierPlayer(LADDER[9], judges.get(game.config_key, "random"), 1e18)
    rng = np.random.default_rng(1)
    choices = run_concurrently([player.choose(position, offered, WebCallerKind.SERVER, rng) for _ in range(3)])
    decisions = {choice.decision for choice in choices}
    assert decisions <= set(offered)
    assert len(decisions) > 1


def test_difficulty_9_finds_a_win_that_its_evaluator_does_not_expect(judges: EvaluatorCache):
    game = Game.start("square8_2p", swap=False)
    for ply in ("P 7,1 1", "M 7,1>6,0", "NL", "NT", "P 3,4 1", "M 3,4>3,5", "NL", "NT"):
        game.play(ply)
    player = TierPlayer(LADDER[9], judges.get(game.config_key, "random"), 1e18)
    while game.turn == 3 and not game.over:
        position = Position(game.board, game.row)
        (choice,) = run_concurrently(
            [player.choose(position, position.legal_decisions(), WebCallerKind.SERVER, np.random.default_rng(1))]
        )
        game.decide(choice.decision)
    assert game.outcome.winner == 1


def test_a_request_past_its_deadline_gets_a_move_without_a_search(judges: EvaluatorCache):
    (result,) = choose(judges, [WebGame(Game.start("hex8_2p")).build_request(10)], deadline=0)
    assert (result.move.type, result.sims) == ("place_ring", 0)


def test_a_restricted_root_neither_reads_nor_changes_the_cache_of_other_searches():
    game = Game.start("hex8_2p")
    slots = np.array([0])
    search = GumbelSearch(game.board, 2, 1, GumbelSettings())

    def visited(*allowed: int) -> list[int]:
        search.begin(slots, game.row[None], np.array([32]), np.array([1]), noise=False)
        if allowed:
            search.restrict_root(0, dict.fromkeys(allowed, 0.0))
        roots = search.run(UniformEvaluator(), slots)
        return roots.legal.ids[roots.visits > 0].tolist()

    unrestricted = visited()
    assert [visited(3, 9), visited(6, 12), visited()] == [[3, 9], [6, 12], unrestricted]


def test_the_ladder_benchmark_resumes_from_its_results(judges: EvaluatorCache, tmp_path, monkeypatch):
    key = ConfigKey("square8", 2)
    upper, lower = (build_served_contestant(judges, key, name, WebCallerKind.SERVER) for name in ("3", "1"))
    results = tmp_path / "results.json"
    score = measure_pair(GameRunner(results), key, upper, lower, games=10)
    assert score["won"] > 5
    monkeypatch.delattr("benchmarks.web_game_matches.play_game")
    assert measure_pair(GameRunner(results), key, upper, lower, games=10)["won"] == score["won"]


@pytest.mark.parametrize(
    ("ending", "chances"),
    [({"currentPhase": "game_over", "winner": 2}, [0, 1]), ({"gameStatus": "abandoned"}, [0.5, 0.5])],
)
def test_a_finished_game_is_evaluated_by_its_result_without_a_net(ending, chances):
    state = WebGame(Game.start("hex8_2p")).build_request()["game_state"] | ending
    task = msgspec.json.encode(EvaluatePosition(TierNet("expert-v1"), 0, state))
    (result,) = run_concurrently([run_web_task(task, None)])
    assert json.loads(result)["chances"] == chances


def test_a_move_for_the_wrong_seat_is_refused(judges):
    body = WebGame(Game.start("hex8_2p")).build_request(1) | {"player_number": 2}
    with pytest.raises(RulesError, match="seat 1 is to move, not seat 2"):
        choose(judges, [body])
