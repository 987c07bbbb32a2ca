"""Plies of several decisions, taking back, and what a search of such a ply is shown as."""

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.play.annotated_replay import GameReplay, most_visited_plies
from ringrift_core.play.recorded_game import SearchSummary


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
