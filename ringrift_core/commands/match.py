"""`ringrift match`: plays a match between named players and reports win rates with 95 % intervals."""

import json
from collections.abc import Collection
from dataclasses import asdict

from ringrift_core.commands.play import parse_agent_names
from ringrift_core.commands.worker_processes import WorkerProcesses
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches import match_worker
from ringrift_core.evaluation.matches.match_worker import MatchSpec, build_players, play_chunks
from ringrift_core.evaluation.matches.runner import MatchGameRecord, MatchResult, play_match
from ringrift_core.evaluation.matches.significance import compare_players
from ringrift_core.evaluation.openings import Opening, choose_openings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.system.resources import usable_cores

CHUNK_GAMES_MIN = 32  # with fewer games at once, the nets get small batches
CHUNKS_MAX = 64


def run_match_command(
    game: str,
    agents: str,
    games: int,
    seed: int,
    *,
    as_json: bool,
    from_empty_board: bool = False,
    varied: Collection[int] = (),
    processes: int | None = None,
) -> str:
    """Play a match and report it; copies of the last agent named fill the remaining seats.

    `varied` numbers the agents that get variety, from 1. The games do not depend on the number of `processes`.
    """
    key = ConfigKey.parse(game)
    names = parse_agent_names(agents)
    if not 1 < len(names) <= key.players:
        seats = f"2 to {key.players}" if key.players > 2 else "two"
        raise InvalidArgumentError(f"a match of {key} needs {seats} agents, not {len(names)}")
    if not all(1 <= number <= len(names) for number in varied):
        raise InvalidArgumentError(f"--variety takes the position of an agent in the list, from 1 to {len(names)}")
    numbers = [min(seat, len(names)) for seat in range(1, key.players + 1)]
    names = [names[number - 1] for number in numbers]

    if from_empty_board:
        openings = tuple(Opening(number, ()) for number in range(-(-games // key.players)))
    else:
        openings, _ = choose_openings(key, games, seed)
    spec = MatchSpec(game=str(key), agents=names, varies=[number in varied for number in numbers], seed=seed)
    result = _play(spec, openings, processes or usable_cores())
    labels = [f"{name} with variety" if varies else name for name, varies in zip(names, spec.varies, strict=True)]
    return json.dumps(result_to_dict(result, names)) if as_json else format_result(result, labels)


def _play(spec: MatchSpec, openings: tuple[Opening, ...], processes: int) -> MatchResult:
    players = build_players(spec, first_block=0)  # refuses bad names, and tunes nets before workers share the cores
    searchers = [player for player in players if isinstance(player, SearchPlayer)]
    if len(searchers) == len(players) and not openings[0].choices and not any(spec.varies):
        raise InvalidArgumentError("from the empty board, these agents would repeat the same games; add --variety 1")
    # One large batch is fastest on a GPU, and for players that do not search.
    if not searchers or any(player.on_gpu for player in searchers):
        return play_match(spec.game, players, openings)

    size = max(CHUNK_GAMES_MIN // len(players), -(-len(openings) // CHUNKS_MAX))
    chunks = [(first, openings[first : first + size]) for first in range(0, len(openings), size)]
    count = min(processes, len(chunks))
    specs = [spec.model_copy(update={"chunks": chunks[number::count]}) for number in range(count)]
    if count == 1:
        reports = list(play_chunks(specs[0]))
    else:
        reports = []
        workers = WorkerProcesses(specs, ["-m", match_worker.__name__])
        workers.run(lambda _, report: reports.append(match_worker.ChunkReport.model_validate(report)))
        if workers.signal:
            raise KeyboardInterrupt

    records: list[MatchGameRecord] = []
    for report in sorted(reports, key=lambda report: report.first_block):
        records += report.games
    return MatchResult(spec.game, tuple(player.name for player in players), tuple(records))


def result_to_dict(result: MatchResult, names: list[str]) -> dict[str, object]:
    """The result for JSON output."""
    scores = zip(names, result.names, result.wins, result.mean_ranks, strict=True)
    players = [
        {
            "agent": name,
            "player": player,
            "wins": wins,
            "wins_by_seat": result.wins_by_seat(i),
            "mean_rank": round(rank, 4),
            **_win_rate_interval(result, i),
        }
        for i, (name, player, wins, rank) in enumerate(scores)
    ]
    return {
        "game": result.key,
        "games": len(result.games),
        "distinct_games": _count_distinct_games(result),
        "players": players,
        "comparison": asdict(compare_players(result.blocks())),
    }


def format_result(result: MatchResult, names: list[str]) -> str:
    """Format the result as one line per player and one for the seats, followed by the verdict on the first player."""
    games = len(result.games)
    lines = [f"{result.key}, {games} games; each opening is played once per seat rotation"]
    wins_by_seat = [result.wins_by_seat(number) for number in range(len(names))]
    for number, name in enumerate(names):
        share, low, high = result.share(number)
        seats = " ".join(map(str, wins_by_seat[number]))
        lines.append(f"{name:24} wins {result.wins[number]:5}  {share:6.1%}  [{low:.1%}, {high:.1%}]  by seat: {seats}")
    seat_shares = (
        f"seat {seat} {sum(wins) / games:.0%}" for seat, wins in enumerate(zip(*wins_by_seat, strict=True), 1)
    )
    lines.append(f"won from {', '.join(seat_shares)}; distinct games: {_count_distinct_games(result)}")
    opponent = names[1] if len(set(names[1:])) == 1 else "its average opponent"
    return "\n".join([*lines, compare_players(result.blocks()).describe(names[0], opponent)])


def _count_distinct_games(result: MatchResult) -> int:
    return len({game.decisions for game in result.games})


def _win_rate_interval(result: MatchResult, number: int) -> dict[str, float]:
    return dict(zip(("share", "low", "high"), (round(value, 4) for value in result.share(number)), strict=True))
