"""The records that the machines of a group exchange (docs/formats/training.md#groups). Nothing here needs torch."""

from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

ENDPOINT_FILE = "endpoint.json"  # in the folder of a helper job
PEER_LOST = "the connection to another machine failed"  # prefix of the error of a rank that is not itself at fault

Port = Annotated[int, Field(ge=1, le=65_535)]
Name = Annotated[str, Field(min_length=1, max_length=200)]


class BaseGroupMessage(BaseModel):
    """Base of the messages. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore")


class GroupEndpoint(BaseGroupMessage):
    """Where helpers register with the host of a run."""

    form: Literal["ringrift.group-endpoint/1"] = "ringrift.group-endpoint/1"
    address: Name
    port: Port


class GroupGeneration(BaseGroupMessage):
    """The helpers that should be running ranks now; each change of the group has a higher number."""

    number: int = 0
    helpers: tuple[Name, ...] = ()  # registrations, in the order of their node ranks, from 1
    port: Port = 1  # the port of torchrun's store on the host


class HelperHeartbeat(BaseGroupMessage):
    """The heartbeat of a helper."""

    job: Name
    size: Name  # the size of the net
    processes: Annotated[int, Field(ge=1)]
    on_gpu: bool
    machines: int  # the number of machines planned for the group
    generation: int = -1  # the latest generation that the helper has followed
    beat: int = 0
    has_left: bool = False
