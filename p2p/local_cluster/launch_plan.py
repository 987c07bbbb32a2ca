"""Plans a local cluster: the nodes with their addresses, folders and command lines. Pure.

A plan contains no secrets, because every user of the machine can see command lines; tokens are passed as files.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from managers.files.data_folders import local_node_name
from ringrift_core.config.environment import PORT_MAX, ConfigError
from ringrift_core.config.node_section import NodeSettings

NODES_MAX = 64
THREADS_MAX = 256  # the largest value that `training.bootstrap_threads` accepts
PORT_STEP = 10  # distance between the ports of two nodes that share an address
TOKEN_NAME = "cluster.token"  # noqa: S105 - the name of the file
CERT_NAME = "cluster.pem"
KEY_NAME = "cluster.key"
LOG_NAME = "node.log"
# Settings that the plan sets for each node, each with the option to use instead of `--set` ("" if there is none).
PER_NODE_SETTINGS = (
    ("node.node_id", ""),
    ("node.peers", "--nodes"),
    ("node.host", ""),
    ("node.port", "--port"),
    ("node.advertise", ""),
    ("node.data_dir", "--data-dir"),
    ("node.cluster_token_file", ""),
    ("node.admin_token_file", ""),
    ("node.tls_cert", "--tls"),
    ("node.tls_key", "--tls"),
)
REPLACED_SETTINGS = (  # `build_node_arguments` sets these whatever a settings file says
    "node.node_id",
    "node.peers",
    "node.host",
    "node.advertise",
    "node.cluster_token_file",
    "training.bootstrap_threads",
)


@dataclass(frozen=True, slots=True)
class NodeLaunchPlan:
    """One node of the cluster."""

    name: str
    host: str
    port: int
    cores: int  # cores for the node's jobs; with 0 it runs none
    cores_of_all: int  # cores for the jobs of all nodes together
    folder: Path
    peers: tuple[str, ...]  # addresses of all nodes, its own too
    token_file: Path
    metrics_port: int  # 0: none
    health_port: int  # 0: none
    tls: tuple[Path, Path] | None = None  # certificate and key; None: plain HTTP
    gpus: str | None = None  # its CUDA_VISIBLE_DEVICES; None: inherited, so that it can report a broken driver

    @property
    def address(self) -> str:
        """HOST:PORT of the node."""
        return f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        """The base URL for requests to the node."""
        return f"{'http' if self.tls is None else 'https'}://{self.address}"

    @property
    def log_path(self) -> Path:
        """The log of its output."""
        return self.folder / "logs" / LOG_NAME


@dataclass(frozen=True, slots=True)
class SharedNodeOptions:
    """Options of `up` that are passed on to every node."""

    profile: str | None = None
    config: Path | None = None
    games: tuple[str, ...] | None = None
    assignments: Mapping[str, str] | None = None  # the unparsed values of `--set`, by setting path


def plan_nodes(
    node: NodeSettings, nodes: int, cores: int, *, many_hosts: bool, tls: bool = False
) -> tuple[NodeLaunchPlan, ...]:
    """Plan the nodes of a cluster in the folder `node.data_dir`, which share `cores`.

    `many_hosts` says that all of 127.0.0.0/8 is this machine, as on Linux. Then each node has its own address, and all
    use the port `node.port`. Otherwise they have different ports from `node.port` on. Raises ConfigError if that port
    is 0 or too high.
    """
    folder = node.data_dir.absolute()
    if many_hosts:
        addresses = [(f"127.0.0.{number + 1}", node.port) for number in range(nodes)]
    else:
        addresses = [("127.0.0.1", node.port + PORT_STEP * number) for number in range(nodes)]
    if node.port < 1 or addresses[-1][1] > PORT_MAX:
        raise ConfigError(
            f"not enough valid ports from {node.port} upward for {nodes} nodes; use a --port from 1 to "
            f"{PORT_MAX - PORT_STEP * nodes}"
        )

    peers = tuple(f"{host}:{port}" for host, port in addresses)
    cores_each, spare_cores = divmod(cores, nodes)
    return tuple(
        NodeLaunchPlan(
            name=local_node_name(number + 1),
            host=host,
            port=port,
            cores=cores_each + (number < spare_cores),
            cores_of_all=cores,
            folder=folder / local_node_name(number + 1),
            peers=peers,
            token_file=folder / TOKEN_NAME,
            metrics_port=0 if number else node.metrics_port,
            health_port=0 if number else node.health_port,
            tls=(folder / CERT_NAME, folder / KEY_NAME) if tls else None,
        )
        for number, (host, port) in enumerate(addresses)
    )


def assign_gpus(plans: Sequence[NodeLaunchPlan], gpus: Sequence[str]) -> tuple[NodeLaunchPlan, ...]:
    """Give each GPU to one node that runs jobs. Nodes that shared a GPU would each start a job that fills it."""
    if not gpus:
        return tuple(plans)
    workers = sum(plan.cores > 0 for plan in plans)  # they come first
    return tuple(
        replace(plan, gpus=",".join(gpus[number::workers] if plan.cores else ())) for number, plan in enumerate(plans)
    )


def build_node_arguments(plan: NodeLaunchPlan, shared: SharedNodeOptions) -> list[str]:
    """The arguments of `ringrift-p2p` for a node."""
    options = {
        "--node-id": plan.name,
        "--peers": ",".join(plan.peers),
        "--host": plan.host,
        "--port": str(plan.port),
        "--data-dir": str(plan.folder),
        "--profile": shared.profile,
        "--config": None if shared.config is None else str(shared.config.absolute()),
        "--game": None if shared.games is None else ",".join(shared.games),
        "--tls-cert": None if plan.tls is None else str(plan.tls[0]),
        "--tls-key": None if plan.tls is None else str(plan.tls[1]),
    }
    node_settings = {
        "node.cluster_token_file": json.dumps(str(plan.token_file)),  # JSON strings are valid YAML
        "node.advertise": "null",  # an address in node.conf belongs to the machine's own node
        "node.metrics_port": str(plan.metrics_port),
        "node.health_port": str(plan.health_port),
        **({"node.cores": str(plan.cores)} if plan.cores else {"node.disable_local_tasks": "true"}),
    }
    # The first training run may use all cores, because the other nodes are idle then.
    threads = {"training.bootstrap_threads": str(min(plan.cores_of_all, THREADS_MAX))}
    assignments = {**threads, **(shared.assignments or {}), **node_settings}
    if not plan.cores:
        assignments.pop("node.cores", None)

    argv = [arg for name, value in options.items() if value is not None for arg in (name, value)]
    return argv + [arg for path, value in assignments.items() for arg in ("--set", f"{path}={value}")]


def parse_setting_overrides(texts: Sequence[str]) -> dict[str, str]:
    """Split the assignments of `--set` into values by path; ConfigError for settings that the plan sets itself."""
    values = {}
    for text in texts:
        path, _, value = text.partition("=")
        values[path.strip()] = value
    for path, option in PER_NODE_SETTINGS:
        if path in values:
            raise ConfigError(f"{path} is set separately for each node; {f'use {option}' if option else 'remove it'}")
    return values
