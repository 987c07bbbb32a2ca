"""Reads the status of a node, and finds out which nodes have the champion's net."""

import asyncio
import json
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from managers.cluster.download_reports import PendingNetDownload
from managers.report.status_records import NodeStatus
from p2p.client.node_http import node_http
from ringrift_core.errors import InvalidArgumentError, PreconditionError, RingriftError
from ringrift_core.game.config_key import ConfigKey

STATUS = "/status"
DISTRIBUTION_S = 300.0  # the default of RINGRIFT_DISTRIBUTION_TIMEOUT in the original service
CHECK_S = 1.0  # pause between two checks of the distribution
CHAMPION_AFFIXES = (("canonical_", ".pth"), ("ringrift_best_", ".pth"))  # prefix and suffix of a champion's file name


def status() -> dict[str, object]:
    """Return the response of GET /status (docs/formats/status.md)."""
    response: dict[str, object] = json.loads(node_http().request("GET", STATUS))
    return response


@dataclass(frozen=True, slots=True)
class NetAvailability:
    """Which nodes have a net, which of them are alive, and why it is not on the others."""

    nodes: dict[str, bool]
    alive: frozenset[str]
    reports: dict[str, PendingNetDownload]

    @property
    def live_nodes_without_net(self) -> list[str]:
        """The live nodes that do not have the net yet."""
        return [node for node, has_net in self.nodes.items() if not has_net and node in self.alive]


def check_model_availability(model: str) -> dict[str, bool]:
    """Return, by node id, whether a node has a verified copy of the champion as `canonical_<config>.pth`.

    Raises InvalidArgumentError for another name, PreconditionError if the game has no champion.
    """
    return _fetch_net_availability(model).nodes


async def wait_for_model_distribution(
    model: str,
    timeout: float = DISTRIBUTION_S,  # noqa: ASYNC109 - the documents' signature
    *,
    monotonic: Callable[[], float] = time.monotonic,
) -> None:
    """Wait until every live node has the champion's net. The TimeoutError names the nodes that do not have it."""
    deadline = monotonic() + timeout
    while True:
        availability = await asyncio.to_thread(_fetch_net_availability, model)
        if availability.nodes and not availability.live_nodes_without_net:
            return
        if monotonic() >= deadline:
            missing = ", ".join(describe_nodes_missing_net(availability.live_nodes_without_net, availability.reports))
            raise TimeoutError(f"{model} is not on all nodes after {timeout:g} s: missing on {missing}")
        await asyncio.sleep(CHECK_S)


def parse_champion_filename(model: str) -> ConfigKey:
    """Return the configuration in the file name of a production net. Raises InvalidArgumentError for other files."""
    name = model.rpartition("/")[2]
    for prefix, suffix in CHAMPION_AFFIXES:
        if name.startswith(prefix) and name.endswith(suffix):
            return ConfigKey.parse(name.removeprefix(prefix).removesuffix(suffix))
    raise InvalidArgumentError(f"{model[:100]!r} is not a production net; use a name such as canonical_hex8_2p.pth")


def _fetch_net_availability(model: str) -> NetAvailability:
    key = parse_champion_filename(model)
    node_status = node_http().get(STATUS, NodeStatus)
    champion = node_status.champions.get(str(key))
    if champion is None:
        raise PreconditionError(f"{key} has no champion")
    installs = node_status.model_distribution.get(champion.sha256)
    if installs is None:
        raise RingriftError(
            f"the node does not yet report which nodes have the new champion {champion.sha256[:16]}; try again"
        )
    nodes = {**dict.fromkeys(installs.nodes, True), **dict.fromkeys(installs.missing, False)}
    return NetAvailability(nodes, frozenset((node_status.node_id, *node_status.alive_peers)), installs.awaited)


def describe_nodes_missing_net(nodes: Iterable[str], reports: Mapping[str, PendingNetDownload]) -> list[str]:
    """Name each node that lacks a net, followed by its report on the download if it has sent one."""
    return [f"{node} ({reports[node]})" if node in reports else node for node in nodes]
