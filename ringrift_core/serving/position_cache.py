"""PositionCache: finds the position of a request by playing its plies.

Each request of a game repeats the plies of the previous one. Recent positions are therefore cached under a digest of
their start and plies, so that only the new plies have to be played. The cache does not affect responses.
"""

import hashlib
import json
from collections import OrderedDict
from contextlib import suppress

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.game import Game
from ringrift_core.game.record_reader import GameRecord, extract_plies
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.game.state_vector import StateVector
from ringrift_core.serving.schemas import PLIES_MAX, PositionRequest, UnservableRequestError

POSITIONS_MAX = 4096  # size of the cache; on the largest board it takes 30 MB
NEW_PLIES_MAX = 32  # most plies after a cached position; with more, the game is replayed from its start


class PositionCache:
    """The positions of the latest requests."""

    def __init__(self) -> None:
        self._states: OrderedDict[bytes, StateVector] = OrderedDict()  # oldest first

    def replay_to_position(self, request: PositionRequest) -> Game:
        """Return a game at the position of a request, without its earlier plies.

        Raises a RulesError that names the wrong ply or field, or UnservableRequestError if the caller expects other
        rules.
        """
        if request.rules not in {None, RULES_DIGEST}:
            raise UnservableRequestError(
                "other_rules", f"this server uses the rules {RULES_DIGEST}, not {request.rules}; use the same version"
            )
        record = _to_game_record(request) if request.record is None else request.record
        start = Game.from_json(record, plies=0)
        plies = extract_plies(record)
        if len(plies) > PLIES_MAX:
            raise InvalidArgumentError(f"the record has {len(plies)} plies; the limit is {PLIES_MAX}")

        resumed_game = self._resume_from_cache(start, plies) if record.get("end") is None else None
        game = resumed_game or Game.from_json(record)
        self._states[_position_key(start, plies)] = game.row
        if len(self._states) > POSITIONS_MAX:
            self._states.popitem(last=False)
        return copy_without_history(game)

    def _resume_from_cache(self, start: Game, plies: list[str]) -> Game | None:
        """Play on from the longest cached prefix of `plies`. Return None if there is none, or if a ply is illegal."""
        for prefix_length in reversed(range(max(0, len(plies) - NEW_PLIES_MAX), len(plies) + 1)):
            state = self._states.get(_position_key(start, plies[:prefix_length]))
            if state is not None:
                game = Game(start.board, start.variant, state, None)
                with suppress(RulesError):  # the caller then replays from the start, which names the illegal ply
                    for text in plies[prefix_length:]:
                        game.play(text)
                    return game
                break
        return None


def copy_without_history(game: Game) -> Game:
    """Create a game that begins at the present position of another one."""
    return Game(game.board, game.variant, game.row, None)


def _to_game_record(request: PositionRequest) -> GameRecord:
    key = request.key
    swap = request.swap
    if swap is None:
        swap = key.players == 2 and request.position is None
    record = {"bd": key.board_type, "n": key.players, "sw": int(swap), "plies": request.plies}
    return record if request.position is None else record | {"init": request.position}


def _position_key(start: Game, plies: list[str]) -> bytes:
    return hashlib.sha256(json.dumps([start.board.board_type, plies]).encode() + start.row.tobytes()).digest()
