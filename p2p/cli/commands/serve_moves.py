"""`ringrift serve`: runs an HTTP server for moves and analyses."""

from pathlib import Path
from typing import Annotated

import typer

FollowOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="URL|FOLDER",
        help=(
            "Source of the champions: a cluster node (repeatable), a node's data folder, or a folder of "
            "canonical_GAME.pth files. Default: the nets that come with RingRift."
        ),
    ),
]
ProbePortOption = Annotated[
    int | None,
    typer.Option(min=1, max=65535, help="Also serve /livez and /readyz on this port, from startup, without TLS."),
]
OriginOption = Annotated[
    list[str] | None,
    typer.Option(help="Origin allowed to call the API, such as https://example.org, or * for all (repeatable)."),
]
NetworkOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="CIDR", help="Network or address whose callers need no token, such as 10.0.0.0/8 (repeatable)."
    ),
]
ClusterTokenFileOption = Annotated[
    Path | None,
    typer.Option(help="File with the token of the followed cluster, unless RINGRIFT_CLUSTER_AUTH_TOKEN is set."),
]
DeviceOption = Annotated[
    str, typer.Option(help="Where nets run: cpu, cuda (all GPUs), cuda:1 (one GPU) or auto (GPUs, if any).")
]
ThinkTimeOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=60_000,
        help="Maximum search time for a move of the web game, in ms (default: set by the difficulty).",
    ),
]


def serve(
    follow: FollowOption = None,
    host: Annotated[str, typer.Option(help="Address to listen on.")] = "127.0.0.1",
    port: Annotated[int, typer.Option(min=0, max=65535, help="Port to listen on; 0 picks a free one.")] = 8760,
    workers: Annotated[
        int | None, typer.Option(min=1, max=256, help="Search processes (default: one per core, at most 8).")
    ] = None,
    device: DeviceOption = "cpu",
    tokens: Annotated[
        Path | None, typer.Option(help="File with a caller's name and token on each line; changes apply at once.")
    ] = None,
    public: Annotated[
        bool, typer.Option("--public", help="Allow requests from other machines without a token.")
    ] = False,
    max_open: Annotated[int, typer.Option(min=1, help="Maximum concurrent requests per caller.")] = 256,
    max_rate: Annotated[
        float | None, typer.Option(min=0.001, help="Maximum requests per second per caller (default: no limit).")
    ] = None,
    allow_origin: OriginOption = None,
    tls_cert: Annotated[Path | None, typer.Option(help="Certificate for HTTPS (PEM).")] = None,
    tls_key: Annotated[Path | None, typer.Option(help="Key of that certificate.")] = None,
    probe_port: ProbePortOption = None,
    cluster_token_file: ClusterTokenFileOption = None,
    allow_network: NetworkOption = None,
    max_think_ms: ThinkTimeOption = None,
) -> None:
    """Answer other programs' requests for moves and analyses over HTTP, with the newest champions."""
    import asyncio
    import logging

    from p2p.serve.move_server import serve as run
    from p2p.serve.options import WORKERS_USUAL_MAX, ServeOptions, parse_networks, parse_origins
    from ringrift_core.config.environment import copy_environment
    from ringrift_core.system.resources import usable_cores

    if (tls_cert is None) != (tls_key is None):
        raise typer.BadParameter("use --tls-cert and --tls-key together")
    options = ServeOptions(
        host=host,
        port=port,
        follow=tuple(follow or ()),
        workers=workers or min(usable_cores(), WORKERS_USUAL_MAX),
        device=device,
        tokens=tokens,
        public=public,
        open_max=max_open,
        per_s=max_rate,
        origins=parse_origins(allow_origin or ()),
        tls=None if tls_cert is None or tls_key is None else (tls_cert, tls_key),
        probe_port=None if probe_port == port else probe_port,
        cluster_token_file=cluster_token_file,
        networks=parse_networks(allow_network or ()),
        search_s_max=None if max_think_ms is None else max_think_ms / 1000,
    )
    logging.basicConfig(format="%(asctime)s %(message)s", level=logging.WARNING)
    for name in ("p2p.serve", "p2p.auth.secret_reloader"):
        logging.getLogger(name).setLevel(logging.INFO)
    asyncio.run(run(options, copy_environment()))
