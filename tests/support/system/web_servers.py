"""Real web servers in front of a node on loopback, configured with the blocks of docs/guide/service.md."""

import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic, sleep

from tests.support.system.certificates import write_certificate
from tests.support.system.skips import DEBIAN_TOOLS, skip_missing
from tests.support.system.waiting import DEADLINE_S
from tests.tidy import ROOT

UNPACKED = Path(sys.prefix) / "web"  # by tests/get_web_servers.sh
HOST = "games.example.org"
LANGUAGES = {"nginx": "nginx", "caddy": "caddy", "haproxy": "haproxy", "traefik": "yaml"}  # of the guide's blocks
SHORTEST = {  # no header is set; nginx speaks HTTP/1.1 as its newest versions do
    "nginx": "server { listen 443; location / { proxy_pass http://127.0.0.1:8770; proxy_http_version 1.1; } }",
    "caddy": "http://:443 {\nreverse_proxy 127.0.0.1:8770\n}",
    "haproxy": "listen web\n mode http\n bind :443\n option httpchk\n server node 127.0.0.1:8770 check\n",
}
WITHOUT_TLS = {
    "nginx": (" ssl;", ";"),
    "caddy": (f"https://{HOST}", f"http://{HOST}"),
    "haproxy": (" ssl crt /etc/ssl/games.both", ""),
    "traefik": ("      tls: {}\n", ""),
}
TO_TLS = {  # as the guide's table says; FILE is the certificate of the cluster
    "nginx": ("http://127", "https://127"),
    "caddy": ("http://127.0.0.1:8770", "https://127.0.0.1:8770 {\ntransport http {\ntls_trusted_ca_certs FILE\n}\n}"),
    "haproxy": ("8770 check", "8770 check ssl ca-file FILE"),
    "traefik": (
        '"http://127.0.0.1:8770"}]}}',
        '"https://127.0.0.1:8770"}], serversTransport: node}}\n  serversTransports: {node: {rootCAs: [FILE]}}',
    ),
}
TEMPORARY = " ".join(f"{it}_temp_path {it};" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
FRAMES = {  # what keeps a server in its folder and on loopback
    "nginx": f"daemon off; pid pid; events {{}} http {{ access_log off; {TEMPORARY} BLOCK }}",
    "caddy": "{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\n}\nBLOCK",
}
OPTIONS = {
    "nginx": "-p . -e stderr -c server.yaml",
    "caddy": "run --adapter caddyfile --config server.yaml",
    "haproxy": "-db -f server.yaml",
    "traefik": "--providers.file.filename=server.yaml --entrypoints.websecure.address=127.0.0.1:PORT "
    "--global.checknewversion=false",
}


def find_program(name: str) -> str | None:
    """The path of a web server; None if it is not here."""
    return shutil.which(name, path=f"{UNPACKED}:{os.environ['PATH']}:/usr/sbin")


def guide_block(name: str, *, tls: bool, node_certificate: Path | None = None) -> str:
    """The guide's block for a server, with or without TLS towards browsers and towards the node."""
    guide = (ROOT / "docs" / "guide" / "service.md").read_text().partition("## Behind a web server")[2]
    (block,) = re.findall(f"```{LANGUAGES[name]}\n(.*?)```", guide, re.DOTALL)
    changes = [*([] if tls else [WITHOUT_TLS[name]]), *([TO_TLS[name]] if node_certificate else [])]
    if tls and name == "caddy":  # which would get a certificate from the internet
        changes.append(("    redir", "    tls /etc/ssl/games.pem /etc/ssl/games.key\n    redir"))
    for old, new in changes:
        assert old in block
        block = block.replace(old, new.replace("FILE", str(node_certificate)))
    return block


@contextmanager
def web_server(name: str, block: str, folder: Path, port: int, node_port: int) -> Iterator[None]:
    """Run a server on `port` until the block ends; without it the test fails in CI, and is skipped elsewhere."""
    if (path := find_program(name)) is None:
        skip_missing(name, DEBIAN_TOOLS)
    folder.mkdir()
    cert, key = write_certificate(folder, HOST)
    (folder / f"{HOST}.both").write_bytes(cert.read_bytes() + key.read_bytes())
    block = re.sub("(listen |bind :)443", lambda it: f"{it[1].rstrip(':')}127.0.0.1:443", block)
    block = re.sub(r":(443|8770)\b", lambda it: f":{port if it[1] == '443' else node_port}", block)
    block = block.replace("/etc/ssl/games", str(folder / HOST))
    (folder / "server.yaml").write_text(FRAMES.get(name, "BLOCK").replace("BLOCK", block))
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "LD_LIBRARY_PATH": str(UNPACKED)}
    words = [path, *OPTIONS[name].replace("PORT", str(port)).split()]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(words, cwd=folder, env=environment, stdout=log, stderr=log)
    try:
        until = monotonic() + DEADLINE_S
        while not _is_listening(port):
            assert process.poll() is None, (folder / "log").read_text()
            assert monotonic() < until, f"{name} does not start"
            sleep(0.05)
        yield
    finally:
        process.terminate()
        process.wait()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
