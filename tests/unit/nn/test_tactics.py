"""The compiled tactical inputs agree with their definition, and with the rules."""

import numpy as np
import pytest

from benchmarks.onnx_export import played_positions
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.observation import CELL_FIELDS
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.nn.tactics.kernels.cell_flags import TACTICAL_FIELDS
from tests.unit.nn.plain_tactics import PlainTactics
from tests.unit.nn.positions import random_positions


def compare(positions, stride=1):
    """Returns the planes that were set somewhere."""
    arrays, seen = PositionEncoder(positions.board).encode(positions), set()
    for cells, values in zip(arrays["cells"][::stride], arrays["globals"][::stride], strict=True):
        flags = {
            (f"{field}.{name}", positions.board.cells[cell])
            for (field, names), row in zip(TACTICAL_FIELDS.items(), cells[len(CELL_FIELDS) :], strict=True)
            for bit, name in enumerate(names)
            for cell in np.flatnonzero(row >> bit & 1)
        }
        assert flags == PlainTactics(positions.board, cells, values).flags()
        seen |= {plane for plane, _ in flags}
    return seen


@pytest.mark.parametrize("game", ["hex8_2p", "square8_2p", "square8_3p", "hex8_4p"])
def test_every_flag_follows_its_definition_throughout_games(game):
    seen = compare(played_positions(ConfigKey.parse(game), 1500), stride=23)
    assert len(seen) == sum(map(len, TACTICAL_FIELDS.values()))


@pytest.mark.parametrize("game", ["hexagonal_4p", "square19_2p"])
def test_large_boards_follow_it_too(game):
    assert compare(random_positions(game, 2, 400))


@pytest.mark.parametrize("game", ["hex8_2p", "square8_4p"])
def test_the_landings_of_the_mover_are_those_of_its_legal_moves(game):
    positions = played_positions(ConfigKey.parse(game), 500)
    board, arrays = positions.board, PositionEncoder(positions.board).encode(positions)
    moving = np.flatnonzero((arrays["globals"][:, 0] == at.MOVEMENT) & (arrays["cells"][:, 0] == 1).any(1))
    assert len(moving) > 100
    for row in moving:
        landings = board.ray_to[positions.legal[row] - board.actions.first[ActionKind.RAY]]
        assert set(landings) == set(np.flatnonzero(arrays["cells"][row, len(CELL_FIELDS)]))
