"""The base classes of all events, user-defined events, and DataEventType, the table of public event names."""

import json
import re
from collections.abc import Mapping
from difflib import get_close_matches
from enum import EnumType, StrEnum
from types import MappingProxyType
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, PlainSerializer, ValidationError, model_validator

from managers.state.records.base import Time
from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.records.result_files import GameName, Label

ENTRIES_MAX = 100  # a mapping in an event has at most this many entries
CUSTOM = "custom."  # prefix of the event types that users define
CUSTOM_NAME = re.compile("[A-Z][A-Z0-9_]{0,63}")
TYPO_SIMILARITY = 0.9  # an attribute that is this similar to a built-in name counts as mistyped
Count = Annotated[int, Field(ge=0)]
Positive = Annotated[int, Field(ge=1)]
Share = Annotated[float, Field(ge=0, le=1)]
Seconds = Annotated[float, Field(ge=0)]
Rate = Annotated[float, Field(ge=0)]
Text = Annotated[str, Field(min_length=1, max_length=2000)]
Reason = Text
Numbers = Annotated[
    Mapping[Label, float],
    Field(max_length=ENTRIES_MAX),
    AfterValidator(lambda values: MappingProxyType(dict(values))),  # read-only, because all handlers share the event
    PlainSerializer(dict, return_type=dict[str, float]),
]
PAYLOAD_BYTES_MAX = 4096  # every node keeps thousands of events, and shows the latest in its status
DEPTH_MAX = 8


class CustomEventType(str):
    """An event type that a user defines, such as `custom.YOUR_EVENT`; it has the attributes of an enum member."""

    __slots__ = ()

    @property
    def name(self) -> str:
        """The name without the prefix."""
        return self.removeprefix(CUSTOM)

    @property
    def value(self) -> str:
        """The name as it is sent."""
        return str(self)


class _OpenEnumType(EnumType):
    """Makes `DataEventType.YOUR_EVENT` a custom event type."""

    if not TYPE_CHECKING:  # so that mypy still rejects unknown names in this project

        def __getattr__(cls, name: str) -> str:
            if not CUSTOM_NAME.fullmatch(name):
                raise AttributeError(name)
            if name in cls.__members__:
                return cls.__members__[name]
            if similar := get_close_matches(name, cls.__members__, n=1, cutoff=TYPO_SIMILARITY):
                raise AttributeError(f"unknown event {name}; did you mean {similar[0]}? If not, use '{CUSTOM}{name}'")
            return CustomEventType(CUSTOM + name)


class DataEventType(StrEnum, metaclass=_OpenEnumType):
    """Public names of events. A name with the value of another is its alias: looking it up gives that other member."""

    WORK_QUEUED = "WORK_QUEUED"
    WORK_CLAIMED = "WORK_CLAIMED"
    WORK_STARTED = "WORK_STARTED"
    WORK_COMPLETED = "WORK_COMPLETED"
    WORK_FAILED = "WORK_FAILED"
    WORK_LOST = "WORK_LOST"
    WORK_CANCELLED = "WORK_CANCELLED"
    SELFPLAY_COMPLETE = "SELFPLAY_COMPLETE"
    TRAINING_THRESHOLD_REACHED = "TRAINING_THRESHOLD_REACHED"
    TRAINING_STARTED = "TRAINING_STARTED"
    TRAINING_PROGRESS = "TRAINING_PROGRESS"
    TRAINING_COMPLETED = "TRAINING_COMPLETED"
    TRAINING_FAILED = "TRAINING_FAILED"
    EVALUATION_STARTED = "EVALUATION_STARTED"
    EVALUATION_PROGRESS = "EVALUATION_PROGRESS"
    EVALUATION_COMPLETED = "EVALUATION_COMPLETED"
    CURRENT_NET_CHANGED = "CURRENT_NET_CHANGED"
    MODEL_PROMOTED = "MODEL_PROMOTED"
    MODEL_PROMOTION_FAILED = "MODEL_PROMOTION_FAILED"
    MODEL_ROLLED_BACK = "MODEL_ROLLED_BACK"
    REGRESSION_DETECTED = "REGRESSION_DETECTED"
    ELO_UPDATED = "ELO_UPDATED"
    CHAMPION_RATED = "CHAMPION_RATED"
    EXPERIMENT_ENDED = "EXPERIMENT_ENDED"
    CURRICULUM_REBALANCED = "CURRICULUM_REBALANCED"
    SETTINGS_CHANGED = "SETTINGS_CHANGED"
    LOOP_HALTED = "LOOP_HALTED"
    LOOP_RESUMED = "LOOP_RESUMED"
    UPGRADE_FINALIZED = "UPGRADE_FINALIZED"
    DAEMON_STARTED = "DAEMON_STARTED"
    DAEMON_STOPPED = "DAEMON_STOPPED"
    DAEMON_STATUS_CHANGED = "DAEMON_STATUS_CHANGED"
    DISK_SPACE_LOW = "DISK_SPACE_LOW"
    MEMORY_PRESSURE = "MEMORY_PRESSURE"
    CANONICAL_DAMAGED = "CANONICAL_DAMAGED"
    DATA_SYNC_COMPLETED = "DATA_SYNC_COMPLETED"
    EVENTS_MISSED = "EVENTS_MISSED"
    STATE_REPLACED = "STATE_REPLACED"
    CONDITION_RAISED = "CONDITION_RAISED"
    CONDITION_CLEARED = "CONDITION_CLEARED"
    LEADER_CHANGED = "LEADER_CHANGED"
    NODE_RESTARTED = "NODE_RESTARTED"
    RENTAL_STARTED = "RENTAL_STARTED"
    BUDGET_THRESHOLD_REACHED = "BUDGET_THRESHOLD_REACHED"
    RENTAL_ENDED = "RENTAL_ENDED"

    # aliases: the enum returns the first member with the same value
    GAME_BATCH_READY = "SELFPLAY_COMPLETE"
    EVALUATION_RESULT = "EVALUATION_COMPLETED"
    PROMOTION_REJECTED = "MODEL_PROMOTION_FAILED"
    PROMOTION_FAILED = "MODEL_PROMOTION_FAILED"

    @classmethod
    def of(cls, name: str) -> "DataEventType":
        """Look up a name, an alias or a dotted topic such as `training.completed`.

        An unknown name raises an InvalidArgumentError that suggests similar ones.
        """
        key = name[:50].replace(".", "_").upper()
        if key in cls.__members__:
            return cls.__members__[key]
        similar_names = get_close_matches(key, cls.__members__, n=3)
        hint = f"did you mean {' or '.join(similar_names)}?" if similar_names else "docs/reference/events.md lists them"
        raise InvalidArgumentError(f"unknown event {name[:100]!r}; {hint} (your own events begin with '{CUSTOM}')")


EventType = DataEventType | CustomEventType


class Event(BaseModel):
    """Something that happened. Events with equal `event_id` are the same event.

    An event derived from a replicated transition has that transition's `seq` and an `index` among its events. Its id is
    made of both, so it is the same on every node. Other events get their id from the router that publishes them.
    """

    model_config = ConfigDict(frozen=True, strict=True, extra="forbid", allow_inf_nan=False)
    type: ClassVar[DataEventType]

    at: Time  # unix s
    source: Label
    seq: Positive | None = None
    index: Count = 0
    event_id: Annotated[str, Field(max_length=200)] = ""  # without a seq: empty until the event is published

    @model_validator(mode="before")
    @classmethod
    def _derive_event_id(cls, data: object) -> object:
        if isinstance(data, dict) and data.get("seq") is not None:
            return {**data, "event_id": f"{data['seq']}.{data.get('index', 0)}"}
        return data

    @property
    def timestamp(self) -> float:
        """When it happened, unix s."""
        return self.at

    @property
    def payload(self) -> dict[str, Any]:
        """The fields that only this kind of event has, as JSON values; unknown ones are left out."""
        return self.model_dump(mode="json", exclude=set(Event.model_fields), exclude_none=True)

    def as_json(self) -> dict[str, Any]:
        """Return the event as `/status` and `/events` show it."""
        return {
            "type": self.type.value,
            "timestamp": self.at,
            "source": self.source,
            "event_id": self.event_id,
            "seq": self.seq,
            "payload": self.payload,
        }


class _ConfigAliasPayload(dict[str, Any]):
    """A payload whose `config_key` can also be read as `config`, the other name under which it can be published."""

    def __missing__(self, name: str) -> Any:  # noqa: ANN401 - a JSON value
        if name != "config":
            raise KeyError(name)
        return self["config_key"]

    def get(self, name: str, default: Any = None) -> Any:  # noqa: ANN401
        return super().get("config_key" if name == "config" else name, default)


class GameConfigEvent(Event):
    """An event about one configuration; its board type and number of players follow from `config_key` (or `config`)."""

    config_key: GameName
    board_type: str = ""
    num_players: int = 0

    @property
    def payload(self) -> dict[str, Any]:
        """The fields that only this kind of event has; `config` is another name for `config_key`."""
        return _ConfigAliasPayload(super().payload)

    @model_validator(mode="before")
    @classmethod
    def _expand_config_key(cls, data: object) -> object:
        if not isinstance(data, dict):
            return data
        data = dict(data)
        if "config" in data and "config_key" not in data:
            data["config_key"] = data.pop("config")

        try:
            key = ConfigKey.parse(str(data.get("config_key")))
        except RulesError:
            return data  # the field's own check gives a better message
        if data.setdefault("board_type", key.board_type) != key.board_type:
            raise ValueError(
                f"inconsistent event: board_type is {data['board_type']!r}, but config_key has {key.board_type!r}"
            )
        if data.setdefault("num_players", key.players) != key.players:
            raise ValueError(
                f"inconsistent event: num_players is {data['num_players']!r}, but config_key has {key.players} players"
            )
        return data


class CustomEvent(Event):
    """An event that only users' programs publish and interpret."""

    type_name: str
    payload_json: str  # as text, so that one handler cannot change it for the next

    @property
    def type(self) -> CustomEventType:  # type: ignore[override]
        """The user-defined type of the event."""
        return CustomEventType(self.type_name)

    @property
    def payload(self) -> dict[str, Any]:
        """The payload as it was published."""
        return dict(json.loads(self.payload_json))


def parse_event_type(name: str) -> EventType:
    """Look up a built-in or custom event type. Raise InvalidArgumentError for any other name."""
    if not name.lower().startswith(CUSTOM):
        return DataEventType.of(name)
    own_name = name[len(CUSTOM) :].replace(".", "_").upper()
    if not CUSTOM_NAME.fullmatch(own_name):
        raise InvalidArgumentError(
            f"invalid event name {name[:100]!r}; use a letter, then up to 63 letters, digits or underscores"
        )
    return CustomEventType(CUSTOM + own_name)


def invalid_event_error(name: str, error: ValidationError) -> RulesError:
    """Make an InvalidArgumentError that names the first invalid field of an event."""
    first = error.errors(include_url=False, include_input=False)[0]
    field_path = ".".join(map(str, first["loc"]))
    message = first["msg"].removeprefix("Value error, ")
    location = f"{name}: {field_path}" if field_path else name
    return InvalidArgumentError(f"{location}: {message}"[:500])


def encode_custom_payload(name: str, payload: Mapping[str, object]) -> str:
    """Encode the payload of a custom event as JSON. Raise InvalidArgumentError unless every dashboard can show it."""
    try:
        _validate_payload(dict(payload), DEPTH_MAX)
        text = json.dumps(dict(payload), allow_nan=False, ensure_ascii=False)
        size_bytes = len(text.encode())
    except (TypeError, ValueError) as error:
        raise InvalidArgumentError(f"{name}: invalid payload: {error}") from None
    if size_bytes > PAYLOAD_BYTES_MAX or len(payload) > ENTRIES_MAX:
        raise InvalidArgumentError(
            f"{name}: a payload may have at most {ENTRIES_MAX} fields and {PAYLOAD_BYTES_MAX} bytes"
        )
    return text


def _validate_payload(value: object, levels_left: int) -> None:
    if levels_left < 0:
        raise ValueError(f"it is nested more than {DEPTH_MAX} levels deep")
    if isinstance(value, int) and not -(1 << 63) <= value < 1 << 64:
        raise ValueError("an integer has more than 64 bits")
    if isinstance(value, dict):
        if "toString" in value:  # JavaScript cannot convert such an object to text
            raise ValueError("the field name toString is reserved")
        value = list(value.values())
    if isinstance(value, list | tuple):
        for item in value:
            _validate_payload(item, levels_left - 1)
