"""Whole games on the dashboard of a real node, against champions: by mouse, and by keyboard alone.

    python -m tests.soak.dashboard_games FOLDER [--games 2]

The champions are nets with random weights, made champions by hand; they search with 16 simulations. One line of JSON
per game; exit code 1 if one does not end.
"""

import argparse
import asyncio
import json
import shutil
import sys
from pathlib import Path
from time import monotonic

from managers.machine.node_folder import NodeFolder
from ringrift_core.game.config_key import ConfigKey
from tests.browser.chromium import Page, chromium
from tests.browser.game_input import PLY, play_by_keys, play_by_mouse
from tests.support.nodes.process_cluster import SETTINGS, JsonResponse, ProcessCluster
from tests.unit.registry.nets import saved_net

GAMES = (("hex8_2p", "mouse"), ("square8_2p", "mouse"), ("hex8_2p", "keys"), ("hexagonal_3p", "mouse"))
NODE = "a"
SIMS = 16


def crown(cluster: ProcessCluster, game: str) -> None:
    """Make a net champion by hand, and wait until the node has installed it."""
    key = ConfigKey.parse(game)
    net, models = saved_net(cluster.folder, 1, key=key), NodeFolder(cluster.folder / NODE).models
    models.mkdir(exist_ok=True)
    shutil.copy(net.path, models / net.path.name)
    board = game.partition("_")[0]
    wish = {"model_path": net.path.name, "board_type": board, "num_players": key.players, "force": True}
    answer = cluster.request(NODE, "POST", "/admin/promote", {**wish, "reason": "by hand"})
    assert "number" in answer, answer
    cluster.until(lambda found: net.sha256 in str(found[0]["champions"]))


async def play(page: Page, url: str, game: str, by: str) -> JsonResponse:
    """One game from its form to its end."""
    for name, value in (("game", game), ("who", "champion"), ("strength", SIMS)):
        await page.js(f"localStorage['ringrift.play.{name}'] = '\"{value}\"'")
    await page.open(f"{url}#games/new")
    began = monotonic()
    button = "document.querySelector('.newgame .b.p:not(:disabled)')"
    against = await page.until("document.querySelectorAll('.newgame select')[1]?.selectedOptions[0].innerText")
    if by == "mouse":
        await page.click(button)
        done = await play_by_mouse(page)
    else:
        await page.until(button)
        await page.js(f"{button}.focus()")
        await page.press("Enter")
        done = await play_by_keys(page)
    ending = await page.js("document.querySelector('.say').innerText")
    return {
        "game": game, "by": by, "against": against, "plies": await page.js(PLY), "clicks_or_keys": done,
        "seconds": round(monotonic() - began, 1), "ending": ending, "errors": page.errors,
    }  # fmt: skip


async def run(folder: Path, wanted: int) -> bool:
    """Play the games; whether there was no error."""
    games = sorted({game for game, _ in GAMES[:wanted]})
    cluster = ProcessCluster(folder, NODE, (*SETTINGS, f"games={json.dumps(games)}"))
    is_fine = True
    try:
        cluster.start(NODE)
        await asyncio.to_thread(cluster.until, lambda found: found[0]["role"] == "leader")
        for game in games:
            await asyncio.to_thread(crown, cluster, game)
        async with chromium(folder / "profile") as page:
            await page.look(1280)
            url = f"http://127.0.0.1:{cluster.ports[NODE]}/dashboard"
            await page.open(url)
            for game, by in GAMES[:wanted]:
                page.errors = []
                found = await play(page, url, game, by)
                is_fine = is_fine and not found["errors"]
                print(json.dumps(found), flush=True)
    finally:
        cluster.end()
    return is_fine


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="Plays whole games against champions on the dashboard.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--games", type=int, default=len(GAMES), help="only so many")
    wish = parser.parse_args()
    wish.folder.mkdir(parents=True)
    return 0 if asyncio.run(run(wish.folder, wish.games)) else 1


if __name__ == "__main__":
    sys.exit(main())
