"""Finds the positions that decided a match between two nets.

In such a position the nets chose differently from the same seat, and one went on to win while the other lost.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice, permutations
from pathlib import Path
from typing import NamedTuple

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import FOLDER, GauntletResult, read_gauntlet
from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch, read_match
from ringrift_core.game.ply_descriptions import describe_ply
from ringrift_core.play import schemas as api
from ringrift_core.play.annotated_replay import GameReplay, parse_ply_cells
from ringrift_core.records.seat_info import short_player_name

POSITIONS_MAX = 3
NEW = 0  # index in the match of the net that the gauntlet tests


class GameDivergence(NamedTuple):
    """The first decision at which two games of one opening differ. The new net won the first game."""

    at: int  # index of the decision
    won: int  # index in the match of the game that the new net won
    lost: int  # index of the other game


def find_gauntlet_match(results: Path, new: str, old: str) -> Path | None:
    """The latest match in which a gauntlet tested the net `new` against `old`; None if no result here names one.

    `results` has a folder for each configuration; the nets are named by the first digits of their digests.
    """
    matches = [
        (result.created_at, results / result.config_key / f"{matchup.match}.json")
        for result in _iter_gauntlets(results, new)
        for matchup in result.rows
        if matchup.agent.sha256.startswith(old)
    ]
    return max(matches)[1] if matches else None


def list_gauntlet_matches(results: Path, candidate: str) -> list[Path]:
    """The matches of the latest gauntlet here that tested a net. The arguments are as in `find_gauntlet_match`."""
    latest = max(_iter_gauntlets(results, candidate), key=lambda result: result.created_at, default=None)
    return [] if latest is None else [results / latest.config_key / f"{matchup.match}.json" for matchup in latest.rows]


def _iter_gauntlets(results: Path, candidate: str) -> Iterator[GauntletResult]:
    for path in results.glob(f"*/{FOLDER}/[!.]*.json"):
        with suppress(StorageError):
            result = read_gauntlet(path)
            if result.candidate.sha256.startswith(candidate):
                yield result


def find_decisive_positions(path: Path) -> api.DecisivePositionsResponse:
    """Find the positions that decided a stored match. Late ones come first, because openings decide least."""
    match = read_match(path)
    decisive = (
        divergence for divergence in sorted(iter_divergences(match), reverse=True) if _is_decisive(match, divergence)
    )
    positions = (_describe_divergence(path.stem, match, divergence) for divergence in islice(decisive, POSITIONS_MAX))
    return api.DecisivePositionsResponse(positions=tuple(positions))


def iter_divergences(match: StoredMatch) -> Iterator[GameDivergence]:
    """Yield the first divergence of each pair of games with the same opening, if the new net won the first game."""
    for block_start in range(0, len(match.games), match.players):
        for won, lost in permutations(range(block_start, block_start + match.players), 2):
            won_game = match.games[won]
            lost_game = match.games[lost]
            pairs = enumerate(zip(won_game.decisions, lost_game.decisions, strict=False))
            decision_index = next((number for number, (decision, other) in pairs if decision != other), None)
            if decision_index is not None and won_game.winner == NEW:
                yield GameDivergence(decision_index, won, lost)


def _is_decisive(match: StoredMatch, split: GameDivergence) -> bool:
    """Whether the new net made the differing decision in the game it won, and a losing opponent in the other."""
    won_game = match.games[split.won]
    lost_game = match.games[split.lost]
    replay = GameReplay(match.config_key)
    replay.replay_decisions(won_game.decisions[: split.at], {}, complete=True)
    agent = replay.game.agent_of_seat[replay.game.player - 1]
    mover_in_won, mover_in_lost = (agent_to_match_player(game, agent, match.players) for game in (won_game, lost_game))
    return mover_in_won == NEW and mover_in_lost not in {NEW, lost_game.winner}


def agent_to_match_player(game: StoredGame, agent: int, players: int) -> int:
    """Convert an agent of one game, counted from 1, to its index among the match's players."""
    return (agent - 1 + game.rotation) % players


def _describe_divergence(stem: str, match: StoredMatch, split: GameDivergence) -> api.DecisivePosition:
    games = match.games
    new_ply, old_ply = (_replay_ply_at(match, games[number].decisions, split.at) for number in (split.won, split.lost))
    players = NEW, agent_to_match_player(games[split.lost], old_ply.agent, match.players)
    names = [short_player_name(match.agents[player].name) for player in players]
    game_id = f"{stem}.{split.won}"
    description = f"{names[0]} {new_ply.says} and wins. {names[1]} {old_ply.says} and loses."
    return api.DecisivePosition(
        id=game_id, ply=new_ply.ply, seat=new_ply.seat, new=new_ply.choice, old=old_ply.choice, says=description
    )


class _ReplayedPly(NamedTuple):
    agent: int
    seat: int
    ply: int
    choice: api.NetMoveChoice
    says: str


def _replay_ply_at(match: StoredMatch, decisions: Sequence[int], at: int) -> _ReplayedPly:
    """Replay a game through the decision with index `at`, and describe the ply that contains it."""
    replay = GameReplay(match.config_key)
    replay.replay_decisions(decisions[:at], {}, complete=True)
    game = replay.game
    number = len(replay.plies)
    state = replay.game.row
    seat = game.player
    agent = game.agent_of_seat[game.player - 1]
    replay.replay_decisions(decisions[at:], {}, complete=True, plies=number + 1)
    text = replay.plies[number].text
    choice = api.NetMoveChoice(text=text, cells=parse_ply_cells(replay.board, text), values=None)
    return _ReplayedPly(agent, seat, number, choice, describe_ply(replay.board, state, text))
