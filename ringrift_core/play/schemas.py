"""The HTTP API's records for recorded games and games in progress; other nodes send the same records.

Cells are numbered as in `ringrift_core.game.board`. The state of a cell is a string: "" empty, `s112` a stack with its
owner digits from bottom to top, `m1` a marker, `c2` territory. Seats are counted from 1, lists are by seat.
"""

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound
from ringrift_core.records.seat_info import GameKind, SeatInfo

Phase = Literal["place", "move", "capture", "line", "region"]
PlyKind = Literal["place", "swap", "move", "capture", "slide", "line", "region", "pay", "pass"]
LessonVerdict = Literal["open", "wrong", "solved"]
Difficulty = Literal["easy", "medium", "hard"]
ResultFilter = Literal["won", "lost", "ring", "territory", "other"]
RESIGNED = "resigned"  # the reason of a game that a person gave up


class PlayApiModel(BaseModel):
    """Base of these records; fields that a later version adds are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False, populate_by_name=True)


class GameMetadata(PlayApiModel):
    """What lists and recordings tell of a game."""

    id: str
    game: str  # the configuration
    kind: GameKind
    node: str
    at: float  # Unix time at which the game was stored or, for a live game, of its last ply
    seats: tuple[SeatInfo, ...]
    winner: int | None  # None while it is played
    reason: str | None
    turns: int | None  # None in lists where it is not known without a replay
    searched: bool  # whether the game has search data


class GameRow(GameMetadata):
    """A game in a list."""

    plies: int
    surprise: int | None = None  # 100 minus the winner's lowest chance in percent; None: no chances were recorded


class GamesResponse(PlayApiModel):
    """Games, newest first; `next` is the cursor of the next page."""

    games: tuple[GameRow, ...]
    next: str | None
    configs: tuple[str, ...] = ()  # in the response to a query without filters: all configurations that have games


class LiveGamesResponse(PlayApiModel):
    """Games in progress."""

    games: tuple[GameRow, ...]


class BoardShape(PlayApiModel):
    """The cells of a board with their coordinates and names."""

    shape: Literal["square", "hexagonal"]
    cells: tuple[tuple[int, int], ...]
    names: tuple[str, ...]


class GameLimits(PlayApiModel):
    """Rings that each seat begins with, what wins, and the length of a line."""

    rings: int
    eliminated: int
    territory: int
    line: int


class SeatScore(PlayApiModel):
    """The counts of a seat."""

    eliminated: int
    territory: int
    hand: int


class SearchedPly(PlayApiModel):
    """A ply that the search looked at."""

    text: str
    cells: tuple[int, ...]
    prior: float  # the net's probability for it, before the search
    visits: int


class PlyDetails(PlayApiModel):
    """A ply and what it changed."""

    seat: int
    phase: Phase
    turn: int
    text: str
    says: str  # describes the ply, as a phrase that follows the player's name
    changes: dict[int, str]  # the new states of cells
    standing: tuple[SeatScore, ...]  # after the ply
    values: tuple[float, ...] | None  # chance to win of each seat before the ply; None: not searched
    searched: tuple[SearchedPly, ...] | None  # most visits first
    forced: bool = False  # no other ply was legal


class GameRecording(GameMetadata):
    """A game to be replayed; with the query `from` its plies begin there."""

    board: BoardShape
    limits: GameLimits
    ending: str = ""  # how it was won, to follow the winner's name; "" while it is played
    start: dict[int, str]  # cells that are not empty before the first ply
    plies: tuple[PlyDetails, ...]
    continued_at: int = 0  # number of plies that come from another game, and that other players have played


class LegalPly(PlayApiModel):
    """A ply that may be played now."""

    text: str
    says: str
    kind: PlyKind
    from_: Annotated[int | None, Field(alias="from")]  # the stack or marker that acts or pays
    over: int | None  # the captured stack
    to: int | None
    cells: tuple[int, ...]  # the cells of a line or region, or the stack that pays a ring for a slide


class PlayState(GameRecording):
    """A game in play."""

    to_move: int | None  # None: it is over
    thinking: bool  # a computer player is choosing its move
    phase: Phase
    asks: str  # the instruction for the player to move
    legal: tuple[LegalPly, ...]  # empty unless a person is to move
    may_undo: bool
    may_take_back: bool = False  # a person has made a choice, and the game is not over
    changes: int  # number of changes to the game so far; a response with a lower number is out of date
    rewinds: int = 0  # number of times that plies were taken back; if it has grown, request all plies again


class HintResponse(PlayApiModel):
    """What a search finds in the present position."""

    values: tuple[float, ...]
    searched: tuple[SearchedPly, ...]
    says: str  # how the search would play the rest of the turn, and what that gains
    plies: tuple[str, ...]  # the same in notation
    steps: tuple[str, ...] = ()  # a description of each of these plies, to follow the name of a player


class PlayEndResponse(PlayApiModel):
    """Whether there was such a game."""

    ended: bool


class PlayerRating(PlayApiModel):
    """How strong a player is with its default search."""

    elo: float | None = None  # on the game's ladder; None: not rated on it
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None  # set for a net without `elo`; the two are not comparable
    vs_bundled: BundledNetResult | None = None  # set for a present or former champion
    # Whether it is measurably weaker. An unrated champion inherits this from its latest rated predecessor.
    weaker_than_bundled: bool = False
    # Why the web game may use a champion that has no `vs_bundled` yet: only gauntlets lead to it from the bundled net,
    # or a person has promoted it without one.
    approved_by: Literal["gate", "owner"] | None = None

    @property
    def bundled_name(self) -> str | None:
        """The name of an untouched bundled net, such as expert-v3. Its version only counts its makers' runs."""
        result = self.vs_bundled
        return result.opponent if result is not None and result.is_bundled_net else None


class OpponentRow(PlayerRating):
    """An opponent."""

    who: str  # the name to use in `POST /play`
    name: str
    version: int | None
    sha256: str | None = None  # set for the cluster's own nets
    elo: float | None
    searches: bool = True  # False: `sims` and `seconds` do not change how it plays


class PlayersResponse(PlayApiModel):
    """Who can play a configuration here, the champion first."""

    players: tuple[OpponentRow, ...]
    games: tuple[str, ...] = ()  # all configurations that can be played


class LessonRow(PlayApiModel):
    """A lesson and the rule that it teaches."""

    id: str
    title: str
    rule: str
    letters: tuple[str, ...]  # the rule applies when a legal ply begins with one of these


class LessonsResponse(PlayApiModel):
    """The lessons in their order, and the first game to play after them."""

    lessons: tuple[LessonRow, ...]
    game: str
    opponent: str


class LessonState(PlayApiModel):
    """A lesson after some plies of the learner, who has seat 1."""

    board: BoardShape
    limits: GameLimits
    cells: dict[int, str]  # those that are not empty now
    standing: tuple[SeatScore, ...]
    plies: tuple[PlyDetails, ...]  # with the forced ones
    verdict: LessonVerdict
    says: str  # the task, the help after a wrong ply, or what was achieved
    legal: tuple[LegalPly, ...]  # empty unless the verdict is open
    solution: str | None  # one ply that solves the task


class Mistake(PlayApiModel):
    """A ply that lowered its player's chance to win, and a better one."""

    ply: int
    seat: int
    chance: float  # win chance after the ply
    better: str
    better_chance: float
    better_says: str  # the better ply and the rest of its turn, to follow the name of a player
    level: str = ""  # the level whose playouts gave the chances; "" if they come from the expert's search
    better_plies: tuple[PlyDetails, ...] = ()  # the turn that `better_says` describes


class ReviewResponse(PlayApiModel):
    """The review of a finished game."""

    progress: float  # 0 to 1; the other fields are empty before 1
    values: tuple[tuple[float, ...], ...] = ()  # chance to win of each seat before each ply, and at the end
    mistakes: tuple[Mistake, ...] = ()  # the worst ones, in the order of the game


class PuzzleOption(PlayApiModel):
    """A legal ply of a puzzle, and where it leads."""

    ply: LegalPly
    changes: dict[int, str]
    standing: tuple[SeatScore, ...]
    chance: float  # win chance after the ply


class Puzzle(PlayApiModel):
    """A position of a game in which one ply wins and no other comes close."""

    ply: int
    seat: int
    difficulty: Difficulty
    asks: str
    solution: str
    says: str  # the solution and the rest of its turn, to follow the name of a player
    tries: tuple[PuzzleOption, ...]


class PuzzlesResponse(PlayApiModel):
    """The puzzles in a finished game."""

    progress: float  # 0 to 1; `puzzles` is empty before 1
    puzzles: tuple[Puzzle, ...] = ()


class NetMoveChoice(PlayApiModel):
    """What one of two nets played."""

    text: str
    cells: tuple[int, ...]
    values: tuple[float, ...] | None  # chance to win of each seat afterwards; None: not known


class DecisivePosition(PlayApiModel):
    """A position in which two nets chose differently; the new one went on to win from this seat, the old one lost."""

    id: str  # the game that the new net won
    ply: int
    seat: int
    new: NetMoveChoice
    old: NetMoveChoice
    says: str


class DecisivePositionsResponse(PlayApiModel):
    """Positions that decided the match of two nets."""

    positions: tuple[DecisivePosition, ...]


def newest_first_key(row: GameMetadata) -> tuple[float, str]:
    """The sort key for newest first, the same on every node."""
    return -row.at, row.id


def format_cursor(at: float, game_id: str) -> str:
    """Return the cursor of the page after a game. With an empty id, the page includes all games at time `at`."""
    return f"{at!r}_{game_id}"


def parse_cursor(cursor: str) -> tuple[float, str]:
    """The time and the id in a cursor; ValueError if it is invalid."""
    at, _, game_id = cursor.partition("_")
    return float(at), game_id


def paginate_games(rows: Iterable[GameRow], end: str, limit: int, configs: Iterable[str] = ()) -> GamesResponse:
    """Build a page from the newest `limit` rows.

    `rows` is complete only up to the cursor `end`, so rows beyond it are dropped. An empty `end` means that there are
    no further games.
    """
    games = sorted(rows, key=newest_first_key)
    if end:
        at, game_id = parse_cursor(end)
        games = [row for row in games if newest_first_key(row) <= (-at, game_id)]
    if len(games) > limit:
        end = format_cursor(games[limit - 1].at, games[limit - 1].id)
    return GamesResponse(games=tuple(games[:limit]), next=end or None, configs=tuple(sorted(set(configs))))
