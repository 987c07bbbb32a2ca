"""NET_RETENTION: deletes nets and saved training states that are no longer needed, so that a node can train for months.

Every training run makes a net, and every node that plays with it fetches it. The state keeps its record of a net after
the file is deleted. net_eviction.py chooses which nets to delete.
"""

import asyncio
import logging
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from managers.local_node import LocalNode
from managers.runtime.clock import machine_lag_s
from managers.runtime.every import periodic_service
from p2p.exchange.retention.net_eviction import choose_evicted_nets
from p2p.exchange.retention.shard_retention import DEADLINE_S, GAME_RETENTION, disk_shortage_bytes
from p2p.exchange.transfer.partial_downloads import SUFFIX
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry, Stage
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, STATE_FILE
from ringrift_core.units import GB

POLL_S = 60.0
PASS_S = 600.0
ENDED_RUNS_BYTES = 500_000_000  # space for the weights of ended trainings; one huge run leaves 1 GB
STALLED_S = 600.0  # a download may be deleted after this long without a new chunk
NET_RETENTION = replace(GAME_RETENTION, name="net_retention", title="Deleting old nets")

logger = logging.getLogger(__name__)


class NetRetention:
    """Keeps the nets of one node within their quota."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._registry = ModelRegistry(node.folder.models)
        self._duty = node.duties.register(NET_RETENTION, DEADLINE_S)
        self.service = periodic_service("NET_RETENTION", POLL_S, self._run_pass, timeout_s=PASS_S)

    async def _run_pass(self) -> None:
        with self._duty.track_attempt():
            await asyncio.to_thread(self.delete_unneeded)

    def delete_unneeded(self) -> int:
        """Delete the oldest nets beyond the quota, and more if the disk is nearly full, and return how many."""
        node = self._node
        self._delete_old_run_weights()
        if disk_shortage_bytes(node) > 0:
            self._delete_stalled_downloads()

        net_sizes = self._list_deletable_nets()
        quota = int(node.settings.exchange.nets_gb * GB)
        evicted_nets = choose_evicted_nets(node.state, node.name, net_sizes, quota, disk_shortage_bytes(node))
        deleted = sum(map(self._registry.remove, evicted_nets))
        if deleted:
            logger.info("NET_RETENTION: deleted %d old nets that are no longer needed", deleted)
        return deleted

    def _list_deletable_nets(self) -> dict[str, int]:
        """Return the sizes of the nets that the registry can delete, oldest first."""
        versions = (net for game in self._node.state.learners for net in self._registry.versions(ConfigKey.parse(game)))
        ordered = sorted(versions, key=lambda net: net.registered_at)
        return {net.sha256: net.size_bytes for net in ordered if net.stage is not Stage.PRODUCTION}

    def _delete_old_run_weights(self) -> None:
        """Delete the weights of all but the latest ended trainings. Their losses and settings stay."""
        folder = self._node.folder
        finished = self._node.state.jobs.finished
        runs = (folder.run(path.name) for path in folder.jobs.glob("*") if path.name in finished)
        with suppress(FileNotFoundError):  # the job manager is removing a folder; the next pass continues
            files = [path for run in runs for name in (STATE_FILE, CANDIDATE_FILE) for path in run.rglob(name)]
            left_bytes = ENDED_RUNS_BYTES
            for path in sorted(files, key=_modified_at, reverse=True):
                left_bytes -= path.stat().st_size
                if left_bytes < 0:
                    path.unlink()

    def _delete_stalled_downloads(self) -> None:
        machine_time = self._node.clock() - machine_lag_s(self._node.clock)
        for folder in (self._node.folder.incoming, self._node.folder.incoming_nets):
            for path in folder.glob(f"*{SUFFIX}"):
                with suppress(FileNotFoundError):  # it has just been completed
                    if machine_time - _modified_at(path) > STALLED_S:
                        path.unlink()


def _modified_at(path: Path) -> float:
    return path.stat().st_mtime
