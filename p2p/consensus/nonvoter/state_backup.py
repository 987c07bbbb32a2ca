"""The copy of the state that a non-voter keeps on its disk, from which `voters recover` can continue.

One file, replaced as a whole: a snapshot with its version, its voters and a digest, as voters send it to each other.
"""

from pathlib import Path

from p2p.consensus.raft.snapshot import STATE_BYTES_MAX, RaftSnapshot, decode_snapshot
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic


def write_state_copy(path: Path, version: int, snapshot: bytes, voters: tuple[str, ...]) -> int:
    """Write a copy durably and return its size in bytes.

    Raises StorageError if that fails.
    """
    if len(snapshot) > STATE_BYTES_MAX:
        raise StorageError(
            f"a state of {len(snapshot)} bytes is too large for a copy; the maximum is {STATE_BYTES_MAX}", path=path
        )
    content = RaftSnapshot.for_new_group(version, snapshot, voters).encode()
    make_folder(path.parent)
    write_atomic(path, content)
    fsync_folder(path.parent)
    return len(content)


def read_state_copy(path: Path) -> RaftSnapshot | None:
    """Read the copy of the state, or return None if the file is missing. Raises StorageError if it is damaged."""
    if not exists(path):
        return None
    try:
        return decode_snapshot(read_bounded(path, 2 * STATE_BYTES_MAX))
    except ValueError as error:
        raise StorageError(f"{path} is damaged ({error}); run the recovery on another node") from error
