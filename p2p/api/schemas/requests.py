"""Request bodies of the HTTP API: admin requests, sessions, promotions, rollbacks and games with people."""

import re
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from managers.events.base import Reason
from managers.promotion.records import ModelPath, PromotionRequest
from managers.state.records.base import Name, StateRecord, Text
from p2p.auth.token_credentials import CHARS_MAX
from p2p.transport.client.errors import RequestError
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.settings_sections import SyncStrategyName
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.records.result_files import Label

NO_REASON = "no reason given"
SIMS_MAX = 2000  # on the largest board such a search takes 90 MB and a minute
SECONDS_MAX = 30.0  # longest search time, during which other games on this node have to wait
DIGITS_MIN = 8  # a digest prefix has at least this many digits; shorter numbers are versions
DEFAULT_REASON = "asked for over HTTP"


class HaltRequest(BaseModel):
    """The body of `POST /admin/halt`."""

    model_config = ConfigDict(extra="forbid", strict=True)

    reason: str = Field(default=NO_REASON, max_length=1000)


class CancelJobRequest(HaltRequest):
    """The body of `POST /admin/jobs/{id}/cancel`."""


class EmptyBody(BaseModel):
    """A body without fields."""

    model_config = ConfigDict(extra="forbid")


class LoginRequest(BaseModel):
    """The body of `POST /session`."""

    model_config = ConfigDict(extra="forbid", strict=True, hide_input_in_errors=True)

    token: str = Field(max_length=CHARS_MAX, repr=False)


class PublishEventRequest(BaseModel):
    """An event to be published."""

    model_config = ConfigDict(extra="forbid", strict=True)

    type: Reason  # a public name, an alias or a dotted topic
    payload: dict[str, object] = Field(default_factory=dict, max_length=100)
    source: Label | None = None  # None: this node


class DistributeRequest(StateRecord):
    """The net that all nodes should install as the canonical file of its configuration."""

    model_path: ModelPath
    force: bool = False
    board_type: str | None = None  # `board_type` and `num_players` are needed only if the net's game is unknown
    num_players: int | None = None
    reason: Text = ""
    strategy: SyncStrategyName | None = None  # for this net, instead of `exchange.strategy`


class TrainRequest(StateRecord):
    """The configuration to train a net of, and the size to which the net grows."""

    board_type: str
    num_players: int
    size: NetSize | None = None  # None: keep the size, or let the loop decide
    node: Name | None = None  # None: the leader chooses


class SyncRequest(StateRecord):
    """What to fetch from other nodes."""

    what: Literal["games", "models", "all"] = "all"


class RollbackBaselineRequest(StateRecord):
    """Metrics of the production net at the time of its promotion."""

    metrics: dict[str, object] = Field(max_length=100)


class SeatPlayerSpec(StateRecord):
    """Who plays for a seat."""

    who: Annotated[str, Field(min_length=1, max_length=64)]  # person, a net or a built-in player
    sims: Annotated[int, Field(ge=0, le=SIMS_MAX)] | None = None
    seconds: Annotated[float, Field(gt=0, le=SECONDS_MAX)] | None = None  # search time per decision, in place of `sims`

    @model_validator(mode="after")
    def _check_one_search_limit(self) -> Self:
        if self.sims is not None and self.seconds is not None:
            raise ValueError("limit the search either by sims or by seconds, not both")
        return self


class RecordedPositionRef(StateRecord):
    """A position of a recorded game."""

    id: Annotated[str, Field(max_length=128)]
    ply: Annotated[int, Field(ge=0, lt=1 << 20)]  # how many plies were played before the position


class NewGameRequest(StateRecord):
    """A new game."""

    game: str
    seats: Annotated[tuple[SeatPlayerSpec, ...], Field(min_length=2, max_length=4)]
    from_: Annotated[RecordedPositionRef | None, Field(alias="from")] = None


class LessonPliesRequest(StateRecord):
    """The plies that a learner has chosen since the start of a lesson."""

    plies: Annotated[tuple[Annotated[str, Field(max_length=1000)], ...], Field(max_length=16)] = ()


class GameActionRequest(StateRecord):
    """An action in a game in progress."""

    # The `changes` of the position that the action is meant for. If the game has changed since, the response is 409.
    changes: Annotated[int, Field(ge=0)] | None = None


class PlyRequest(GameActionRequest):
    """A ply in notation."""

    text: Annotated[str, Field(max_length=10_000)]


class PromoteRequest(PromotionRequest):
    """The body of `POST /admin/promote`; a dry run needs no model."""

    model_path: ModelPath = ""
    dry_run: bool = False

    @model_validator(mode="after")
    def _require_model_path(self) -> Self:
        if not self.dry_run and not self.model_path:
            raise ValueError("model_path is missing")
        return self


class RollbackRequest(StateRecord):
    """The body of `POST /admin/rollback`."""

    model_id: str | None = None
    board_type: str | None = None
    num_players: int | None = None
    to_version: int | None = Field(default=None, ge=0)
    to_sha256: Annotated[str, Field(pattern="^[0-9a-f]{8,64}$")] | None = None  # the first digits of its digest
    reason: Text = DEFAULT_REASON

    @staticmethod
    def from_target(key: ConfigKey, to: str | None, reason: str) -> "RollbackRequest":
        """Build a request to roll back to a version number, a digest prefix, or by default the previous champion.

        Raises InvalidArgumentError if `to` is neither a number nor a prefix.
        """
        if to is None:
            return RollbackRequest(model_id=str(key), reason=reason)
        if to.isdecimal() and len(to) < DIGITS_MIN:
            return RollbackRequest(model_id=str(key), to_version=int(to), reason=reason)
        if not re.fullmatch(f"[0-9a-f]{{{DIGITS_MIN},64}}", to):
            raise InvalidArgumentError(
                f"{to[:80]!r} is neither a version number nor the first {DIGITS_MIN} digits of a digest"
            )
        return RollbackRequest(model_id=str(key), to_sha256=to, reason=reason)

    @property
    def game(self) -> str:
        """The game to roll back. Raises RequestError unless it is named in exactly one of the two ways."""
        has_board_and_players = self.board_type is not None and self.num_players is not None
        if (self.model_id is None) != has_board_and_players:
            raise RequestError("specify either model_id, or board_type and num_players")
        return self.model_id if self.model_id is not None else f"{self.board_type}_{self.num_players}p"
