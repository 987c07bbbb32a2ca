"""The options of `ringrift serve`, and their checks. ConfigError says what to change."""

import hashlib
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from yarl import URL

from ringrift_core.config.address_parsing import is_loopback_host, parse_host, parse_network, split_list
from ringrift_core.config.environment import ConfigError, cache_dir, format_for_message

ANY_ORIGIN = "*"
WORKERS_USUAL_MAX = 8  # limit without --workers; the single HTTP process keeps about this many busy


@dataclass(frozen=True, slots=True)
class ServeOptions:
    """How to serve; `ringrift serve --help` explains the fields."""

    host: str
    port: int
    follow: tuple[str, ...]  # one folder, or URLs of nodes
    workers: int
    device: str
    tokens: Path | None
    public: bool
    open_max: int  # concurrent requests per caller
    per_s: float | None  # requests per second and caller
    origins: tuple[str, ...]  # as browsers write them
    tls: tuple[Path, Path] | None  # certificate and key
    probe_port: int | None = None
    cluster_token_file: Path | None = None
    networks: tuple[str, ...] = ()  # in CIDR notation; their callers need no token
    search_s_max: float | None = None  # limits the search for a move of the web game

    def __post_init__(self) -> None:
        if self.public and self.networks:
            raise ConfigError("--public allows anyone, and --allow-network only some callers; use one of them")
        if self.tokens is None and not self.public and not self.networks and not is_loopback_host(self.host):
            raise ConfigError(
                f"other machines can reach {self.host}, and no tokens are set; use --tokens FILE, or --public to "
                "allow anyone, or --allow-network for callers that cannot send a token"
            )
        if re.fullmatch(r"auto|cpu|cuda(:[0-9]+)?", self.device) is None:
            raise ConfigError(f"unknown device {format_for_message(self.device)}; use auto, cpu, cuda or cuda:0")
        if self.follow and not self.node_urls and (len(self.follow) > 1 or not self._has_folder_or_cache()):
            source = format_for_message(self.follow[0])
            raise ConfigError(f"--follow {source}: use one existing folder, or URLs such as http://gpu-1:8770")

    @property
    def node_urls(self) -> list[URL]:
        """The URLs of the nodes to follow. The list is empty if `--follow` names a folder or is not given."""
        if not any("://" in source for source in self.follow):
            return []
        return [_parse_node_url(source) for source in self.follow]

    @property
    def cache_folder(self) -> Path:
        """The folder with the copies of the last good champions; each value of `--follow` has its own."""
        sources = list(map(str, self.node_urls)) or [str(Path(folder).absolute()) for folder in self.follow]
        name = hashlib.sha256(os.fsencode(" ".join(sorted(sources)))).hexdigest()[:16]
        return cache_dir() / "champions" / name

    def _has_folder_or_cache(self) -> bool:
        return any(map(os.path.isdir, (Path(self.follow[0]), self.cache_folder)))


def parse_networks(values: Iterable[str]) -> tuple[str, ...]:
    """Convert the values of `--allow-network` to CIDR notation. Each may list several networks or addresses."""
    networks = []
    for text in (part for value in values for part in split_list(value)):
        try:
            networks.append(str(parse_network(text)))
        except ValueError as error:
            raise ConfigError(f"--allow-network {format_for_message(text)}: {error}") from None
    return tuple(networks)


def parse_origins(values: Iterable[str]) -> tuple[str, ...]:
    """Convert the values of `--allow-origin` to the form that browsers send (RFC 6454, 6.2). Each may list several."""
    return tuple(_parse_origin(text) for value in values for text in split_list(value) or [value])


def _parse_origin(text: str) -> str:
    if text == ANY_ORIGIN:
        return text
    error = ConfigError(
        f"--allow-origin {format_for_message(text)} is not a website origin; name each site without a path or a "
        "wildcard, such as https://example.org"
    )
    try:
        url = URL(text)
        parse_host(url.raw_host or "")
    except ValueError:
        raise error from None
    if url.scheme not in {"http", "https"} or "@" in text or str(url.relative()) not in {"", "/"}:
        raise error
    return f"{url.scheme}://{url.host_port_subcomponent}"  # in lower case and Punycode, without a default port


def _parse_node_url(text: str) -> URL:
    error = ConfigError(f"--follow {format_for_message(text)} is not the URL of a node, such as http://gpu-1:8770")
    try:
        url = URL(text)
    except ValueError:
        raise error from None
    if url.scheme not in {"http", "https"} or not url.host or url.user or url.path not in {"", "/"}:
        raise error
    return url.origin()
