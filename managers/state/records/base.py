"""The base class and the field types of all records in the replicated state and its commands."""

from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

from managers.state.field_bounds import COUNT_MAX
from ringrift_core.errors import RulesError
from ringrift_core.evaluation.ratings.estimates import ELO_MAX
from ringrift_core.game.config_key import ConfigKey

TEXT_MAX = 1000  # characters of a reason; every node stores the state, so it holds no tracebacks


class StateRecord(BaseModel):
    """A part of the state or of a command: immutable, validated, without unknown fields."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


def optional_field(default: object) -> Any:  # noqa: ANN401 - like `Field`, it stands for a value of any type
    """Declare a field that is not written at its default, which therefore must never change."""
    return Field(default=default, exclude_if=lambda value: value == default)


def validate_game(value: str) -> str:
    """Check a config key. Raises ValueError, which pydantic reports together with the record's other errors."""
    try:
        ConfigKey.parse(value)
    except RulesError as error:
        raise ValueError(str(error)) from None
    return value


def truncate(text: str) -> str:
    """Truncate a string to TEXT_MAX characters."""
    return text if len(text) <= TEXT_MAX else f"{text[: TEXT_MAX - 1]}…"


def append_bounded[T](table: dict[str, T], name: str, row: T, rows_max: int) -> dict[str, T]:
    """A copy of a table with a row appended, and without the oldest rows beyond `rows_max`."""
    rows = table.copy()  # many times faster than a comprehension, and every node does this for every command
    rows.pop(name, None)
    rows[name] = row
    while len(rows) > rows_max:
        del rows[next(iter(rows))]
    return rows


Game = Annotated[str, AfterValidator(validate_game)]  # config key
Digest = Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
ClusterId = Annotated[str, Field(pattern="^[0-9a-f]{32}$")]  # 128 random bits
# Ed25519: 32 bytes as base64url without padding; "": none is known
PublicKey = Annotated[str, Field(pattern="^([A-Za-z0-9_-]{42}[AEIMQUYcgkosw048])?$")]
Address = Annotated[str, Field(pattern=r"^(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9._-]{1,253}):[0-9]{1,5}$")]  # HOST:PORT
IpAddress = Annotated[str, Field(pattern="^[0-9a-f:.]{0,45}$")]  # "": none
Stem = Annotated[str, Field(pattern="^[0-9a-f]{16}$")]  # identifies a stored file by the first 16 digits of its digest
Name = Annotated[str, Field(min_length=1, max_length=200)]  # of a node, a client, a role, a job
Text = Annotated[str, AfterValidator(truncate)]
Count = Annotated[int, Field(ge=0, lt=1 << 62)]
# Clamps a number to a `Count`, because voters accept larger ones.
Saturated = AfterValidator(lambda number: min(number, COUNT_MAX))
Time = Annotated[float, Field(ge=0, lt=1e12)]  # unix seconds, by the proposer's clock
SearchVersion = Annotated[int, Field(ge=1, le=2)]
Elo = Annotated[float, Field(ge=-ELO_MAX, le=ELO_MAX)]
