"""A game server that gets its moves from `ringrift serve`."""

import shutil
from pathlib import Path

from tests.contract.scenario.history import write_net
from tests.contract.user import ADMIN_TOKEN

GAME = {"game": "hex8_2p"}


def run(user):
    write_net(user, 1)
    shutil.copy("node/models/net1.pth", "node/models/canonical_hex8_2p.pth")
    Path("tokens").touch(0o600)
    Path("tokens").write_text(f"game-server {ADMIN_TOKEN}\n")
    with user.server("ringrift serve --workers 1 --tokens tokens --follow node") as server:
        user.follow(moves, web_game, operation)
        user.observe("ringrift serve", None, {"exit": server.stop()}, note="SIGTERM")


def moves(user):
    """A node has these routes too."""
    user.post("/position", GAME | {"plies": ["P 0,0 2"]}, until=bool, values="to_move phase legal[].text")
    user.post("/move", GAME | {"plies": ["P 0,0 2"]}, values="seat sims player.sha256 player.version end")
    user.post("/move", GAME | {"player": "heuristic", "sims": 0}, values="ply.text sims", types=False)
    user.post("/analysis", GAME, values="sims")
    user.get("/players", token=ADMIN_TOKEN, values="rules")
    user.post("/move", GAME | {"plies": ["P 9,9 1"]})
    user.post("/move", GAME | {"level": "novice", "sims": 4})
    user.post("/move", GAME | {"rules": "0" * 64})
    user.post("/move", {"game": "square8_2p", "player": "champion"})


def web_game(user):
    counters = {"ringsInHand": 18, "eliminatedRings": 0, "territorySpaces": 0}
    state = {
        "boardType": "square8",
        "board": {"stacks": {}, "markers": {}, "collapsedSpaces": {}},
        "players": [{"playerNumber": seat, **counters} for seat in (1, 2)],
        "currentPlayer": 1,
        "currentPhase": "ring_placement",
    }
    body = {"game_state": state, "player_number": 1}
    user.post("/ai/move", body, values="move.type difficulty")
    user.post("/ai/move", body | {"difficulty": 7, "seed": 7}, values="move.type move.player difficulty")
    user.post("/ai/move", body | {"game_state": state | {"gameStatus": "completed"}}, values="move")
    user.post("/ai/move", {"player_number": 1})
    user.post("/ai/evaluate", body)
    user.post("/ai/evaluate_position", body, values="evaluation_scale")
    user.post("/rules/evaluate_move", body | {"move": {"type": "skip_capture", "player": 1}}, values="valid")
    placement = {"type": "place_ring", "player": 1, "to": {"x": 3, "y": 3}, "placementCount": 1}
    user.post("/rules/evaluate_move", body | {"move": placement}, values="valid")
    user.post("/ai/choice/region_order", {"options": [{"size": 1}, {"size": 3}]}, values="selectedOption.size")
    user.get("/internal/ladder/health", token=ADMIN_TOKEN, values="summary.tiers")
    user.get("/api/replay/stats")


def operation(user):
    user.post("/move", GAME, token=None, note="no token")
    user.post("/move", GAME, token="wrong-token-0123456789", note="wrong token")
    user.post("/move", GAME, headers={"Origin": "http://other.example"}, note="another website")
    user.get("/health", values="healthy workers")
    user.get("/livez", values="status")
    user.get("/readyz", values="status")
    user.get("/openapi.json", values="openapi", types=False)
    user.metrics(token=ADMIN_TOKEN, values="ringrift_serve_workers ringrift_serve_champion_version")
