"""Requests and responses of the move routes (docs/guide/serve.md); deploy/client/ringrift.ts has the same types.

Seats are counted from 1, and lists are by seat. This module loads no kernels.
"""

from typing import Annotated, Any, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.record_reader import GameRecord, parse_header
from ringrift_core.play.schemas import BoardShape, LegalPly, Phase, PlayApiModel, PlayerRating
from ringrift_core.players.difficulty_levels import LevelName
from ringrift_core.search.settings import NEWEST_SEARCH

SIMS_MAX = 2000  # on the largest board such a search takes 40 MB
MS_MAX = 30_000  # also the time limit of requests that do not set one
PLIES_MAX = 5000  # long games on the largest board have a fifth of this
PLY_CHARS_MAX = 4000  # a region that covers the largest board has fewer


class UnservableRequestError(RingriftError):
    """The request is well formed, but cannot be served; `code` tells programs why."""

    def __init__(self, code: Literal["game_over", "other_rules", "no_champion"], message: str) -> None:
        super().__init__(message)
        self.code = code


class PositionRequest(BaseModel):
    """A position: `game` with the `plies` so far, or a game `record`."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    game: Annotated[str | None, Field(max_length=32, description="board and number of players, such as hex8_2p")] = None
    plies: Annotated[
        list[Annotated[str, Field(max_length=PLY_CHARS_MAX)]],
        Field(
            max_length=PLIES_MAX, fail_fast=True, description="all plies so far in text notation, including forced ones"
        ),
    ] = []
    position: Annotated[
        dict[str, Any] | None, Field(description="the starting state for the plies; must be at the start of a turn")
    ] = None
    swap: Annotated[bool | None, Field(description="whether seat 2 may swap sides; on by default for two players")] = (
        None
    )
    record: Annotated[GameRecord | None, Field(description="a game record, instead of the four fields above")] = None
    rules: Annotated[
        str | None, Field(max_length=64, description="digest of the rules that the caller expects, as in /players")
    ] = None

    @model_validator(mode="after")
    def _check_game_or_record(self) -> Self:
        if self.record is None and self.game is None:
            raise ValueError('specify a game, such as "game": "hex8_2p", or send a record')
        has_game_fields = self.game is not None or self.plies or self.position is not None or self.swap is not None
        if self.record is not None and has_game_fields:
            raise ValueError("a record contains the whole game; omit game, plies, position and swap")
        return self

    @property
    def key(self) -> ConfigKey:
        """The board and the number of players. Raises RulesError if the game is unknown."""
        return ConfigKey.parse_typed(self.game or "") if self.record is None else parse_header(self.record).key


class MoveRequest(PositionRequest):
    """A position, and who chooses in it with how much effort; by default the level `champion`."""

    level: LevelName | None = None
    player: Literal["champion", "expert", "expert-v1", "expert-v2", "expert-v3", "expert-v4", "heuristic"] | None = None
    sims: Annotated[int | None, Field(ge=0, le=SIMS_MAX, description="simulations of the search")] = None
    search: Annotated[int | None, Field(ge=1, le=NEWEST_SEARCH, description="version of the search")] = None
    ms: Annotated[int | None, Field(ge=1, le=MS_MAX, description="search time limit in milliseconds")] = None
    seed: Annotated[
        int | None, Field(ge=0, lt=1 << 53, description="seed that makes a level's choice of move reproducible")
    ] = None

    @model_validator(mode="after")
    def _check_level_or_player(self) -> Self:
        if self.level is not None and self.player is not None:
            raise ValueError("choose a level or a player, not both")
        if self.level not in {None, "champion"}:
            for name, value in ("sims", self.sims), ("search", self.search):
                if value is not None:
                    raise ValueError(f"the level {self.level} has a fixed strength; omit {name}")
        return self


class ServedPlayer(PlayerRating):
    """A level or a player."""

    name: str
    sha256: Annotated[str | None, Field(pattern="^[0-9a-f]{64}$")] = None  # digest of a champion's file
    version: int | None = None  # a champion's version


class Ply(PlayApiModel):
    """A ply as text and as action ids."""

    text: str
    ids: tuple[int, ...]


class ConsideredPly(Ply):
    """A ply that the player has considered."""

    prior: float  # the net's probability for this ply, before any search
    visits: int
    chances: tuple[float, ...] | None  # each seat's win probability after the ply; None if it was not searched
    line: tuple[str, ...]  # the expected plies, beginning with this one


class GameResult(PlayApiModel):
    """How a game has ended."""

    winner: int  # seat
    reason: str
    ranks: tuple[int, ...]


class Continuation(PlayApiModel):
    """The forced plies, and who is to move after them."""

    forced: tuple[str, ...]
    to_move: int | None  # seat; None: the game is over
    agents: tuple[int, ...]  # for each seat, the seat on which its player began; a swap exchanges them
    end: GameResult | None


class MoveResponse(Continuation):
    """The chosen ply, and what the search found; the fields of the continuation describe the game after the ply."""

    game: str
    seat: int  # the seat that plays the ply
    ply: Ply
    says: str  # describes the ply, as a phrase that follows the player's name
    chances: tuple[float, ...]  # each seat's win probability
    considered: tuple[ConsideredPly, ...]  # the chosen ply first, then by visits
    line: tuple[str, ...]  # the expected plies, beginning with the chosen one
    player: ServedPlayer
    sims: int  # simulations that were run
    search: int = 1  # the version of the search


class PositionResponse(Continuation):
    """The position after the forced plies, and what may be played in it."""

    game: str
    board: BoardShape
    state: dict[str, Any]  # as in game records
    turn: int
    phase: Phase
    asks: str  # what the player to move has to do
    legal: tuple[LegalPly, ...]


class GamePlayers(PlayApiModel):
    """Who plays a game."""

    champion: ServedPlayer | None  # None: the game has no champion here
    levels: tuple[ServedPlayer, ...]  # the weakest first


class ServedPlayersResponse(PlayApiModel):
    """The rules of the server, and its players by game."""

    rules: str
    games: dict[str, GamePlayers]
    cluster_id: Annotated[str | None, Field(max_length=128)] = None  # the cluster that the champions come from
    stale: bool = False  # this node is cut off from its cluster, which may have newer champions
