"""Request and response bodies of uploads, downloads, labels and dry runs."""

from typing import Annotated

from pydantic import Field

from managers.promotion.records import ModelPath
from managers.report.learning.records import ModelRow
from managers.state.records.base import Digest, StateRecord
from managers.state.records.net_labels import NetNote

CHUNK_BYTES_MAX = 1 << 20  # nginx refuses larger bodies by default

Filename = Annotated[str, Field(max_length=1000)]


class StartUploadRequest(StateRecord):
    """Announces a file."""

    size_bytes: Annotated[int, Field(ge=0)]
    filename: Filename = "the upload"  # used only in messages
    game: str | None = None  # refuse a net of any other game
    sha256: Digest | None = None  # refuse a file with any other digest; skip the transfer if the node has this net


class UploadStatus(StateRecord):
    """How far an upload is; `game` and `model_path` are set when it is `done`."""

    id: str
    received_bytes: int
    done: bool = False
    game: str | None = None
    model_path: str | None = None  # for `POST /admin/models` or `POST /admin/promote` at the same node


class LabelRequest(StateRecord):
    """A field that is left out stays unchanged; "" removes its value."""

    name: str | None = None
    note: NetNote | None = None


class AddNetRequest(LabelRequest):
    """Adds a net that is on the receiving node to the cluster."""

    game: str
    model_path: ModelPath
    default_name: Filename | None = None  # used if the net gets no other name; a number is added if it is taken


class NetTransferStatus(StateRecord):
    """Repeat the request until `done` is true."""

    done: bool
    model: ModelRow | None = None  # set once the transfer is done


class DryRunGauntletRequest(StateRecord):
    """Requests a gauntlet that promotes nothing."""

    gauntlet_games: Annotated[int, Field(ge=1, le=1_000_000)] | None = None  # minimum per opponent
