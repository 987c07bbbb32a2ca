"""Probes of a node: ports, tokens, lock, and the process that runs in its folder. They only collect facts."""

import errno
import fcntl
import json
import os
import socket
from collections.abc import Mapping
from pathlib import Path

import psutil
from pydantic import ValidationError

from managers.log.disk import LOCK
from managers.report.diagnostics.gpu_problems import describe_gpu
from managers.report.diagnostics.problems import own_conditions
from managers.report.status_records import NodeStatus
from managers.runtime.condition import ConditionType, join_clauses
from p2p.auth.expiry_warnings import check_certificate_expiry
from p2p.auth.private_files import can_remove_group_access, is_exposed_to_others
from p2p.auth.secret_reloader import SecretReloader
from p2p.auth.token_credentials import find_token_conflicts
from p2p.doctor.facts import ListenHostAndTlsFacts, PortFacts, PortState, RunningNodeFacts, TokenFacts
from p2p.transport.client.errors import NodeNotRunningError
from p2p.transport.client.unix_socket import fetch_blocking
from p2p.transport.socket_path import read_socket_record
from p2p.transport.tls.certificate_reloading import ReloadingTlsContexts
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import read_bounded
from ringrift_core.system.wall_clock import wall_clock

RESPONSE_S = 5.0
TOKEN_BYTES_MAX = 4096
FILES = ("admin_token_file", "cluster_token_file", "tls_cert", "tls_key")  # settings of a node that name files
VARIABLES = {"admin": "RINGRIFT_ADMIN_TOKEN", "cluster": "RINGRIFT_CLUSTER_AUTH_TOKEN"}
REFUSALS: Mapping[int, PortState] = {errno.EADDRINUSE: "taken", errno.EACCES: "forbidden", errno.EPERM: "forbidden"}


def is_folder_locked(log: Path) -> bool:
    """Whether a process has locked a folder; tests that with a shared lock, which is released at once."""
    try:
        handle = os.open(log / LOCK, os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    finally:
        os.close(handle)
    return False


def probe_running_node(folder: Path) -> tuple[RunningNodeFacts, float | None]:
    """Return the facts about the node that runs in a folder, and the seconds by which our clock is ahead."""
    record = read_socket_record(folder)
    if record is None:
        problem = "it has not published its address; it is starting or stopping, or a command is using the folder"
        return RunningNodeFacts(trouble=problem), None
    facts = RunningNodeFacts(pid=record.pid)
    try:
        health = _parse_json_object(fetch_blocking(folder, "GET", "/health", timeout_s=RESPONSE_S))
        status = _parse_json_object(fetch_blocking(folder, "GET", "/status", timeout_s=RESPONSE_S))
    except NodeNotRunningError:
        return facts.model_copy(update={"trouble": "nothing is listening on its socket"}), None
    except RingriftError as error:
        return facts.model_copy(update={"trouble": str(error)}), None

    reasons = [str(reason) for name in ("reasons", "degraded") for reason in _list_or_empty(health.get(name))]
    facts = facts.model_copy(
        update={
            "node_id": str(status.get("node_id") or status.get("node") or ""),
            "health": str(health.get("status", "")),
            "reasons": tuple(reasons),
            "cluster": str(status.get("cluster_id") or ""),
            "waits": str(status.get("waits_for") or ""),
            **extract_status_facts(status),
        }
    )
    ahead_s = status.get("clock_apart_s")
    return facts, float(ahead_s) if isinstance(ahead_s, int | float) else None


def extract_status_facts(status: Mapping[str, object]) -> Mapping[str, object]:
    """Return the GPUs and conditions of RunningNodeFacts. A node that is still joining reports neither."""
    try:
        node_status = NodeStatus.model_validate(status)
    except ValidationError:
        return {}
    devices = {
        node_status.node_id: node_status.self.gpus,
        **{peer.node_id: peer.gpu_devices for peer in node_status.peers},
    }
    conflicts = own_conditions(node_status, ConditionType.SETTINGS_CONFLICT)
    gpu_conditions = own_conditions(node_status, ConditionType.GPU_DEGRADED)
    return {
        "gpus": {node: tuple(map(describe_gpu, gpus)) for node, gpus in devices.items() if gpus},
        "gpu_conditions": tuple(condition.message for condition in gpu_conditions),
        "settings_conflicts": {
            conflict.message: join_clauses(conflict.detail, conflict.remedy) for conflict in conflicts
        },
    }


def adopt_running_node_settings(settings: Settings, folder: Path, pid: int) -> Settings:
    """Replace the section `node` of the settings with that of the running node; unchanged if that is not available.

    Files that it names relative to its working directory are made absolute. RingriftError if it does not respond.
    """
    content = _parse_json_object(fetch_blocking(folder, "GET", "/config", timeout_s=RESPONSE_S))
    try:
        section = _get_section(_get_section(content, "settings"), "node")
        if "node_id" not in section:
            return settings
        values = {name: tuple(value) if isinstance(value, list) else value for name, value in section.items()}
        node = NodeSettings.model_validate(values)
        working_dir = Path(psutil.Process(pid).cwd())
    except ValidationError, psutil.Error, OSError:
        return settings
    absolute_paths = {name: working_dir / path for name in FILES if (path := getattr(node, name)) is not None}
    return settings.model_copy(update={"node": node.model_copy(update=absolute_paths)})


def probe_ports(settings: Settings, pid: int | None) -> tuple[PortFacts, ...]:
    """Test the ports that a node is set to use; `pid` is the running node, whose ports count as its own."""
    node = settings.node
    ports = {"port": node.port, "metrics_port": node.metrics_port, "health_port": node.health_port}
    port_facts = []
    for name, port in ports.items():
        if port:
            state = _probe_port_state(node.host, port)
            facts = PortFacts(setting=f"node.{name}", host=node.host, port=port, state=state)
            port_facts.append(_add_port_owner(facts, pid) if facts.state == "taken" else facts)
    return tuple(port_facts)


def _probe_port_state(host: str, port: int) -> PortState:
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
            probe.listen(1)
    except OSError as error:
        return REFUSALS.get(error.errno or 0, "elsewhere")
    return "free"


def _add_port_owner(facts: PortFacts, pid: int | None) -> PortFacts:
    """Add which process listens on a port, if this user may see it."""
    try:
        listeners = {
            connection.pid for connection in psutil.net_connections("tcp")
            if connection.status == psutil.CONN_LISTEN and connection.laddr and connection.laddr.port == facts.port
        }  # fmt: skip
        if pid is not None and pid in listeners:
            return facts.model_copy(update={"state": "ours"})
        owner_pid = next((listener for listener in listeners if listener is not None), None)
        if owner_pid is None:
            return facts
        return facts.model_copy(update={"by": f"process {owner_pid}, {psutil.Process(owner_pid).name()}"})
    except psutil.Error, OSError:
        return facts


def probe_tokens(settings: Settings, environment: Mapping[str, str]) -> tuple[TokenFacts, ...]:
    """The tokens of a node; a variable takes precedence over a file."""
    files = (("admin", settings.node.admin_token_file), ("cluster", settings.node.cluster_token_file))
    return tuple(_probe_token(name, path, settings.node.data_dir, environment) for name, path in files)


def _probe_token(name: str, path: Path | None, data_dir: Path, environment: Mapping[str, str]) -> TokenFacts:
    secret = environment.get(VARIABLES[name])
    if secret:
        conflict = "".join(find_token_conflicts({VARIABLES[name]: path}, environment))
        return TokenFacts.model_validate(
            {"name": name, "source": VARIABLES[name], "chars": len(secret.strip()), "conflict": conflict}
        )
    if path is None:
        return TokenFacts.model_validate({"name": name})
    facts = TokenFacts.model_validate({"name": name, "source": str(path)})
    try:
        exposed = is_exposed_to_others(path) and not can_remove_group_access(path, data_dir)
        chars = len(read_bounded(path, TOKEN_BYTES_MAX).strip())
    except OSError as error:
        return facts.model_copy(update={"trouble": f"cannot be read ({error.strerror})"})
    except StorageError as error:
        return facts.model_copy(update={"trouble": error.problem})
    return facts.model_copy(update={"chars": chars, "readable_by_others": exposed})


def probe_host_and_tls(settings: Settings) -> ListenHostAndTlsFacts:
    """The address that the node would listen on, and whether its certificate can be used."""
    host = settings.node.host
    cert = settings.node.tls_cert
    key = settings.node.tls_key
    if cert is None or key is None:
        return ListenHostAndTlsFacts(host=host)
    try:
        chain = ReloadingTlsContexts(SecretReloader(), (cert, key)).chain
    except ConfigError as error:
        return ListenHostAndTlsFacts(host=host, tls=True, tls_trouble=f"cannot be used: {error}")
    return ListenHostAndTlsFacts(
        host=host,
        tls=True,
        valid_until=min(certificate.not_after for certificate in chain),
        conditions=tuple(check_certificate_expiry(chain, wall_clock())),
    )


def _parse_json_object(content: bytes) -> dict[str, object]:
    try:
        document = json.loads(content)
    except ValueError, RecursionError:
        document = None
    if not isinstance(document, dict):
        raise RingriftError("it sent a response that this version does not understand; restart it")
    return document


def _get_section(content: Mapping[str, object], name: str) -> Mapping[str, object]:
    section = content.get(name)
    return section if isinstance(section, dict) else {}


def _list_or_empty(value: object) -> list[object]:
    return value if isinstance(value, list) else []
