"""Defines the `node` section of the settings: the name, folders, addresses and peers of this machine."""

import platform
import re
from pathlib import Path
from typing import Annotated, Self

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, model_validator
from pydantic.config import JsonDict

from ringrift_core.config import address_parsing
from ringrift_core.config.address_parsing import NODE_PORT, parse_address, parse_listen_host
from ringrift_core.config.environment import PORT_MAX, format_for_message
from ringrift_core.config.field_types import File, Folder
from ringrift_core.config.section_base import SettingsSection, parse_list

PEERS_MAX = 256  # addresses to contact at the start; gossip provides those of the other nodes
NODE_NAME = "[A-Za-z0-9][A-Za-z0-9._-]{0,63}"  # safe in file names and addresses


def default_node_id() -> str:
    """The name of this machine, made valid as the name of a node."""
    name = re.sub("[^A-Za-z0-9._-]", "-", platform.node())[:64].lstrip("._-")
    return name or "node"


def validate_peers(value: object, info: ValidationInfo) -> object:
    """Normalize peers to distinct HOST:PORT. Raises ValueError for an `https://` URL if this node has no TLS."""
    texts = (value,) if isinstance(value, str) else parse_list(value)
    if not isinstance(texts, tuple | list):
        return texts
    for text in texts:
        if not isinstance(text, str):
            shown = format_for_message(text)
            raise ValueError(  # noqa: TRY004 - pydantic reports this one
                f"{shown} is not an address; use HOST:PORT in quotes, for example '10.0.0.1:{NODE_PORT}'"
            )
        if "https:" in text.lower() and info.data.get("tls_cert") is None:
            shown = format_for_message(text)
            raise ValueError(f"{shown} needs TLS, which is off on this node; use http://, or set tls_cert and tls_key")
    return address_parsing.parse_peers(texts)


def split_hosts(value: object) -> object:
    """Host names from a list, or from a string with commas or spaces."""
    return address_parsing.split_list(value) if isinstance(value, str) else parse_list(value)


FILE_OR_NULL: JsonDict = {"allowed": "a file or null"}
Host = Annotated[
    str, AfterValidator(parse_listen_host), Field(json_schema_extra={"allowed": "a host name or an IP address"})
]
Address = Annotated[
    str, AfterValidator(parse_address), Field(json_schema_extra={"allowed": "HOST:PORT such as 10.0.0.1:8770"})
]


class NodeSettings(SettingsSection):
    """This machine."""

    node_id: str = Field(
        default_factory=default_node_id,
        pattern=f"^{NODE_NAME}$",
        description="name of this node; defaults to the machine name",
        json_schema_extra={"allowed": "up to 64 letters, digits, `.`, `_`, `-`"},
    )
    data_dir: Folder = Field(default=Path(), description="folder with `models/`, `data/` and `logs/`")
    cores: int | None = Field(
        default=None, ge=1, le=4096, description="cores that jobs may use; null: all that are available to this node"
    )
    disk_floor_gb: float = Field(default=2, ge=0, le=1e6, description="minimum free disk space for starting jobs")
    disable_local_tasks: bool = Field(default=False, description="coordinate and monitor, but start no jobs here")
    coordinator: bool = Field(
        default=False, description="run no jobs on this node, and prefer it as a voter in leader elections"
    )
    metrics_port: int = Field(default=9090, ge=0, le=65_535, description="port for metrics and `/health`; 0: none")
    health_port: int = Field(default=8780, ge=0, le=65_535, description="additional port for `/health`; 0: none")
    admin_token_file: File | None = Field(
        default=None,
        description="file with the admin token, which authorizes changes; `RINGRIFT_ADMIN_TOKEN` takes precedence",
        json_schema_extra=FILE_OR_NULL,
    )
    cluster_token_file: File | None = Field(
        default=None,
        description="file with the token that nodes need to join; `RINGRIFT_CLUSTER_AUTH_TOKEN` takes precedence",
        json_schema_extra=FILE_OR_NULL,
    )
    tls_cert: File | None = Field(
        default=None,
        description="PEM file of the certificates that this node presents (its own first) and trusts; null: plain HTTP",
        json_schema_extra=FILE_OR_NULL,
    )
    tls_key: File | None = Field(
        default=None, description="unencrypted PEM key for `tls_cert`", json_schema_extra=FILE_OR_NULL
    )

    host: Host = Field(default="127.0.0.1", description="address to listen on; 0.0.0.0: all addresses")
    port: int = Field(
        default=NODE_PORT,
        ge=0,
        le=PORT_MAX,
        description="node port; 0: no port (`ringrift-p2p`: any free port)",
    )
    peers: Annotated[tuple[Address, ...], BeforeValidator(validate_peers)] = Field(
        default=(),
        max_length=PEERS_MAX,
        description="nodes to contact to join the cluster; none: a single-node cluster",
        json_schema_extra={"allowed": f"up to {PEERS_MAX} addresses or URLs, such as [10.0.0.1:8770, gpu-2]"},
    )
    advertise: Address | None = Field(
        default=None, description="address at which other nodes reach this one; null: determined by the node"
    )
    public_url: Annotated[str, AfterValidator(address_parsing.parse_public_url)] | None = Field(
        default=None,
        description="URL of a web server in front of this node; if set, local users also need a token; null: none",
        json_schema_extra={"allowed": "a URL such as https://example.org/games/, or null"},
    )
    allowed_hosts: Annotated[tuple[Host, ...], BeforeValidator(split_hosts)] = Field(
        default=(),
        max_length=PEERS_MAX,
        description="other host names by which clients reach this node, such as that of a Kubernetes Service",
        json_schema_extra={"allowed": "host names without ports, such as [ringrift, ringrift.example.org]"},
    )
    bootstrap_expect: int | None = Field(
        default=None,
        ge=1,
        le=PEERS_MAX + 1,
        description="number of nodes that must agree before a cluster is formed; null: a majority of the "
        "peers and this node",
    )
    spot: bool = Field(default=False, description="this machine may be reclaimed, so it votes only as a last resort")
    non_voter: bool = Field(
        default=False, description="only join an existing cluster, and never vote; for nodes with a temporary folder"
    )
    forget_after_hours: float = Field(
        default=168, ge=0, le=1e6, description="time out of contact after which the leader removes a node; 0: never"
    )
    forget_spot_after_hours: float = Field(
        default=24, ge=0, le=1e6, description="like `forget_after_hours`, for spot nodes"
    )
    swim_enabled: bool = Field(
        default=True, description="take part in gossip; otherwise this node reports only to the leader"
    )
    raft_enabled: bool = Field(default=True, description="use Raft for consensus; false is allowed only without peers")

    @property
    def runs_jobs(self) -> bool:
        """True when this node starts jobs on its machine."""
        return not (self.disable_local_tasks or self.coordinator)

    @model_validator(mode="after")
    def _check_tls_pair(self) -> Self:
        if (self.tls_cert is None) != (self.tls_key is None):
            raise ValueError("set both tls_cert and tls_key, or neither")
        return self

    @model_validator(mode="after")
    def _check_peers_have_raft(self) -> Self:
        if self.peers and not self.raft_enabled:
            raise ValueError("raft_enabled is false, but peers are set; set it to true, or remove the peers")
        return self
