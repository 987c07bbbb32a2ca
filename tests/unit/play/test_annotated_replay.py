"""Plies of several decisions, taking back, and what a search of such a ply is shown as."""

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.play.annotated_replay import (
    GameReplay,
    build_board_shape,
    describe_planned_turn,
    most_visited_plies,
    score_gains,
)
from ringrift_core.records.recorded_game import SearchSummary
from tests.support.builders.positions import play, position
from tests.unit.play.scripted_engine import TWO_TURNS, game_after


def slide(seed: int) -> tuple[GameReplay, list[int]]:
    """A random game up to a recovery slide, and the decisions of one."""
    rng = np.random.default_rng(seed)
    while True:
        tape = GameReplay("hex8_2p")
        while not tape.game.over:
            legal = tape.game.legal()
            slides = [ids for text, ids in legal.items() if text.startswith("R") and len(ids) > 1]
            if slides:
                return tape, list(slides[0])
            tape.play_ply(list(legal)[rng.integers(len(legal))])


def test_an_unfinished_ply_is_taken_back_with_those_before_it():
    tape, ids = slide(1)
    plies, state, made = list(tape.plies), tape.game.state(), list(tape.choices)
    tape.apply_decision(ids[0])
    assert tape.plies == plies
    tape.rewind_to_ply(len(plies))
    assert (tape.plies, tape.game.state(), tape.choices) == (plies, state, made)
    tape.apply_decision(ids[0])
    tape.rewind_to_ply(3)
    assert tape.game.plies == [ply.text for ply in plies[:3]]
    assert all(it.ply < 3 for it in tape.choices)
    tape.play_ply(plies[3].text)
    assert tape.plies == plies[:4]


def test_a_slide_is_one_ply_with_the_findings_of_its_first_decision():
    tape, ids = slide(2)
    position = Position(tape.board, tape.game.row)
    findings = SearchSummary(values=(0.25, 0.75), top=((ids[0], 0.5, 3),))
    (shown,) = most_visited_plies(position, findings)
    number = len(tape.plies)
    for id_ in ids:
        tape.apply_decision(id_, findings if id_ == ids[0] else None)
    ply = tape.plies[number]
    assert ply.searched == (shown,)
    assert shown.text.split(" @")[0] == ply.text.split(" @")[0]
    assert ply.says.startswith(("slides a marker from", "strikes the stack on"))
    again = Game.start("hex8_2p")
    for text in tape.game.plies:
        again.play(text)
    assert again.hash() == tape.game.hash()


def test_gains_are_what_a_ply_adds_to_the_score_of_its_seat():
    game = position("hex8_2p", {"0,0": "222", "3,1": "111"}, {"1,0": 2, "2,0": 2, "3,0": 1}, {"-4,0": 2}, player=2)
    before = game.row
    play(game, "NP", "M 0,0>3,0")
    assert score_gains(2, before, game.row) == (2, 1)
    assert score_gains(1, before, game.row) == (0, 0)


def test_recorded_findings_belong_only_to_the_choice_with_their_number():
    replay = GameReplay("hex8_2p")
    replay.replay_decisions(game_after(TWO_TURNS).decisions, {2: SearchSummary(values=(0.25, 0.75))}, complete=True)
    assert tuple(ply.text for ply in replay.plies) == TWO_TURNS
    assert {number: ply.values for number, ply in enumerate(replay.plies) if ply.values} == {4: (0.25, 0.75)}
    assert replay.plies[4].searched is None


def test_an_illegal_recorded_decision_is_refused_with_its_ply():
    placement = game_after(TWO_TURNS[:1]).decisions
    with pytest.raises(StorageError, match="illegal decision after ply 1"):
        GameReplay("hex8_2p").replay_decisions(placement * 2, {}, complete=True)


def test_a_planned_turn_ends_before_the_next_player_moves():
    line = [ids[0] for text, ids in game_after(TWO_TURNS).record if " " in text]
    assert tuple(ply.text for ply in describe_planned_turn(game_after([]), line)) == TWO_TURNS[:2]


def test_boards_tell_the_dashboard_their_shape():
    build_board_shape.cache_clear()
    shapes = [build_board_shape(Game.start(key).board).shape for key in ("hex8_2p", "square8_2p")]
    assert shapes == ["hexagonal", "square"]
