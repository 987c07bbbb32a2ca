"""Finds positions that decided the match of two nets: from the same seat and opening one won and the other lost."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice, permutations
from pathlib import Path
from typing import NamedTuple

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gauntlet_result import FOLDER, read_gauntlet
from ringrift_core.evaluation.stored_match import StoredGame, StoredMatch, read_match
from ringrift_core.game.words import describe_ply
from ringrift_core.play.records import Choice, DecidedPosition, DecisivePositionsResponse, short_name
from ringrift_core.play.tape import GameReplay, cells_in

POSITIONS_MAX = 3
NEW = 0  # the player that a gauntlet tests


class Split(NamedTuple):
    """Two games of one opening, up to the first decision that differs: there the new net moves in the first game."""

    at: int  # number of the decision
    won: int  # numbers of the games in the match
    lost: int


def match_of(results: Path, new: str, old: str) -> Path | None:
    """The latest match in which a gauntlet tested the net `new` against `old`; None if no result here names one.

    `results` has a folder for each configuration; the nets are named by the first digits of their digests.
    """
    found = []
    for path in results.glob(f"*/{FOLDER}/[!.]*.json"):
        with suppress(StorageError):
            result = read_gauntlet(path)
            if result.candidate.sha256.startswith(new):
                matchups = (matchup for matchup in result.rows if matchup.agent.sha256.startswith(old))
                found += [(result.created_at, path.parent.parent / f"{matchup.match}.json") for matchup in matchups]
    return max(found)[1] if found else None


def decided(path: Path) -> DecisivePositionsResponse:
    """The positions of a stored match, those late in a game first, because openings decide least."""
    match = read_match(path)
    found = islice((split for split in sorted(splits_of(match), reverse=True) if _decides(match, split)), POSITIONS_MAX)
    return DecisivePositionsResponse(positions=tuple(_position(path.stem, match, split) for split in found))


def splits_of(match: StoredMatch) -> Iterator[Split]:
    """The first differences between the games of each block, where the new net won the first of the two."""
    for first in range(0, len(match.games), match.players):
        for won, lost in permutations(range(first, first + match.players), 2):
            a, b = match.games[won], match.games[lost]
            pairs = enumerate(zip(a.decisions, b.decisions, strict=False))
            at = next((i for i, (x, y) in pairs if x != y), None)
            if at is not None and a.winner == NEW:
                yield Split(at, won, lost)


def _decides(match: StoredMatch, split: Split) -> bool:
    """Whether the new net is to move in the game that it won, and a net that lost in the other."""
    won, lost = match.games[split.won], match.games[split.lost]
    replay = GameReplay(match.config_key)
    replay.replay(won.decisions[: split.at], {}, complete=True)
    agent = replay.game.agent_of_seat[replay.game.player - 1]
    return player_of(won, agent, match.players) == NEW and (
        player_of(lost, agent, match.players) not in {NEW, lost.winner}
    )


def player_of(game: StoredGame, agent: int, players: int) -> int:
    """The number of the player that is an agent of a game."""
    return (agent - 1 + game.rotation) % players


def _position(stem: str, match: StoredMatch, split: Split) -> DecidedPosition:
    games = match.games
    new, old = (_after(match, games[number].decisions, split.at) for number in (split.won, split.lost))
    players = NEW, player_of(games[split.lost], old.agent, match.players)
    names = [short_name(match.agents[player].name) for player in players]
    return DecidedPosition(
        id=f"{stem}.{split.won}",
        ply=new.ply,
        seat=new.seat,
        new=new.choice,
        old=old.choice,
        says=f"{names[0]} {new.says} and wins. {names[1]} {old.says} and loses.",
    )


class _Played(NamedTuple):
    agent: int
    seat: int
    ply: int
    choice: Choice
    says: str


def _after(match: StoredMatch, decisions: Sequence[int], at: int) -> _Played:
    """The ply that the decision number `at` begins."""
    replay = GameReplay(match.config_key)
    replay.replay(decisions[:at], {}, complete=True)
    game, number, state = replay.game, len(replay.plies), replay.game.row
    seat, agent = game.player, game.agent_of_seat[game.player - 1]
    replay.replay(decisions[at:], {}, complete=True, plies=number + 1)
    text = replay.plies[number].text
    choice = Choice(text=text, cells=cells_in(replay.board, text), values=None)
    return _Played(agent, seat, number, choice, describe_ply(replay.board, state, text))
