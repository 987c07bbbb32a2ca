"""Plays many games at once against `ringrift serve`, and compares its speed with that of `ringrift match`.

    python -m benchmarks.serve [--game hex8_2p] [--games 200] [--sims 64] [--ms 1000] [--workers 2]

First the same net plays in one match, in one match for each worker at once, and in the server; speeds are in searched
decisions per second. A match uses one core, so the matches at once are the bound for the server: two virtual cores are
often one physical core, and then each is slower while both are busy.

Then games are played with a time limit while the champion is replaced, a worker is killed, and the server is killed
and started again. Every answer is checked by a copy of its game. Prints JSON, and exits with 1 if an answer was wrong
or was lost without a reason.
"""

import argparse
import asyncio
import hashlib
import json
import shutil
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from itertools import count, cycle
from multiprocessing import get_context
from pathlib import Path
from time import monotonic, process_time
from typing import Any

import aiohttp
import numpy as np

from benchmarks.serve_process import ServeProcess
from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import RulesError
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import Opening, choose_openings
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import build_player
from ringrift_core.players.names import expert_net_path

RETRY_S = 0.2
STEADY_S = 20.0  # time of undisturbed play before and between the faults


@dataclass(slots=True)
class ServeStats:
    """What the players have seen."""

    seconds: list[float] = field(default_factory=list)  # of each answer
    sims: list[int] = field(default_factory=list)
    champions: list[tuple[float, str]] = field(default_factory=list)  # when a request was sent, and who answered
    failed: list[tuple[float, float]] = field(default_factory=list)  # when such a request was sent, and when it failed
    wrong: int = 0
    games: int = 0


def opened(key: ConfigKey, opening: Opening) -> Game:
    """A game after an opening."""
    game = Game.start(key)
    for choice in opening.choices:
        game.advance()
        game.decide(choice)
    game.advance()
    return game


async def play(session: aiohttp.ClientSession, url: str, game: Game, effort: dict[str, int], tally: ServeStats) -> None:
    """Let the server play all seats of a game; a request that fails is sent again."""
    while not game.over:
        sent = monotonic()
        try:
            async with session.post(url, json={"game": str(game.config_key), "plies": game.plies, **effort}) as answer:
                answer.raise_for_status()
                move = await answer.json()
        except aiohttp.ClientError:
            tally.failed.append((sent, monotonic()))
            await asyncio.sleep(RETRY_S)
            continue
        tally.seconds.append(monotonic() - sent)
        tally.sims.append(move["sims"])
        tally.champions.append((sent, move["player"]["sha256"]))
        if not is_right(game, move):
            tally.wrong += 1
            return
    tally.games += 1


def is_right(game: Game, move: dict[str, Any]) -> bool:
    """Play an answer, and check that it describes this game."""
    seat = game.player
    before = len(game.plies)
    try:
        game.play(move["ply"]["text"])
    except RulesError:
        return False
    game.advance()
    expected = seat, list(game.record[before][1]), game.plies[before + 1 :], None if game.over else game.player
    return expected == (move["seat"], move["ply"]["ids"], move["forced"], move["to_move"])


def match_speed(key: ConfigKey, net: Path, sims: int, openings: list[Opening]) -> dict[str, float]:
    """What `ringrift match NET,NET` does, without its start. Like `/move`, it does not stop searches early."""
    players = [
        build_player(f"{net}:{sims}:early_stop=0", key, np.random.default_rng(seat)) for seat in range(key.players)
    ]
    begun = monotonic()
    begun_cpu = process_time()
    result = play_match(key, players, openings)
    cpu_s = process_time() - begun_cpu
    wall_s = monotonic() - begun
    moves = -key.players * sum(len(opening.choices) for opening in openings)
    for played in result.games:
        game = Game.start(key)
        for decision in played.decisions:
            moves += len(game.legal_decisions()) > 1
            game.decide_legal(decision)
    return {"moves": moves, "per_cpu_s": round(moves / cpu_s, 1), "per_s": round(moves / wall_s, 1)}


def matches_speed(key: ConfigKey, net: Path, sims: int, openings: list[Opening], matches: int) -> dict[str, float]:
    """Divide the openings among matches that run at once, and add up their speeds."""
    with ProcessPoolExecutor(matches, get_context("spawn")) as pool:
        speeds = list(pool.map(partial(match_speed, key, net, sims), (openings[i::matches] for i in range(matches))))
    total = {name: round(sum(speed[name] for speed in speeds), 1) for name in ("moves", "per_s")}
    return total | {"per_cpu_s": round(sum(speed["per_cpu_s"] for speed in speeds) / matches, 1)}


async def serve_speed(server: ServeProcess, games: list[Game], sims: int) -> dict[str, float]:
    """Play all games at once."""
    tally = ServeStats()
    begun = monotonic()
    begun_cpu = server.cpu_s()
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        await asyncio.gather(*(play(session, f"{server.url}/move", game, {"sims": sims}, tally) for game in games))
    moves = len(tally.seconds)
    cpu_s = server.cpu_s() - begun_cpu
    wall_s = monotonic() - begun
    speed = {"moves": moves, "per_cpu_s": round(moves / cpu_s, 1), "per_s": round(moves / wall_s, 1)}
    return speed | times_of(tally.seconds) | {"wrong": tally.wrong, "failed": len(tally.failed)}


async def with_faults(
    server: ServeProcess, new_game: Callable[[], Game], games: int, effort: dict[str, int], net: Path
) -> dict[str, float]:
    """Keep `games` games going while the champion's file `net` is replaced and processes are killed."""
    tally = ServeStats()
    faults = []

    async def player(session: aiohttp.ClientSession) -> None:
        for _ in count():
            await play(session, f"{server.url}/move", new_game(), effort, tally)

    newer = net.with_name("newer.pth")
    await asyncio.to_thread(create_net_file, newer, str(new_game().config_key), None, 0, net)
    digests = [hashlib.sha256(path.read_bytes()).hexdigest() for path in (net, newer)]
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        players = [asyncio.create_task(player(session)) for _ in range(games)]
        await asyncio.sleep(STEADY_S)
        replaced = monotonic()
        newer.replace(net)
        await asyncio.sleep(STEADY_S)
        steady = list(tally.seconds)
        sims = float(np.mean(tally.sims))
        for fault in (server.kill_worker, server.kill_and_restart):
            begun = monotonic()
            await asyncio.to_thread(fault)
            faults.append((begun, monotonic()))
            await asyncio.sleep(STEADY_S / 2)
        for task in players:
            task.cancel()
        await asyncio.gather(*players, return_exceptions=True)
    changed = max(sent for sent, sha256 in tally.champions if sha256 != digests[1])
    return times_of(steady) | {
        "answers": len(tally.seconds),
        "games": tally.games,
        "mean_sims": round(sims, 1),
        "champion_changed_after_s": round(changed - replaced, 2),
        "wrong": tally.wrong + sum(sha256 not in digests for _, sha256 in tally.champions),
        "in_flight_at_worker_kill": sum(sent <= faults[0][1] and faults[0][0] <= at for sent, at in tally.failed),
        "in_flight_at_server_kill": sum(sent <= faults[1][0] <= at for sent, at in tally.failed),
        "restart_s": round(faults[1][1] - faults[1][0], 1),
        "failed": sum(not any(sent <= end and begin <= at for begin, end in faults) for sent, at in tally.failed),
    }


def times_of(seconds: list[float]) -> dict[str, float]:
    """Percentiles of the time to an answer."""
    return {f"p{percent}_ms": round(1000 * float(np.percentile(seconds, percent))) for percent in (50, 99)}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--game", type=ConfigKey.parse, default="hex8_2p")
    for name, usual in (("games", 200), ("sims", 64), ("ms", 1000), ("workers", 2)):
        parser.add_argument(f"--{name}", type=int, default=usual)
    options = parser.parse_args()
    key = options.game
    openings = list(choose_openings(key, options.games * key.players, 1)[0])  # one for each game of the server
    with tempfile.TemporaryDirectory() as folder:
        net = Path(shutil.copy(expert_net_path(key), Path(folder) / f"canonical_{key}.pth"))
        blocks = openings[: -(-options.games // key.players)]  # a match plays each opening once for each seat
        peers = {
            "match": matches_speed(key, net, options.sims, blocks, 1),
            "matches": matches_speed(key, net, options.sims, blocks, options.workers),
        }
        with ServeProcess("--follow", folder, "--workers", str(options.workers)) as server:
            speed = asyncio.run(serve_speed(server, [opened(key, opening) for opening in openings], options.sims))
            ratios = {name: round(speed["per_s"] / peer["per_s"], 2) for name, peer in peers.items()}
            print(json.dumps({"game": str(key), **peers, "serve": speed, "ratios": ratios}), flush=True)
            others = cycle(choose_openings(key, 20 * options.games, 2)[0])
            effort = {"sims": options.sims, "ms": options.ms}
            faults = asyncio.run(with_faults(server, lambda: opened(key, next(others)), options.games, effort, net))
    print(json.dumps({"promised_ms": options.ms, **faults}))
    sys.exit(1 if any(result[name] for result in (speed, faults) for name in ("wrong", "failed")) else 0)


if __name__ == "__main__":
    main()
