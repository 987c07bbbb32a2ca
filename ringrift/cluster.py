"""A client for a running cluster."""

import warnings
from pathlib import Path

from managers.report.status_records import NodeStatus
from p2p.api.schemas.pipeline_triggers import EXPORT_S, ExportResponse
from p2p.cli.target_node import TOKEN, resolve_node_target
from p2p.client.experiments import ExperimentClient
from ringrift_core.config.environment import copy_environment
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey


class Cluster:
    """Talks to any node of a cluster, given by its URL or its data folder; by default, to the one that commands use.

    `token` defaults to RINGRIFT_ADMIN_TOKEN. Calls block, and raise a RingriftError if the node is down or refuses.
    """

    def __init__(self, url: str | None = None, *, data_dir: str | Path | None = None, token: str | None = None) -> None:
        environment = dict(copy_environment())
        if token:
            environment[TOKEN] = token
        folder = None if data_dir is None else Path(data_dir).expanduser()
        self._client = resolve_node_target(url, folder, environment).client
        self.experiments = ExperimentClient(self._client.request)

    def status(self) -> NodeStatus:
        """Return the nodes, jobs and champions (docs/formats/status.md)."""
        return self._client.get("/status", NodeStatus)

    def export_games(self, game: str) -> Path:
        """Collect the replay window from all machines in a folder on this node, and return that folder.

        It replaces the previous export. Warns if shards are missing. Raises StorageError if all are.
        """
        key = ConfigKey.parse_typed(game)
        body = {"board_type": key.board_type, "num_players": key.players}
        export = self._client.with_timeout(EXPORT_S).post("/admin/export", ExportResponse, body)
        if not export.shards:
            raise StorageError("; ".join(export.problems))
        if export.problems:
            warnings.warn("; ".join(export.problems), stacklevel=2)
        return Path(export.output_path)
