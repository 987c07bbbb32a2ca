"""Real nodes and servers take renewed certificates and tokens without a restart, and name what has expired."""

import json
import signal
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from itertools import cycle
from time import monotonic

import psutil
import pytest

from p2p.membership.join.guest_tokens import redeem_join_token
from ringrift_core.units import DAY_S
from tests.forkserver.prepared import build_fork_arguments
from tests.support.nodes.process_cluster import WAIT_S, ProcessCluster, is_converged
from tests.support.nodes.recorded_node import RecordedNode
from tests.support.system.certificates import IssuedCertificate, mount_secret
from tests.support.system.waiting import wait_until
from tests.virtual.test_tokens import FAR, ask

OLD = {"admin": "old-admin-token-of-a-test", "cluster": "old-cluster-token-of-a-test"}
NEW = {"admin": "new-admin-token-of-a-test", "cluster": "new-cluster-token-of-a-test"}
LIFE_S_MIN = 10  # of the certificates that expire; a busy machine gets as long as its nodes took to start


@pytest.fixture
def cluster(tmp_path):
    nodes = ProcessCluster(tmp_path, "abc")
    try:
        yield nodes
    finally:
        nodes.end()


def start(cluster, name, certificate):
    folder = cluster.folder
    cert, key = certificate.mount(folder / f"tls-{name}")
    tokens = (f"node.{kind}_token_file={folder / 'tokens' / kind}" for kind in OLD)
    variables = {"SSL_CERT_FILE": str(folder / "ca" / "tls.crt")}
    module = build_fork_arguments([sys.executable, *cluster.module], variables)
    cluster.start(name, "abc", f"node.tls_cert={cert}", f"node.tls_key={key}", *tokens, module=module)


def renew(cluster, name, certificate, *, sighup):
    certificate.mount(cluster.folder / f"tls-{name}")
    if sighup:
        node = psutil.Process(cluster.processes[name].pid)
        for process in (node, *node.children()):
            process.send_signal(signal.SIGHUP)

    def is_presented(_statuses):
        with closing(cluster.connection(name, WAIT_S)) as connection:
            connection.connect()
            return connection.sock.getpeercert(binary_form=True) == certificate.der

    cluster.until(is_presented)


def write(cluster, name) -> str:
    status, body = ask(cluster, name, "POST", "/admin/tokens", OLD["admin"])
    assert status == 200, body
    return json.loads(body)["tokens"][0]["node"]


def write_until(cluster, done) -> set[str]:
    names, written = cycle("abc"), set()
    while not done.wait(0.25):
        written.add(write(cluster, next(names)))
    return written


def process_ids(cluster) -> set[int]:
    nodes = [psutil.Process(process.pid) for process in cluster.processes.values()]
    return {process.pid for node in nodes for process in (node, *node.children())}


def rotate_under_writes(cluster, old_ca, new_ca, life_s):
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(write_until, cluster, done := threading.Event())
        try:
            old_ca.mount(cluster.folder / "ca", new_ca)
            for name in "abc":  # issued only now, so that a slow start cannot use up their time
                renew(cluster, name, expiring := IssuedCertificate(name, old_ca, life_s / DAY_S), sighup=True)
            wait_until(lambda: "TLS certificate expires" in str(cluster.request("c", path="/health")), limit_s=WAIT_S)
            for name in "abc":
                renew(cluster, name, IssuedCertificate(name, new_ca), sighup=name != "c")
            new_ca.mount(cluster.folder / "ca")
            wait_until(lambda: (datetime.now(UTC) - expiring.expires).total_seconds() > 1, limit_s=life_s + WAIT_S)
        finally:
            done.set()
    written = writes.result() | {write(cluster, name) for name in "abc"}
    cluster.until(is_converged)
    for name in "abc":
        stored = json.loads(ask(cluster, name, "GET", "/admin/tokens", OLD["admin"])[1])["tokens"]
        assert {token["node"] for token in stored} == written
    cluster.until(lambda statuses: "TLS certificate" not in str([status["conditions"] for status in statuses]))
    assert len(written) > 10


def test_certificates_ca_and_tokens_are_rotated_without_a_restart_or_a_lost_write(cluster):
    old_ca, new_ca = IssuedCertificate("old ca"), IssuedCertificate("new ca")
    cluster.trust = ssl.create_default_context(cadata=old_ca.pem + new_ca.pem)
    old_ca.mount(cluster.folder / "ca")
    mount_secret(cluster.folder / "tokens", OLD)
    started_s = monotonic()
    for name in "abc":
        start(cluster, name, IssuedCertificate(name, old_ca))
    cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == 3)
    cluster.until(lambda _: all(ask(cluster, name, "GET", "/admin/tokens", OLD["admin"])[0] == 200 for name in "abc"))
    cluster.until(lambda _: len(process_ids(cluster)) >= 6)  # each node has its Raft process
    before = process_ids(cluster)

    rotate_under_writes(cluster, old_ca, new_ca, max(LIFE_S_MIN, monotonic() - started_s))

    mount_secret(cluster.folder / "tokens", NEW)
    cluster.until(lambda _: all(ask(cluster, name, "POST", "/admin/resume", NEW["admin"])[0] == 200 for name in "abc"))
    cluster.until(
        lambda _: all(
            ask(cluster, name, "GET", "/status", token, **FAR)[0] == status
            for name in "abc"
            for token, status in ((OLD["admin"], 401), (OLD["cluster"], 401), (NEW["cluster"], 200))
        )
    )
    assert process_ids(cluster) == before

    # Open connections outlive a certificate, so only a restarted peer shows what new ones trust.
    leader = cluster.until(is_converged)[0]["leader_id"]
    follower = min({*"abc"} - {leader})
    cluster.stop(follower)
    cluster.trust.check_hostname, cluster.trust.verify_mode = False, ssl.CERT_NONE
    start(cluster, follower, IssuedCertificate(follower, new_ca, days=-1))
    cluster.until(lambda _: "its TLS certificate has expired" in str(cluster.request(leader, path="/advice")))
    assert "waiting for its disk" not in str(cluster.request(leader, path="/advice"))
    renew(cluster, follower, IssuedCertificate(follower, new_ca), sighup=True)
    cluster.until(lambda _: "its TLS certificate" not in str(cluster.request(leader, path="/advice")))


def test_a_removed_guest_is_told_to_take_a_new_token_and_rejoins_from_its_folder(cluster):
    cluster.start("a")
    cluster.until(is_converged)
    folder = cluster.folder / "guest"
    for is_running in (True, False):
        (row,) = cluster.request("a", "POST", "/admin/tokens", {})["tokens"]
        name = redeem_join_token(folder, row["token"])
        (cluster.folder / name).symlink_to(folder)
        cluster.ports[name] = cluster.ports["b"]
        cluster.start(name)
        cluster.until(
            lambda statuses: is_converged(statuses) and not cluster.request("a", path="/admin/tokens")["tokens"]
        )
        guest = cluster.processes.pop(name)
        try:
            if not is_running:
                guest.kill()
                guest.wait()
            cluster.until(
                lambda _, name=name: cluster.request("a", "POST", f"/admin/nodes/{name}/remove", {}).get("done")
            )
            if not is_running:
                cluster.start(name)
                guest = cluster.processes.pop(name)
            assert guest.wait(WAIT_S) == 2
        finally:
            guest.kill()
            guest.wait()
        assert "then run: ringrift tokens use TOKEN" in (cluster.folder / f"{name}.log").read_text()


def test_serve_reloads_its_certificate_and_tokens_and_survives_sighup(cluster, monkeypatch):
    ca, folder = IssuedCertificate("ca"), cluster.folder
    cluster.trust = ssl.create_default_context(cadata=ca.pem)
    # With this variable the server starts fresh. A forked worker would not inherit SIGHUP as blocked.
    monkeypatch.setenv("SSL_CERT_FILE", str(IssuedCertificate("previous ca").mount(folder / "ca")[0]))
    cert, key = IssuedCertificate("a", ca, days=3).mount(folder / "tls-a")
    mount_secret(folder, {"callers": f"site {OLD['admin']}", "cluster": OLD["cluster"]})

    def problems():
        return str(cluster.request("a", path="/health").get("problems"))

    with RecordedNode({}, tls=IssuedCertificate("node", ca).mount(folder / "node")) as node:
        cluster.processes["a"] = subprocess.Popen([
            sys.executable, "-c", "from p2p.cli.main import main; main()", "serve", "--port", str(cluster.ports["a"]),
            "--workers", "1", "--tls-cert", cert, "--tls-key", key, "--tokens", folder / "callers",
            "--follow", node.url, "--cluster-token-file", folder / "cluster",
        ])  # fmt: skip
        cluster.until(lambda _: "TLS certificate expires" in problems() and "not trusted" in problems())
        before = process_ids(cluster)
        mount_secret(key.parent, {cert.name: cert.read_text(), key.name: ca.key_pem})
        cluster.until(lambda _: "the previous one still applies" in problems())

        ca.mount(folder / "ca")
        mount_secret(folder, {"callers": f"site {NEW['admin']}", "cluster": NEW["cluster"]})
        renew(cluster, "a", IssuedCertificate("a", ca), sighup=True)
        cluster.until(lambda _: "certificate" not in problems() and NEW["cluster"] in str(node.requests))
        assert [ask(cluster, "a", "GET", "/players", tokens["admin"])[0] for tokens in (OLD, NEW)] == [401, 200]
        assert process_ids(cluster) == before
