"""The file data/withdrawn.json: withdrawals that the replicated state may not have yet."""

from collections.abc import Mapping

from pydantic import TypeAdapter, ValidationError

from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.records.withdrawals import WITHDRAWALS_MAX
from p2p.exchange.manifests import GuestWithdrawal, Withdrawals
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_folder, read_bounded, write_atomic

BYTES_MAX = 1 << 20
FILE_ADAPTER = TypeAdapter[dict[str, GuestWithdrawal]](Withdrawals)


def read_withdrawals(folder: NodeFolder) -> Withdrawals:
    """Return the withdrawals in a node's file. Raises StorageError if it is damaged or unreadable."""
    if not exists(folder.withdrawn):
        return {}
    try:
        return FILE_ADAPTER.validate_json(read_bounded(folder.withdrawn, BYTES_MAX))
    except ValidationError:
        raise StorageError(f"{folder.withdrawn} is damaged: delete it, or replace it with another node's") from None


def write_withdrawals(folder: NodeFolder, withdrawals: Withdrawals) -> None:
    """Replace the file atomically."""
    make_folder(folder.withdrawn.parent)
    write_atomic(folder.withdrawn, FILE_ADAPTER.dump_json(withdrawals, indent=1))


def replicated_withdrawals(state: ClusterState) -> Withdrawals:
    """Return the withdrawals in the state, in the format of the file."""
    return {guest: GuestWithdrawal(at=record.at, why=record.reason) for guest, record in state.withdrawals.items()}


def merge_withdrawals(*tables: Mapping[str, GuestWithdrawal]) -> Withdrawals:
    """Return the latest decision on each guest, oldest first. The first table wins a tie."""
    latest: Withdrawals = {}
    for table in tables:
        for guest, withdrawal in table.items():
            if guest not in latest or withdrawal.at > latest[guest].at:
                latest[guest] = withdrawal
    oldest_first = sorted(latest, key=lambda guest: (latest[guest].at, guest))
    return {guest: latest[guest] for guest in oldest_first[-WITHDRAWALS_MAX:]}
