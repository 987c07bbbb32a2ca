"""Chooses the node that a command calls, and sends it requests through a data folder's Unix socket or over HTTP.

Precedence: `--url`, `--data-dir` (socket), the URL in the environment, the current folder (socket) if a node is running
there, port 8770 on this machine.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal, NodeUnreachable
from ringrift_core.config.environment import (
    DEFAULT_URL,
    URL,
    URL_VARIABLES,
    ConfigError,
    copy_environment,
    format_for_message,
    p2p_url,
    read_secret,
    url_conflict_warnings,
)
from ringrift_core.errors import RingriftError

if TYPE_CHECKING:
    from pydantic import BaseModel

    from p2p.client.node_http import NodeHttp
    from p2p.transport.client.node_client import NodeClient

TOKEN = "RINGRIFT_ADMIN_TOKEN"  # noqa: S105 - the name of the variable

UrlOption = Annotated[
    str | None,
    typer.Option(
        "--url",
        help="URL of the node to ask (default: RINGRIFT_P2P_URL, else the node in this folder, else port 8770 here).",
    ),
]
FolderOption = Annotated[
    Path | None, typer.Option("--data-dir", help="Ask the node that runs in this data folder, through its Unix socket.")
]
RawJsonOption = Annotated[bool, typer.Option("--json", help="Print the node's raw JSON response.")]


@dataclass(frozen=True, slots=True)
class NodeTarget:
    """The node to call: over HTTP if `http` is set, else through the socket of `data_dir`."""

    http: "NodeHttp | None" = None
    data_dir: Path = Path()

    @property
    def client(self) -> "NodeClient":
        """The client that reaches this node."""
        from p2p.transport.client.unix_socket import SocketClient

        return self.http or SocketClient(self.data_dir)


def resolve_node_target(
    url: str | None, data_dir: Path | None, environment: Mapping[str, str] | None = None
) -> NodeTarget:
    """Return the node that options and environment name.

    Raises ConfigError for an invalid URL, or if both options are given.
    """
    variables = copy_environment() if environment is None else environment
    if url is not None and data_dir is not None:
        raise ConfigError("use either --url or --data-dir, not both")
    if url is not None:
        return _build_http_target(validate_url(url), variables)
    if data_dir is not None:
        return NodeTarget(data_dir=data_dir)
    if any(variables.get(name) for name in URL_VARIABLES):
        for warning in url_conflict_warnings(variables):
            typer.echo(f"note: {warning}", err=True)
        return _build_http_target(p2p_url(variables), variables)
    from p2p.transport.socket_path import read_socket_record

    return _build_http_target(DEFAULT_URL, variables) if read_socket_record(Path()) is None else NodeTarget()


def _build_http_target(url: str, variables: Mapping[str, str]) -> NodeTarget:
    """Address the node at a URL, and warn if others could read the admin token on its way there."""
    from p2p.client.node_http import NodeHttp

    advice = "specify a running node with --url or --data-dir" if url == DEFAULT_URL else "use another --url"
    http = NodeHttp(url, read_secret(TOKEN, variables), url_advice=advice)
    if http.cleartext_token_warning:
        typer.echo(f"warning: {http.cleartext_token_warning}", err=True)
    return NodeTarget(http)


def validate_url(text: str) -> str:
    """Check the URL of `--url` and remove a slash at its end. Raises ConfigError if it is invalid."""
    try:
        return str(URL.parse(text))
    except ValueError:
        raise ConfigError(f"--url is {format_for_message(text)}; use {URL.description}") from None


def call_node(node: NodeTarget, path: str, method: str = "GET", body: Mapping[str, object] | None = None) -> bytes:
    """Send a command's request and return the response, an unparsed JSON object.

    Commands take NodeUnreachable to mean that there is no node: they exit with code 3, or work in the folder
    themselves. A node that holds its socket but does not respond therefore raises a plain RingriftError.
    """
    try:
        return node.client.request(method, path, body)
    except NodeRefusal as error:
        if node.http is None or not error.data_dir or not _is_folder_of_node(Path(error.data_dir), node.http.url):
            raise
        return call_node(NodeTarget(data_dir=Path(error.data_dir)), path, method, body)
    except NodeUnreachable as error:
        if node.http is None and not isinstance(error, NodeNotRunningError):
            raise RingriftError(str(error)) from error
        raise


def _is_folder_of_node(data_dir: Path, url: str) -> bool:
    """Whether this user owns the node in a folder, and it is the one at a URL.

    Any local user can listen on a free port and name a folder. So the folder's token is never sent there.
    """
    from urllib.parse import urlsplit

    from ringrift_core.config.address_parsing import is_loopback_host

    address = urlsplit(url)
    if not is_loopback_host(address.hostname or ""):
        return False
    try:
        config = json.loads(NodeTarget(data_dir=data_dir).client.request("GET", "/config"))
    except RingriftError, OSError:
        return False
    return bool(config["settings"]["node"]["port"] == address.port)


def call_or_read_node(node: NodeTarget, path: str) -> bytes:
    """GET a path as `call_node` does, but build the response from the node's folder if the node is stopped."""
    try:
        return call_node(node, path)
    except NodeNotRunningError:
        from managers.files.data_folders import is_data_dir

        if node.http is not None or not is_data_dir(node.data_dir):
            raise
    from p2p.cli.report.stopped_node import load_offline_node

    content = load_offline_node(node.data_dir).handle_get(path)
    typer.echo("note: no node is running, so this comes from its folder", err=True)
    return content


def parse_response[ResponseT: "BaseModel"](schema: type[ResponseT], content: bytes) -> ResponseT:
    """Parse a response as the client does. The client is imported late, so that `--help` needs no pydantic."""
    from p2p.transport.client import node_client

    return node_client.parse_response(schema, content)


def parse_json_object(content: bytes) -> dict[str, object]:
    """Parse a response of `call_node` without a schema."""
    response: dict[str, object] = json.loads(content)
    return response
