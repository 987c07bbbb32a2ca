"""The files through which several machines share a run (docs/formats/training.md#rounds). Nothing here needs torch.

Training processes write and read them in a folder; nodes carry them between machines.
"""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from ringrift_core.errors import StorageError

DILOCO_ROUNDS = 16  # rounds per run; each costs two transfers of the weights for each helper
START_FILE = "start.weights"  # the weights from which all machines begin a round
DELTA_FILE = "change.weights"  # a helper's change to those weights
CLOSED_FILE = "closed.json"  # ends a round, and requests the next one
HEADER_BYTES_MAX = 1024
CLOSED_BYTES_MAX = 1 << 16


class RoundHeader(BaseModel):
    """The first line of a file of weights, or of their deltas."""

    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False)

    form: Literal["ringrift.round/1"] = "ringrift.round/1"
    step: Annotated[int, Field(ge=0)]  # the run's step at the start of the round
    steps: Annotated[int, Field(ge=1)]  # the steps that a helper should make, or has made
    seconds: Annotated[float, Field(ge=0)]  # time limit, at which a slow helper stops with fewer steps
    learning_rate: Annotated[float, Field(ge=0)]


class RoundDeliveries(BaseModel):
    """What the helpers have delivered."""

    form: Literal["ringrift.closed-round/1"] = "ringrift.closed-round/1"
    changes: dict[str, Path]  # the delta file of each helper
    helpers: Annotated[int, Field(ge=0)]  # number of helpers in the next round


def read_round_header(path: Path) -> RoundHeader:
    """Read the first line of a file of weights. Raises StorageError if it is unreadable or invalid."""
    try:
        with path.open("rb") as file:
            return RoundHeader.model_validate_json(file.readline(HEADER_BYTES_MAX))
    except OSError as error:
        raise StorageError(f"cannot be read ({error.strerror})", path=path) from error
    except ValidationError:
        raise StorageError("not a file of weights", path=path) from None
