"""Request bodies of the HTTP API; those of promotions and rollbacks are in promotion_forms.py."""

from typing import Literal

from pydantic import BaseModel, ConfigDict, Field

from managers.events.event import Reason
from managers.promotion.tickets import ModelPath
from managers.state.records.base import Name, StateRecord, Text
from p2p.net.credentials import CHARS_MAX
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.sections import SyncStrategyName
from ringrift_core.evaluation.record import Label

NO_REASON = "no reason given"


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
    board_type: str | None = None  # these two: if the configuration is not known otherwise
    num_players: int | None = None
    reason: Text = ""
    strategy: SyncStrategyName | None = None  # for this net, instead of `exchange.strategy`


class TrainRequest(StateRecord):
    """The configuration to train a net of, and the size to which the net grows."""

    board_type: str
    num_players: int
    size: NetSize | None = None  # None: as it is, or as the loop decides
    node: Name | None = None  # None: the leader chooses


class SyncRequest(StateRecord):
    """What to fetch from other nodes."""

    what: Literal["games", "models", "all"] = "all"


class BaselineRequest(StateRecord):
    """Metrics of the production net at the time of its promotion."""

    metrics: dict[str, object] = Field(max_length=100)
