"""ServeCredentials: the certificate and tokens of a server, kept up to date with their files."""

from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

from managers.runtime.condition import Condition
from p2p.auth.expiry_warnings import check_certificate_expiry
from p2p.auth.secret_reloader import SecretReloader, ignored_file_conditions
from p2p.auth.token_credentials import CLUSTER_VARIABLE, Credentials, find_token_conflicts, load_cluster_tokens
from p2p.serve.admission import CallerTokens, ServeRequestGuard
from p2p.serve.options import ServeOptions
from p2p.transport.tls.certificate_reloading import ReloadingTlsContexts
from p2p.transport.tls.contexts import create_server_context


class ServeCredentials:
    """The certificate and tokens of a server.

    The constructor reads their files and may raise ConfigError. `reloader` reads them again while it runs.
    """

    def __init__(self, options: ServeOptions, environment: Mapping[str, str]) -> None:
        self.reloader = SecretReloader()
        self.credentials = Credentials()  # for the followed cluster
        uses_tls = options.tls is not None or any(url.scheme == "https" for url in options.node_urls)
        load_server_tls = partial(create_server_context, prefix="--tls-")
        tls_contexts = ReloadingTlsContexts(self.reloader, options.tls, load_server_tls) if uses_tls else None
        self._files = tls_contexts
        self.tls = tls_contexts.server if tls_contexts and options.tls else None
        self.trust = tls_contexts.client if tls_contexts else None

        token_path = options.cluster_token_file

        def load() -> None:
            tokens = load_cluster_tokens("--cluster-token-file", token_path, environment)
            conflicts = find_token_conflicts({CLUSTER_VARIABLE: token_path}, environment)
            self.credentials.replace(Credentials(cluster=next(iter(tokens), None), conflicts=conflicts))

        if options.node_urls:
            self.reloader.watch_files("cluster token file", [] if token_path is None else [token_path], load)

    def watch_token_file(self, path: Path, guard: ServeRequestGuard) -> None:
        """Admit the callers that a file lists, now and whenever it changes."""

        def load() -> None:
            guard.tokens = CallerTokens(path)

        self.reloader.watch_files("token file", [path], load)

    def conditions(self, now: float) -> Iterator[Condition]:
        """Yield conditions for files that cannot be reloaded or are ignored, and for expiring certificates."""
        yield from self.reloader.failure_conditions()
        yield from ignored_file_conditions(self.credentials)
        if self._files is not None:
            yield from check_certificate_expiry(self._files.chain, now)
