"""Measures the player that visitors meet: what its variety costs, and whether a won game can be repeated.

    python -m benchmarks.served_player strength [--games 1008] [--baseline tested] [--results FILE] [GAME ...]
    python -m benchmarks.served_player replays [--games 50] [--difficulty 10] [--results FILE] [GAME ...]

Games start on the empty board. Each move is a request body of `/ai/move`, which goes to the handler that a worker of
`ringrift serve` runs, without HTTP and without a deadline.

`strength` seats one baseline player, in each seat in turn, among copies of a difficulty with the same net and
simulations. One more copy in its place would win exactly 1/N of the games, so any further wins are the cost of variety.
The many vary and the one does not, because opponents without variety would lead all games through a few positions.
`unvaried` is the difficulty without variety. `tested` is the player of gauntlets and ratings, which is also free of the
restrictions of online games. It exits with 1 if the served player loses over 15 Elo on average, or over 35 in one game.
With `--control`, the copies play any decision that their search has visited.

`replays` lets `tested` play one seat against the difficulty until it has won `--games` games, and plays its moves of
each win again. It exits with 1 if more than 2 % of those games repeat. With `--control`, nothing varies.

Both controls must fail. Prints JSON, with 95 % intervals. Uses all cores.
"""

import argparse
import json
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import dataclass, replace
from functools import cache
from math import hypot, sqrt
from multiprocessing import get_context
from pathlib import Path
from statistics import fmean
from time import process_time
from typing import Any, Literal
from zlib import crc32

import msgspec

from benchmarks.web_game_matches import Contestant, Outcome, Pairing, RunningGame, Steps, play_game, run_concurrently
from benchmarks.web_game_requests import build_move_request
from benchmarks.web_game_tricks import LinePlayer, transform_moves
from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.elo_conversion import win_rate_to_elo
from ringrift_core.game import Board, Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.names import EXPERT
from ringrift_core.search.settings import NEWEST_SEARCH, default_settings
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from ringrift_core.serving.web_game.move_encoding import encode_move
from ringrift_core.serving.web_game.position_decoding import build_game, build_position
from ringrift_core.serving.web_game.request_schemas import WebCallerKind, WebMoveRequest
from ringrift_core.serving.web_game.safe_moves import list_accepted_moves
from ringrift_core.serving.web_game.worker_protocol import ChooseMove, WebTaskResult
from ringrift_core.serving.web_game.worker_tasks import run_web_task
from ringrift_core.system.resources import usable_cores

SMALL_GAMES = [ConfigKey(board, players) for board in ("square8", "hex8") for players in (2, 3, 4)]
CHUNK_GAMES = 48  # games that one process plays at once; a multiple of every number of seats
MEAN_LOSS_MAX_ELO = 15
LOSS_MAX_ELO = 35
REPEATED_SHARE_MAX = 0.02
GAMES_PER_WIN_MAX = 20  # `replays` gives up after this many games for each win that it needs
REPLAY_SEED = 1 << 30  # added to the seed of a game for its replay
NO_DEADLINE = 1e18  # JSON has no infinity
SHARE_MIN = 0.001  # keeps the Elo of a one-sided match finite

type PlayerKind = Literal["served", "unvaried", "erratic", "tested"]


@cache
def get_evaluators() -> EvaluatorCache:
    """Return the nets of this process."""
    return EvaluatorCache("cpu")


@dataclass(frozen=True, slots=True)
class RequestedPlayer:
    """A difficulty as an online game meets it. That game takes the first line, region and payment for it."""

    difficulty: int
    kind: PlayerKind
    identity: str = "/ai/move"

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Request a move, and find the decision that it stands for."""
        position = game.position
        legal = position.legal_decisions()
        if position.fields[at.PHASE] >= at.LINES or position.fields[at.PENDING]:
            return legal[0]
        if not list_accepted_moves(position, WebCallerKind.SERVER):
            return legal[-1]  # skips a recovery that the game cannot play

        request = _build_request(build_game(position), game.history, self.difficulty, int(game.rng.integers(1 << 31)))
        task = ChooseMove(LADDER[self.difficulty].choose_net(champion=None), NO_DEADLINE, request)
        response = yield from _adapt_searches(run_web_task(msgspec.json.encode(task), get_evaluators()), self.kind)
        move = msgspec.json.decode(response, type=WebTaskResult).move
        return next(decision for decision in legal if encode_move(position, (decision,)) == move)


@dataclass(frozen=True, slots=True)
class BestMovePlayer:
    """The player of gauntlets and ratings: the best decision of a search, by our rules."""

    sims: int
    identity: str = "tested"

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Search the position."""
        position = build_game(game.position)
        net = get_evaluators().get(position.config_key, EXPERT)
        result = yield SearchQuery(position, net, self.sims, NO_DEADLINE, settings=default_settings(NEWEST_SEARCH))
        assert result is not None, "a search without a deadline waits for its slot"
        return result.best


@dataclass(frozen=True, slots=True)
class Chunk:
    """Games that are played and saved together."""

    game: str
    difficulty: int
    player: PlayerKind  # takes each seat in turn
    opponent: PlayerKind  # takes all other seats
    replays_wins: bool
    first_seed: int
    games: int


@dataclass(frozen=True, slots=True)
class GameResult:
    """How a game went for the chunk's player."""

    seat: int
    has_won: bool
    checksum: int  # of its moves
    is_repeated: bool = False  # in the replay, the opponents made the same moves, up to a symmetry of the board
    has_won_again: bool = False


def play_chunk(chunk: Chunk) -> tuple[list[GameResult], float]:
    """Return the results of a chunk's games, and the CPU seconds that they took."""
    key = ConfigKey.parse(chunk.game)
    started_s = process_time()
    player, opponent = (_build_player(kind, chunk.difficulty) for kind in (chunk.player, chunk.opponent))
    seeds = range(chunk.first_seed, chunk.first_seed + chunk.games)
    pairings = [Pairing(key, player, 1 + seed % key.players, opponent, seed) for seed in seeds]
    results = run_concurrently([_play_and_replay(pairing, replays_win=chunk.replays_wins) for pairing in pairings])
    return results, process_time() - started_s


class ChunkRunner:
    """Plays chunks in worker processes. With a results file, it appends each chunk, and never plays one twice."""

    def __init__(self, pool: ProcessPoolExecutor, path: Path | None) -> None:
        self._pool = pool
        self._path = path
        self._finished: dict[Chunk, tuple[list[GameResult], float]] = {}
        for line in path.read_text("utf-8").splitlines() if path is not None and path.exists() else ():
            chunk, results, cpu_s = msgspec.json.decode(line, type=tuple[Chunk, list[GameResult], float])
            self._finished[chunk] = results, cpu_s

    def play(self, chunks: Sequence[Chunk]) -> None:
        """Play those of the chunks that are not finished."""
        futures = {self._pool.submit(play_chunk, chunk): chunk for chunk in chunks if chunk not in self._finished}
        for future in as_completed(futures):
            chunk = futures[future]
            self._finished[chunk] = future.result()
            if self._path is not None:
                with self._path.open("ab") as file:
                    file.write(msgspec.json.encode((chunk, *self._finished[chunk])) + b"\n")

    def collect(self, chunks: Sequence[Chunk], game: str) -> tuple[list[GameResult], float]:
        """Return the results and the CPU seconds of one game's finished chunks."""
        finished = [self._finished[chunk] for chunk in chunks if chunk.game == game and chunk in self._finished]
        return [result for results, _ in finished for result in results], sum(cpu_s for _, cpu_s in finished)


def measure_strength(runner: ChunkRunner, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield the served player's Elo against the baseline in each game, and then its mean."""
    games = options.games or 21 * CHUNK_GAMES
    size = options.chunk_games
    computer: PlayerKind = "erratic" if options.control else "served"
    chunks = [
        Chunk(str(key), options.difficulty, options.baseline, computer, replays_wins=False, first_seed=seed, games=size)
        for seed in range(0, games, size)
        for key in options.keys
    ]
    if not options.report:
        runner.play(chunks)

    elos = []
    margins = []
    for key in options.keys:
        results, cpu_s = runner.collect(chunks, str(key))
        if not results:
            sys.exit(f"the results file has no finished chunk of {key} with these options")
        wins = [sum(result.has_won for result in results if result.seat == seat) for seat in range(1, key.players + 1)]
        elo, low, high = estimate_opponent_elo(wins, len(results) // key.players)
        elos.append(elo)
        margins.append((high - low) / 2)
        yield {
            "game": str(key),
            "games": len(results),
            "distinct_games": len({result.checksum for result in results}),
            "baseline_wins_by_seat": wins,
            "elo": round(elo),
            "interval": [round(low), round(high)],
            "cpu_s": round(cpu_s),
            "passed": elo >= -LOSS_MAX_ELO,
        }
    mean = fmean(elos)
    margin = hypot(*margins) / len(margins)
    interval = [round(mean - margin), round(mean + margin)]
    yield {"game": "mean", "elo": round(mean), "interval": interval, "passed": mean >= -MEAN_LOSS_MAX_ELO}


def estimate_opponent_elo(wins_by_seat: Sequence[int], games_per_seat: int) -> tuple[float, float, float]:
    """Return the Elo of a player's opponents against it, and the two ends of the interval.

    Each seat has the same number of games, so the differences between seats add no variance (stratified sampling).
    """
    seats = len(wins_by_seat)
    share = fmean(wins_by_seat) / games_per_seat
    # A further win and loss keep a seat that always wins or loses from counting as certain (Agresti and Caffo).
    rates = [(wins + 1) / (games_per_seat + 2) for wins in wins_by_seat]
    margin = Z * sqrt(sum(rate * (1 - rate) for rate in rates) / games_per_seat) / seats
    shares = (share, share + margin, share - margin)
    elo, low, high = (-win_rate_to_elo(min(max(share, SHARE_MIN), 1 - SHARE_MIN), seats) for share in shares)
    return elo, low, high


def measure_replays(runner: ChunkRunner, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield for each game how many of the person's first wins could be repeated."""
    wanted = options.games or 50
    size = options.chunk_games
    computer: PlayerKind = "unvaried" if options.control else "served"
    chunks: list[Chunk] = []
    unfinished = [str(key) for key in options.keys]
    for seed in range(0, GAMES_PER_WIN_MAX * wanted, size):
        chunks += [
            Chunk(game, options.difficulty, "tested", computer, replays_wins=True, first_seed=seed, games=size)
            for game in unfinished
        ]
        runner.play(chunks)
        wins = {game: sum(result.has_won for result in runner.collect(chunks, game)[0]) for game in unfinished}
        unfinished = [game for game in unfinished if wins[game] < wanted]

    for key in options.keys:
        results, cpu_s = runner.collect(chunks, str(key))
        won_games = [result for result in results if result.has_won][:wanted]
        repeated = sum(result.is_repeated for result in won_games)
        yield {
            "game": str(key),
            "games": len(results),
            "replayed_wins": len(won_games),
            "repeated": repeated,
            "won_again": sum(result.has_won_again for result in won_games),
            "cpu_s": round(cpu_s),
            "passed": len(won_games) == wanted and repeated <= REPEATED_SHARE_MAX * wanted,
        }


def _build_player(kind: PlayerKind, difficulty: int) -> Contestant:
    if kind == "tested":
        return BestMovePlayer(LADDER[difficulty].sims)
    return RequestedPlayer(difficulty, kind)


def _build_request(game: Game, history: Sequence[object], difficulty: int, seed: int) -> WebMoveRequest:
    body = build_move_request(game, history, difficulty, WebCallerKind.SERVER) | {"seed": seed}
    return msgspec.json.decode(msgspec.json.encode(body), type=WebMoveRequest)


def _adapt_searches[Result](steps: Steps[Result], kind: PlayerKind) -> Steps[Result]:
    """Pass on the searches of a request, with the variety of a kind of player."""
    result: SearchResult | None = None
    while True:
        try:
            query = steps.send(result)
        except StopIteration as stop:
            response: Result = stop.value
            return response
        result = yield query if kind == "served" else replace(query, variety_rng=None)
        if kind == "erratic" and query.variety_rng is not None and result is not None and result.branches:
            result = replace(result, best=int(query.variety_rng.choice(list(result.branches))))


def _play_and_replay(pairing: Pairing, *, replays_win: bool) -> Steps[GameResult]:
    # The server's view of the empty board has the web game's line length.
    request = _build_request(Game.start(pairing.key, swap=False), (), difficulty=1, seed=0)
    start = build_game(build_position(request.game_state))
    outcome = yield from play_game(pairing, start)
    result = GameResult(pairing.seat, outcome.has_won, crc32(str(outcome.moves).encode()))
    if not (replays_win and outcome.has_won):
        return result

    person = LinePlayer(get_evaluators().get(pairing.key, EXPERT), outcome.moves)
    replay = yield from play_game(pairing._replace(contestant=person, seed=REPLAY_SEED + pairing.seed), start)
    is_repeated = _has_same_replies(start.board, pairing.seat, outcome, replay)
    return replace(result, is_repeated=is_repeated, has_won_again=replay.has_won)


def _has_same_replies(board: Board, seat: int, first: Outcome, replay: Outcome) -> bool:
    """Whether the seats other than `seat` made the same moves in two games, up to a symmetry."""
    first_replies, replies = ([move for move in game.moves if move.seat != seat] for game in (first, replay))
    return any(transform_moves(board, first_replies, symmetry) == replies for symmetry in range(len(board.symmetries)))


def main() -> int:
    """Run one of the two measurements."""
    measures = {"strength": measure_strength, "replays": measure_replays}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measure", choices=measures)
    parser.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=SMALL_GAMES)
    parser.add_argument("--games", type=int, help="for each game: games to play, or wins to replay")
    parser.add_argument("--difficulty", type=int, choices=(9, 10), default=9)
    parser.add_argument("--baseline", choices=("unvaried", "tested"), default="unvaried", help="for strength")
    parser.add_argument("--control", action="store_true", help="measure a player that must fail")
    parser.add_argument("--report", action="store_true", help="for strength: play nothing, and print what is finished")
    parser.add_argument("--chunk-games", type=int, default=CHUNK_GAMES, help="games that a process plays at once")
    parser.add_argument("--processes", type=int, default=usable_cores())
    parser.add_argument("--results", type=Path, help="file from which a run resumes; delete it when the code changes")
    options = parser.parse_intermixed_args()
    if options.chunk_games < 1 or any(options.chunk_games % key.players for key in options.keys):
        parser.error("--chunk-games must be a positive multiple of each game's number of players")

    has_passed = True
    with ProcessPoolExecutor(options.processes, get_context("spawn")) as pool:
        for row in measures[options.measure](ChunkRunner(pool, options.results), options):
            print(json.dumps(row), flush=True)
            has_passed &= row["passed"]
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
