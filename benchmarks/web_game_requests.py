"""WebGame: a game on our engine that writes its requests as the web game does, for benchmarks and tests."""

from collections.abc import Sequence
from functools import cache
from typing import Any

import msgspec

from ringrift_core.game import Board, Game
from ringrift_core.game.notation import Position
from ringrift_core.serving.web_game.move_encoding import encode_cell_key, encode_move
from ringrift_core.serving.web_game.request_schemas import WebCallerKind


class WebGame:
    """Keeps the histories beside `game`."""

    def __init__(self, game: Game, *, with_snapshots: bool = False) -> None:
        """`with_snapshots`: include `history`, whose four boards for each move make requests as large as real ones."""
        self.game = game
        self._with_snapshots = with_snapshots
        self._keys = _map_cell_keys(game.board)
        self._moves: list[dict[str, Any]] = []
        self._snapshots: list[dict[str, Any]] = []

    def encode(self, ply: str) -> dict[str, Any]:
        """A legal ply as a move of the web game."""
        move = encode_move(Position(self.game.board, self.game.row), self.game.ids_of(ply))
        metadata = {
            "id": "",
            "timestamp": "2026-01-01T00:00:00.000Z",
            "thinkTime": 0,
            "moveNumber": len(self._moves) + 1,
        }
        return {**msgspec.to_builtins(move), **metadata}

    def play(self, ply: str) -> None:
        """Play a ply in our notation."""
        self._moves.append(self.encode(ply))
        self.game.play(ply)
        if self._with_snapshots:
            state = self.game.state()
            summary = {kind: [f"{self._keys[cell]}:{value}" for cell, value in state[kind].items()] for kind in "smc"}
            text = "#".join("|".join(cells) for cells in summary.values())
            boards = {"boardBeforeSummary": summary, "boardAfterSummary": summary}
            self._snapshots.append(
                {"action": self._moves[-1], "stateHashBefore": text, "stateHashAfter": text, **boards}
            )

    def build_request(self, difficulty: int = 5, caller: WebCallerKind = WebCallerKind.SERVER) -> dict[str, Any]:
        """The body of `/ai/move` for the current position."""
        request = build_move_request(self.game, self._moves, difficulty, caller)
        request["game_state"]["history"] = list(self._snapshots)
        return request


def build_move_request(game: Game, moves: Sequence[object], difficulty: int, caller: WebCallerKind) -> dict[str, Any]:
    """Build the body of `/ai/move` for a position. `moves` led to it, and are in the web game's encoding."""
    state = game.state()
    keys = _map_cell_keys(game.board)
    game_state = {
        "id": "generated",
        "boardType": game.board.board_type,
        "board": {
            "stacks": {keys[cell]: {"rings": list(map(int, rings[::-1]))} for cell, rings in state["s"].items()},
            "markers": {keys[cell]: {"player": seat} for cell, seat in state["m"].items()},
            "collapsedSpaces": {keys[cell]: seat for cell, seat in state["c"].items()},
        },
        "players": [
            {"playerNumber": seat, "ringsInHand": hand, "eliminatedRings": rings, "territorySpaces": cells}
            for seat, (hand, rings, cells) in enumerate(zip(state["h"], state["e"], state["t"], strict=True), 1)
        ],
        "currentPlayer": game.player,
        "currentPhase": game.phase,
        "gameStatus": "active",
        "moveHistory": list(moves),
        "rulesOptions": {"swapRuleEnabled": game.variant.swap},
    }
    request = {"game_state": game_state, "player_number": game.player, "difficulty": difficulty}
    return request | ({"ai_type": "heuristic", "seed": 1} if caller is WebCallerKind.SERVER else {})


@cache
def _map_cell_keys(board: Board) -> dict[str, str]:
    return {text: encode_cell_key(board, cell) for cell, text in enumerate(board.cell_text)}
