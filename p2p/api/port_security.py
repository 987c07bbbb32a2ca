"""Loads what protects a node's ports: its tokens, its TLS files and the host names that it accepts."""

import ssl
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from managers.runtime.condition import Condition
from p2p.api.auth_middleware import AuthDependencies
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.browser_sessions import BrowserSessions
from p2p.auth.expiry_warnings import check_certificate_expiry
from p2p.auth.request_signatures import RequestVerifier
from p2p.auth.secret_reloader import SecretReloader, ignored_file_conditions
from p2p.auth.token_credentials import ADMIN_VARIABLE, Credentials, folder_token_path, load_credentials
from p2p.transport.request_source import normalize_address
from p2p.transport.server.cross_site import parse_public_origin
from p2p.transport.server.refusal_log import RefusalLog
from p2p.transport.tls.certificate_reloading import ReloadingTlsContexts
from p2p.transport.tls.contexts import plain_http_warning
from p2p.transport.tls.key_pins import create_node_key_context
from p2p.transport.tls.pin_file import load_pins
from ringrift_core.config.address_parsing import is_loopback_host
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings, default_node_id


@dataclass(frozen=True, slots=True)
class ListenerSecurity:
    """What protects a node's ports."""

    credentials: Credentials
    tls: ssl.SSLContext | None
    allowed_hosts: frozenset[str]  # the names that a request's `Host` may have
    warning: str | None  # a warning about the setup, to be shown to the user
    client_tls: ssl.SSLContext | None = None  # verifies the certificates of other nodes; None: plain HTTP
    public_url: str | None = None
    reloader: SecretReloader = field(default_factory=SecretReloader)  # reloads the tokens and both TLS contexts
    tls_files: ReloadingTlsContexts | None = None
    token_folder: Path | None = None  # the data folder, if the admin token in it is this node's

    def tls_and_reload_problems(self, node: str, now: float) -> Iterator[Condition]:
        """Yield a condition for each secret file that is unreadable or ignored, and each expiring certificate."""
        yield from self.reloader.failure_conditions(node)
        yield from ignored_file_conditions(self.credentials, node)
        if self.tls_files is not None:
            yield from check_certificate_expiry(self.tls_files.chain, now, node)

    def build_auth_context(
        self,
        wall: Callable[[], float],
        monotonic: Callable[[], float],
        *,
        verifier: RequestVerifier | None = None,
        epoch: Callable[[], int] = lambda: 0,
        cluster: ClusterTokenVerifier | None = None,
    ) -> AuthDependencies:
        """Build the dependencies of the auth middleware.

        `wall` returns unix seconds. Without a `verifier`, signed requests are refused. `cluster` checks the tokens of
        the cluster. Without it, only the tokens of this node are accepted.
        """
        return AuthDependencies(
            credentials=self.credentials,
            sessions=BrowserSessions(),
            refusals=RefusalLog(monotonic),
            names=self.allowed_hosts,
            wall=wall,
            monotonic=monotonic,
            verifier=verifier,
            epoch=epoch,
            cluster=cluster or ClusterTokenVerifier(),
            public_url=self.public_url,
            token_folder=self.token_folder,
        )


def load_listener_security(node: NodeSettings, environment: Mapping[str, str]) -> ListenerSecurity:
    """Load a node's tokens, TLS contexts and allowed hosts.

    Raises ConfigError if the settings are invalid, or if other machines can reach a node that has no admin token.
    """
    credentials = Credentials()
    reloader = SecretReloader()
    token_files = [path for path in (node.admin_token_file, node.cluster_token_file) if path is not None]
    reloader.watch_files("token file", token_files, lambda: credentials.replace(load_credentials(node, environment)))
    if credentials.admin is None and not is_loopback_host(node.host):
        raise ConfigError(
            f"node.host is {node.host}, which other machines can reach, but no admin token is set: set "
            f"{ADMIN_VARIABLE} (or node.admin_token_file), or listen on 127.0.0.1"
        )
    if credentials.admin is None and node.public_url is not None:
        raise ConfigError(
            f"node.public_url is set, so everyone needs a token, but no admin token is set: set {ADMIN_VARIABLE} "
            "(or node.admin_token_file)"
        )

    # TLS is on if the node has a configured certificate, or if it has joined with pinned keys.
    tls: ssl.SSLContext | None = None
    client_tls: ssl.SSLContext | None = None
    tls_files = None
    hosts = list_allowed_hosts(node)
    if node.tls_cert is not None and node.tls_key is not None:
        tls_files = ReloadingTlsContexts(reloader, (node.tls_cert, node.tls_key), hosts=hosts)
        tls = tls_files.server
        client_tls = tls_files.client
    elif load_pins(node.data_dir) is not None:
        client_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts no CA, so only pins verify other nodes
    if client_tls is not None:
        tls = create_node_key_context(node.data_dir, tls)

    is_folder_token_implicit = credentials.admin is None and credentials.spending is not None
    uses_folder_token = is_folder_token_implicit or node.admin_token_file == folder_token_path(node.data_dir)
    warning = plain_http_warning(node.host, tls=tls is not None, token=credentials.admin is not None)
    return ListenerSecurity(
        credentials=credentials,
        tls=tls,
        allowed_hosts=hosts,
        warning=warning,
        client_tls=client_tls,
        public_url=node.public_url,
        reloader=reloader,
        tls_files=tls_files,
        token_folder=node.data_dir.absolute() if uses_folder_token else None,
    )


def list_allowed_hosts(node: NodeSettings) -> frozenset[str]:
    """Return the names accepted in `Host`, besides loopback and IP addresses.

    The names include this node's fully qualified name, if that appears in its list of peers.
    """
    names = {node.node_id, default_node_id(), node.host.strip("[]"), *node.allowed_hosts}
    prefixes = (f"{node.node_id.lower()}.", f"{default_node_id().lower()}.")
    names.update(peer.rpartition(":")[0] for peer in node.peers if peer.lower().startswith(prefixes))
    if node.advertise is not None:
        names.add(node.advertise.rpartition(":")[0].strip("[]"))
    if (public_origin := parse_public_origin(node.public_url)) is not None:
        _, public_host = public_origin
        names.add(public_host.name)
    return frozenset(normalize_address(name.lower()) for name in names)
