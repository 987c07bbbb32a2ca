"""A client for a running cluster."""

import warnings
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from managers.report.status_records import NodeStatus
from p2p.api.schemas.pipeline_triggers import ExportResponse
from p2p.cli.target_node import TOKEN, call_node, parse_response, resolve_node_target
from p2p.client.experiments import ExperimentClient
from p2p.client.pipeline_actions import EXPORT_S
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.config.environment import copy_environment
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey


class Cluster:
    """Talks to any node of a cluster, given by its URL or its data folder; by default, to the one that commands use.

    `token` defaults to RINGRIFT_ADMIN_TOKEN. Calls block, and raise a RingriftError if the node is down or refuses.
    """

    def __init__(self, url: str | None = None, *, data_dir: str | Path | None = None, token: str | None = None) -> None:
        environment = {**copy_environment(), **({TOKEN: token} if token else {})}
        self._node = resolve_node_target(url, None if data_dir is None else Path(data_dir).expanduser(), environment)
        self.experiments = ExperimentClient(self._send_request)

    def status(self) -> NodeStatus:
        """The nodes, jobs and champions (docs/formats/status.md)."""
        return parse_response(NodeStatus, self._send_request("GET", "/status", None))

    def export_games(self, game: str) -> Path:
        """Collect the replay window from all machines in a folder on this node, and return that folder.

        It replaces the previous export. Warns if shards are missing; StorageError if all are.
        """
        key = ConfigKey.parse_typed(game)
        request = ("POST", "/admin/export", {"board_type": key.board_type, "num_players": key.players})
        if self._node.http is None:
            content = fetch_blocking(self._node.data_dir, *request, timeout_s=EXPORT_S)
        else:
            content = replace(self._node.http, timeout_s=EXPORT_S).request(*request)
        export = parse_response(ExportResponse, content)
        if not export.shards:
            raise StorageError("; ".join(export.problems))
        if export.problems:
            warnings.warn("; ".join(export.problems), stacklevel=2)
        return Path(export.output_path)

    def _send_request(self, method: str, path: str, body: Mapping[str, object] | None) -> bytes:
        return call_node(self._node, path, method, body)
