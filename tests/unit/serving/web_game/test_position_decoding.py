"""Positions and moves, against the web game's recorded lists and the games of its reference engine."""

import msgspec
import pytest

from benchmarks.web_game_requests import WebGame
from ringrift_core.errors import RulesError
from ringrift_core.game import Game
from ringrift_core.game.record_reader import extract_plies, read_records
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import seat_values, state_to_json
from ringrift_core.serving.web_game.move_encoding import encode_move
from ringrift_core.serving.web_game.move_validation import find_violation
from ringrift_core.serving.web_game.position_decoding import build_position, current_turn_moves
from ringrift_core.serving.web_game.request_schemas import GameState, Move, WebMoveRequest
from ringrift_core.serving.web_game.safe_moves import list_accepted_moves
from tests.conformance.web_game import MOVE_RECORDS, accepted_keys, expects_null, move_key
from tests.property import SCALE
from tests.support.builders import positions
from tests.tidy import ROOT

RARE_PLIES = {"F", "RL1", "RL2", "RF", "RS", "SR", "ER", "ET", "EL", "L", "O1", "O2", "T", "ST", "K", "SC", "NM"}


def parse_state(web_game: WebGame, **changes) -> GameState:
    return msgspec.convert(web_game.build_request()["game_state"] | changes, GameState)


@pytest.mark.parametrize("record", MOVE_RECORDS, ids=lambda record: record["id"])
def test_the_candidates_are_the_moves_that_the_caller_accepts(record: dict):
    request = msgspec.convert(record["body"], WebMoveRequest)
    position, caller = build_position(request.game_state), request.caller
    has_claimed = any(move.type == "choose_territory_option" for move in current_turn_moves(request.game_state))
    decisions = list_accepted_moves(position, caller, has_claimed_region=has_claimed)
    keys = {move_key(msgspec.to_builtins(encode_move(position, (decision,), caller)), caller) for decision in decisions}
    if record["kind"] in {"long_line", "territory_processing"}:  # the game lists a region once for each border colour
        assert set() < keys <= accepted_keys(record)
    else:
        assert keys == (set() if expects_null(record) else accepted_keys(record))


def check_ply(web_game: WebGame, ply: str) -> bool:
    """Whether the ply was checked: the web game pays for lines only after the last one."""
    game, state = web_game.game, parse_state(web_game)
    position = build_position(state)
    if game.row[at.LINE_DUE] and not position.state[at.LINE_DUE]:
        assert encode_move(position, (position.legal_decisions()[0],)).type == "process_line"
        return False
    assert position.legal_decisions() == game.legal_decisions()
    rebuilt, original = state_to_json(game.board, position.state), game.state()
    assert [rebuilt[key] for key in "smche"] == [original[key] for key in "smche"]
    assert find_violation(state, msgspec.convert(web_game.encode(ply), Move)) is None
    return True


def test_positions_built_from_the_board_have_the_legal_moves_of_the_replayed_game():
    checked = set()
    for name, count in {"hex8-2p": 6, "square8-2p-scn": 12, "square8-3p-scn": 25, "hexagonal-2p": 1}.items():
        records = read_records(ROOT / f"tests/conformance/parity/{name}.jsonl.gz")
        for _, (_, record) in zip(range(count * SCALE), records, strict=False):
            web_game = WebGame(Game.from_json(record, plies=0))
            for number, ply in enumerate(extract_plies(record, None)):
                letter = ply.split()[0]
                if (letter in RARE_PLIES or number % 7 == 0 or SCALE > 1) and check_ply(web_game, ply):
                    checked.add(letter)
                web_game.play(ply)
    assert checked >= RARE_PLIES


def test_the_turn_is_counted_from_the_history():
    web_game = WebGame(Game.start("square8_2p", swap=False))
    for ply in ("P 3,5 1", "M 3,5>5,3", "NL", "NT", "P 0,0 1", "M 0,0>0,2", "NL", "NT", "P 7,7 1"):
        web_game.play(ply)
        assert build_position(parse_state(web_game)).fields[at.TURN] == web_game.game.turn


def test_positions_before_and_after_a_swap():
    web_game = WebGame(Game.start("hex8_2p"))
    for ply in ("P 0,0 2", "M 0,0>2,0", "NL", "NT", "SW", "P -1,2 1", "M -1,2>-1,3", "NL", "NT", "SP"):
        assert check_ply(web_game, ply)
        web_game.play(ply)


@pytest.mark.parametrize(
    "changes",
    [
        {"player": 2},
        {"placementCount": 4},
        {"placementCount": 0},
        {"to": {"x": 9, "y": 0}},
        {"to": None},
        {"type": "fly"},
    ],
)
def test_an_illegal_move_has_a_violation(changes: dict):
    web_game = WebGame(Game.start("hex8_2p"))
    assert find_violation(parse_state(web_game), msgspec.convert(web_game.encode("P 0,0 2") | changes, Move))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"rulesOptions": {"ringsPerPlayer": 20}}, "ringsPerPlayer must be 18"),
        ({"currentPhase": "game_over"}, "is over"),
        ({"currentPhase": "lunch"}, "unknown phase"),
        ({"currentPhase": "chain_capture"}, "which stack captures"),
        ({"currentPhase": "forced_elimination"}, "no legal move"),
        ({"currentPlayer": 3}, "must be a seat"),
        ({"board": {"stacks": {"0,0,0": {"rings": [1] * 18}}, "markers": {}, "collapsedSpaces": {}}}, "19 rings"),
        ({"board": {"stacks": {}, "markers": {}, "collapsedSpaces": {"9,9,-18": 1}}}, "not on hex8"),
    ],
)
def test_a_state_that_the_kernels_cannot_hold_is_refused(changes: dict, message: str):
    with pytest.raises(RulesError, match=message):
        build_position(parse_state(WebGame(Game.start("hex8_2p")), **changes))


@pytest.mark.parametrize(
    ("stacks", "hands", "first", "actions"),
    [({"0,0": "12", "7,7": "4"}, [0, 0, 9, 0], 1, [1, 2, 2, 0]), ({"7,7": "4"}, [0, 9, 9, 0], 2, [0, 2, 2, 0])],
)
def test_the_nets_see_which_seats_could_act_earlier_in_the_round(stacks, hands, first, actions):
    """1 is a seat with only a buried ring, 2 one that could act, and 0 one that is out or still to move."""
    web_game = WebGame(positions.position("square8_4p", stacks, hands=hands, player=3))
    state = build_position(parse_state(web_game)).state
    assert (state[at.LPS_FIRST], seat_values(state, at.LPS_ACTION)) == (first, actions)


def test_the_counters_of_a_scenario_are_kept_but_its_seats_must_be_numbered_from_one():
    web_game = WebGame(Game.start("hex8_2p"))
    players = [
        {"playerNumber": seat, "ringsInHand": 9, "eliminatedRings": seat, "territorySpaces": 5} for seat in (1, 2, 3)
    ]
    state = build_position(parse_state(web_game, players=players[:2])).state
    assert (seat_values(state, at.ELIMINATED), seat_values(state, at.TERRITORY)) == ([1, 2], [5, 5])
    with pytest.raises(RulesError, match="numbers 1 to 2"):
        build_position(parse_state(web_game, players=players[1:]))


@pytest.mark.parametrize(
    ("key", "enabled", "is_open"), [("hex8_2p", True, 1), ("hex8_2p", False, 0), ("hex8_3p", True, 0)]
)
def test_the_swap_needs_its_option_and_two_players(key, enabled, is_open):
    state = parse_state(WebGame(Game.start(key)), rulesOptions={"swapRuleEnabled": enabled})
    assert build_position(state).state[at.SWAP_OPEN] == is_open


@pytest.mark.parametrize(
    ("stacks", "plies"),
    [
        ({"2,-4": "122"}, ["SP", "RL1 1,1>1,0 @2,-4"]),
        ({"3,0": "2"}, ["P 2,2 1", "M 2,2>3,1"]),
        ({"1,0": "1", "4,-4": "2"}, ["SP", "M 1,0>1,-1", "L -2,0 -1,0 0,0 1,0"]),
    ],
    ids=["recovery", "capture after a placement", "line"],
)
def test_what_has_happened_in_the_turn_is_restored_from_its_moves(stacks, plies):
    markers = dict.fromkeys(["-2,0", "-1,0", "0,0", "1,1"], 1)
    web_game = WebGame(positions.position("hex8_2p", stacks, markers, hands=[9, 9]))
    fields = [at.ACTED, at.RECOVERY_TURN, at.MUST_MOVE, at.LINE_DUE]
    for ply in plies:
        web_game.play(ply)
        assert build_position(parse_state(web_game)).state[fields].tolist() == web_game.game.row[fields].tolist()


@pytest.mark.parametrize(("earlier_seat", "turn"), [(1, ["place_ring", "move_stack"]), (2, ["move_stack"])])
def test_a_turn_begins_at_its_placement_or_after_the_last_move_of_another_seat(earlier_seat, turn):
    history = [{"type": "move_stack", "player": earlier_seat}, *({"type": name, "player": 1} for name in turn)]
    state = parse_state(WebGame(Game.start("hex8_2p")), moveHistory=history, currentPhase="capture")
    assert [move.type for move in current_turn_moves(state)] == turn


WINDOW = "-2,0 -1,0 0,0 1,0"
ONE_CELL = [{"x": 0, "y": 0}]


@pytest.mark.parametrize(
    ("stacks", "plies", "changes"),
    [
        ({"2,-4": "122"}, ["RL1 1,1>1,0 @2,-4"], {"extractionStacks": ["0,0,0"]}),
        ({"2,-4": "122"}, [f"RL2 1,1>1,0 {WINDOW}"], {"collapsePositions": ONE_CELL, "option": None}),
        ({"2,-4": "122"}, [f"RL2 1,1>1,0 {WINDOW}"], {"collapsePositions": None, "recoveryOption": None}),
        ({"1,0": "1"}, ["M 1,0>1,-1", f"O2 {WINDOW}"], {"collapsedMarkers": ONE_CELL}),
    ],
)
def test_a_legal_move_with_a_wrong_detail_has_a_violation(stacks, plies, changes):
    markers = dict.fromkeys(["-2,0", "-1,0", "0,0", "1,1", "2,0"], 1)
    web_game = WebGame(positions.position("hex8_2p", stacks, markers, hands=[9, 9]))
    positions.play(web_game, "SP", *plies[:-1])
    move = web_game.encode(plies[-1])
    assert find_violation(parse_state(web_game), msgspec.convert(move, Move)) is None
    assert find_violation(parse_state(web_game), msgspec.convert(move | changes, Move))


def test_a_partial_line_names_the_whole_run_in_the_order_of_the_web_game():
    markers = dict.fromkeys(["0,0", "1,1", "3,3", "4,4"], 1)
    web_game = WebGame(positions.position("square8_2p", {"2,2": "1"}, markers, hands=[9, 9]))
    positions.play(web_game, "SP", "M 2,2>2,3")
    (line,) = web_game.encode("O2 1,1 2,2 3,3 4,4")["formedLines"]
    assert [(point["x"], point["y"]) for point in line["positions"]] == [(step, step) for step in range(5)]
