"""Options that mean the same for every command."""

import pytest

from p2p.cli.shared_options import resolve_game
from ringrift_core.errors import RulesError


def test_a_game_may_be_typed_in_other_ways():
    assert resolve_game("Hex8 2P", None, None) == "hex8_2p"
    assert resolve_game(None, "Square8", 3) == "square8_3p"
    assert resolve_game(None, None, None) == "hex8_2p"
    with pytest.raises(RulesError, match="unknown game 'hex8_7p'"):
        resolve_game(None, "hex8", 7)
