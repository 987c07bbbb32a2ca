"""The record of a game is checked before it is written."""

from dataclasses import replace

import numpy as np
import pytest

from ringrift_core.errors import InvariantError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay.played_game import FULL, OPENING, GameEnding, PlayedGame, check_record_consistency

KEY = ConfigKey.parse("hex8_2p")
ENDING = GameEnding(hash=0, winner=1, ranks=(1, 2), reason=END_REASONS[1], plies=9)
GAME = PlayedGame(
    choices=np.uint16([3, 4]),
    flags=np.uint8([OPENING, FULL]),
    targets=[np.float32([0, 1])],
    root_values=np.float32([[0, 1]]),
    surprise=np.float32([0]),
    players=(0, 1),
    seed=0,
    number=0,
    ending=ENDING,
)
NO_SAMPLES = {"targets": [], "root_values": np.zeros((0, 2)), "surprise": np.zeros(0)}
FAULTS = {
    "do not fit together": [
        {"choices": np.int64([3, 4])},
        {"choices": GAME.choices[None], "flags": GAME.flags[None]},
        {"choices": np.uint16([]), "flags": np.uint8([]), **NO_SAMPLES},
        {"flags": np.int64([OPENING, FULL])},
        {"flags": np.uint8([FULL])},
        {"targets": []},
        {"surprise": np.zeros(2)},
    ],
    "out of its range": [
        {"players": (0, 2)},
        {"seed": 1 << 64},
        {"number": 1 << 63},
        {"ending": replace(ENDING, reason="active")},
        {"ending": replace(ENDING, winner=3)},
        {"ending": replace(ENDING, ranks=(1, 3))},
        {"ending": replace(ENDING, plies=0)},
    ],
    "not a distribution": [
        {"targets": [np.float32(target)]} for target in ([[1], [1]], [1], [np.inf, 1], [-1, 2], [0, 0])
    ],
    "not a number": [{"root_values": np.float32([[np.nan, 1]])}, {"surprise": np.float32([np.nan])}],
    "not a probability": [{"root_values": np.float32([values])} for values in ([-0.1, 1], [0, 1.1])],
    "negative or too large": [{"surprise": np.float32([surprise])} for surprise in (-0.1, 1e5)],
}


@pytest.mark.parametrize("changes", [{}, {"flags": np.uint8([0, 0]), **NO_SAMPLES}])
def test_a_record_at_the_edges_of_its_ranges_is_accepted(changes):
    check_record_consistency(replace(GAME, **changes), KEY, table_size=2)


@pytest.mark.parametrize(
    ("message", "changes"), [(message, changes) for message in FAULTS for changes in FAULTS[message]]
)
def test_a_record_with_one_fault_is_refused(message, changes):
    with pytest.raises(InvariantError, match=message):
        check_record_consistency(replace(GAME, **changes), KEY, table_size=2)


def test_a_game_in_play_has_no_ending():
    with pytest.raises(InvariantError, match="not over"):
        GameEnding.of(GameBatch.start(KEY, 1), [0])
