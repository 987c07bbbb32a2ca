"""A real Kubernetes API server with its etcd, on loopback; without controllers or nodes, it only validates."""

import secrets
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial

from p2p.local_cluster.certificate import ensure_certificate_files
from tests.containers.specs import find_tool, run_tool
from tests.support.system.ports import free_ports
from tests.support.system.waiting import wait_until


@contextmanager
def run_api_server(folder):
    """Yield a function that runs kubectl against the server."""
    port, etcd_port = free_ports(2)
    etcd_url, token = f"http://127.0.0.1:{etcd_port}", secrets.token_hex()
    cert, key, log_path = folder / "server.pem", folder / "server.key", folder / "log"
    ensure_certificate_files(cert, key, datetime.now(UTC))
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    (folder / "kubeconfig").touch()
    etcd = [
        find_tool("etcd"), f"--listen-client-urls={etcd_url}", f"--advertise-client-urls={etcd_url}",
        f"--listen-peer-urls=http://127.0.0.1:{etcd_port + 1}",
    ]  # fmt: skip
    server = [
        find_tool("kube-apiserver"), f"--etcd-servers={etcd_url}", "--bind-address=127.0.0.1", f"--secure-port={port}",
        "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=192.0.2.0/24",
        f"--tls-cert-file={cert}", f"--tls-private-key-file={key}", "--token-auth-file=tokens.csv",
        f"--service-account-key-file={cert}", f"--service-account-signing-key-file={key}",
        "--service-account-issuer=https://localhost", "--disable-admission-plugins=ServiceAccount",
        "--watch-cache=false",  # needs a newer etcd
    ]  # fmt: skip
    kubectl = partial(
        run_tool, "kubectl", f"--kubeconfig={folder}/kubeconfig", f"--server=https://127.0.0.1:{port}",
        f"--certificate-authority={cert}", f"--token={token}", f"--cache-dir={folder}/cache",
    )  # fmt: skip

    def is_ready():
        with suppress(AssertionError):
            return kubectl("get", "--raw=/readyz") == "ok"

    with ExitStack() as stack, log_path.open("wb") as log:
        for command in (etcd, server):
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, env={}, stdout=log, stderr=log))
            stack.callback(process.kill)
        wait_until(is_ready, lambda: log_path.read_text()[-2000:], poll_s=0.5, process=process)
        yield kubectl
