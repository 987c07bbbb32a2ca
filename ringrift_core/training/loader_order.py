"""What a loader process is asked to prepare."""

from pathlib import Path

from pydantic import BaseModel, ConfigDict

from ringrift_core.training.stream import SampleStream, StreamCursor
from ringrift_core.training.window import ReplayWindow, ShardReader


class LoaderSpec(BaseModel):
    """The batches of a run from a cursor on, of which each of `loaders` processes prepares every n-th block."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    folders: tuple[Path, ...]  # of shards
    window: ReplayWindow
    batch: int
    seed: int
    root_share: float
    net_version: int
    cursor: StreamCursor
    rank: int  # the process that trains takes every `ranks`-th row of a batch, from this one on
    ranks: int
    loader: int
    loaders: int

    def open_stream(self) -> SampleStream:
        """The stream from the cursor on."""
        return SampleStream(ShardReader(self.folders), self.window, self.batch, self.seed, self.root_share, self.cursor)
