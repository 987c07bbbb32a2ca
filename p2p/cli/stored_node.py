"""Reads the state, status and spending in the folder of a stopped node, or in a backup."""

import asyncio
from pathlib import Path

import typer

from managers.files.data_folders import count_local_nodes, is_backup, is_data_dir
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger_storage import read_ledger
from managers.rental.spending_history import read_spending
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.summary.inputs import SummaryInputs
from managers.runtime.live_settings import resolve_settings
from managers.state.cluster_state import ClusterState
from p2p.backup.records import read_records
from p2p.backup.verify import read_backup_state
from p2p.membership.repair.quorum_recovery import lock_and_plan_recovery
from p2p.membership.repair.stopped_node import read_node_facts
from p2p.membership.repair.stored_state import read_stopped_node_state
from p2p.node.data_folder import ConsensusMode, apply_stored_node_id, detect_consensus_mode, open_stopped_node_state
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.env_file import NODE_CONF
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.system.wall_clock import wall_clock


def load_stored_settings(data_dir: Path) -> Settings:
    """Return the settings for a command that is given nothing but a folder."""
    return load_settings(overrides={"node.data_dir": str(data_dir)}, node_conf=NODE_CONF).settings


def require_data_dir(settings: Settings) -> None:
    """Raise RingriftError if no loop has ever run in the folder, so that a mistyped name creates no new folder."""
    folder = settings.node.data_dir.absolute()
    if not NodeFolder(folder).log.exists():
        raise RingriftError(f"{folder}: no loop has run there; use --data-dir to specify another folder")


def read_stored_state(settings: Settings) -> tuple[ClusterState, str | None]:
    """Return the state in the data folder, and the node that it belongs to if that is known.

    Raises RingriftError if no node has run there, or if one is running.
    """
    folder = NodeFolder(settings.node.data_dir.absolute())
    if is_backup(folder.root):
        return read_backup_state(folder.root), None

    # Where the state is stored depends on the node's role in the cluster.
    mode = detect_consensus_mode(folder, read_node_facts(folder)) if folder.node_state.exists() else ConsensusMode.ALONE
    if mode is ConsensusMode.FOLLOWER and not folder.state_copy.exists():
        raise RingriftError(f"{folder.root} has no copy of the cluster's state yet: start its node, or use another one")
    if mode is not ConsensusMode.ALONE:
        with lock_and_plan_recovery(folder.root) as recovery:
            return recovery.state, recovery.node
    require_data_dir(settings)

    async def read() -> ClusterState:
        async with open_stopped_node_state(settings) as consensus:
            return consensus.state

    state = asyncio.run(read())
    return state, next(iter(state.members), None)


def peek_stored_state(folder: NodeFolder) -> ClusterState:
    """Return the state of a backup or a node without locking its folder, so the node may be running.

    Raises StorageError if there is no state.
    """
    if is_backup(folder.root):
        return read_backup_state(folder.root)
    if not is_data_dir(folder.root):
        raise StorageError(
            f"{folder.root} is not the data folder of a node; use the --data-dir with which it was started"
        )
    return read_stopped_node_state(folder)[0]


def read_stored_node(settings: Settings) -> SummaryInputs:
    """Return all that the data folder says about its cluster. Raises the errors of `read_stored_state`."""
    folder = NodeFolder(settings.node.data_dir.absolute())
    state, node = read_stored_state(settings)
    settings = resolve_settings(apply_stored_node_id(settings, node), state)
    member = state.members.get(settings.node.node_id)
    inputs = StatusInputs(
        state=state,
        settings=settings,
        now=max(wall_clock(), state.now),
        games=settings.games if state.settings is not None else tuple(sorted(state.learners)) or settings.games,
        session=0 if member is None else member.session,
        withdrawn=frozenset(guest for guest, withdrawal in state.withdrawals.items() if withdrawal.reason),
    )

    ledger = None
    try:
        records = read_records(folder.root)
        ledger = read_ledger(folder.rental) if records is None else records.ledger
    except StorageError as error:
        typer.echo(f"warning: the latest costs are missing, because {error}", err=True)
    return SummaryInputs(
        state,
        settings,
        build_node_status(inputs),
        ledger,
        read_spending(folder),
        local_nodes=count_local_nodes(folder.root),
        is_backup=is_backup(folder.root),
    )
