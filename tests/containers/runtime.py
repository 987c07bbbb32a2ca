"""Runs a ContainerSpec with bubblewrap, and probes it as the kubelet does. Needs root.

This machine's /usr and virtual environment take the place of the image. Limits appear in the files of the control group
but are not enforced.
"""

import http.client
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from contextlib import closing, suppress

import psutil

from ringrift_core.config.environment import cache_dir
from tests.containers.network import GATEWAY
from tests.containers.specs import ADMIN_TOKEN
from tests.support.system.waiting import wait_until
from tests.tidy import ROOT

PACKAGES = ("config", "managers", "p2p", "ringrift_core")
SYSTEM = ("/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache", "/etc/alternatives", "/etc/ssl/certs", "/sys/devices")


class Container:
    """A running container; `folder` keeps its persistent volumes and its log for the next one."""

    def __init__(self, spec, folder, network, *, resolver_options="", address=None, cold_cache=False):
        self.spec, self.folder, self._network = spec, folder, network
        self._scratch = folder / "ephemeral"
        shutil.rmtree(self._scratch, ignore_errors=True)
        self._scratch.mkdir(parents=True)
        self._namespace, self.address = network.attach(address)
        self.is_ready = False
        self.failed_probe = ""  # the probe for which the kubelet would have restarted the container
        self._stopped = threading.Event()
        command = ["nsenter", f"--net=/run/netns/{self._namespace}", "bwrap", "--unshare-pid", "--as-pid-1"]
        command += ["--unshare-ipc", "--unshare-uts", "--hostname", spec.hostname, "--new-session"]
        command += self._build_root(resolver_options)
        for path, mount in spec.mounts.items():
            command += self._prepare_volume(path, mount, cold_cache)
        # Scripts name their interpreter by its path on this machine, which may lie inside a volume, such as /tmp.
        for path in (sys.base_prefix, sys.prefix):
            command += _bind("--ro-bind", path, path)
        command += ["--remount-ro", "/"] if spec.read_only else []
        with (folder / "log").open("ab") as log:
            command += self._as_user(spec.command)
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        (self.init,) = wait_until(psutil.Process(self.process.pid).children, self.read_log, process=self.process)
        if spec.probes:
            threading.Thread(target=self._run_probes, daemon=True).start()

    def read_log(self):
        return (self.folder / "log").read_text()

    def exec(self, *command, environment=None):
        """Like `kubectl exec`."""
        enter = ["nsenter", f"--target={self.init.pid}", "--mount", "--net", "--pid", "--uts", "--ipc", "--root"]
        command = [*enter, *self._as_user(command, environment)]
        return subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)

    def request(self, path, body=None, *, port=8770, token=ADMIN_TOKEN, host=None, timeout_s=20):
        """The status and the JSON body of a response; (None, {}) without one."""
        headers = ({"Authorization": f"Bearer {token}"} if token else {}) | ({"Host": host} if host else {})
        method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
        with (
            suppress(OSError, http.client.HTTPException, ValueError),
            closing(http.client.HTTPConnection(self.address, port, timeout=timeout_s)) as connection,
        ):
            connection.request(method, path, content, headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        return None, {}

    def stop(self):
        """Send SIGTERM to PID 1 and return the exit code; TimeoutExpired after the grace period."""
        self._stopped.set()
        deadline = time.monotonic() + self.spec.grace_s
        try:
            if self.spec.pre_stop:
                self.exec(*self.spec.pre_stop).check_returncode()
            self.init.terminate()
            return self.process.wait(deadline - time.monotonic())
        finally:
            self.kill()

    def kill(self):
        """Lose the machine: the network goes first, so peers see no connection close."""
        self._stopped.set()
        self._network.detach(self._namespace)
        with suppress(psutil.NoSuchProcess):
            self.init.kill()
        self.process.wait()

    def _as_user(self, command, environment=None):
        spec, (uid, gid) = self.spec, self.spec.user
        variables = {"HOSTNAME": spec.hostname, "PYTHONPATH": "/opt/source", **spec.environment, **(environment or {})}
        return [
            "setpriv", f"--reuid={uid}", f"--regid={gid}", f"--groups={spec.fs_group or gid}", "--no-new-privs",
            "--inh-caps=-all", "--bounding-set=-all", "env", "--ignore-environment", f"--chdir={spec.workdir}",
            *(f"{name}={value}" for name, value in variables.items()), *command,
        ]  # fmt: skip

    def _build_root(self, resolver_options):
        spec = self.spec
        files = {
            "/etc/resolv.conf": f"nameserver {GATEWAY}\n{resolver_options}",
            "/etc/nsswitch.conf": "hosts: files dns",
            "/etc/hosts": f"127.0.0.1 localhost\n{self.address} {spec.hostname}",
            "/etc/passwd": "ringrift:x:1000:1000::/data:/bin/sh",
            "/sys/fs/cgroup/cpu.max": f"{int(spec.cpus * 100_000) if spec.cpus else 'max'} 100000",
            "/sys/fs/cgroup/memory.max": spec.memory_bytes or "max",
            "/sys/fs/cgroup/memory.current": 0,
        }
        sources = {path: path for path in SYSTEM if os.path.exists(path)}
        sources |= {"/opt/ringrift": sys.prefix} | {f"/opt/source/{name}": ROOT / name for name in PACKAGES}
        for path, text in files.items():
            sources[path] = self._scratch / os.path.basename(path)
            sources[path].write_text(f"{text}\n")
        options = [
            "--proc",
            "/proc",
            "--dev",
            "/dev",
            "--perms",
            "1777",
            "--size",
            str(64 << 20),
            "--tmpfs",
            "/dev/shm",
        ]
        return options + [word for path, source in sources.items() for word in _bind("--ro-bind", source, path)]

    def _prepare_volume(self, path, mount, cold_cache):
        if mount.kind == "bind":
            return _bind("--ro-bind", mount.source, path)
        source = (self.folder if mount.kind == "persistent" else self._scratch) / os.path.basename(path)
        group = self.spec.fs_group
        if mount.kind == "secret":
            _write_secret(source, mount, group)
            return _bind("--ro-bind", source, path)
        if not source.exists():
            source.mkdir()
            if path == self.spec.environment.get("HOME") and not cold_cache:  # saves minutes of compiling
                shutil.copytree(cache_dir(), source / ".cache/ringrift", ignore=shutil.ignore_patterns("champions"))
            subprocess.run(["chown", "-R", "{}:{}".format(*self.spec.user), source], check=True)
            if group is not None or mount.kind == "ephemeral":
                os.chown(source, 0, 0)
                source.chmod(0o777 if mount.kind == "ephemeral" else 0o755)
            if group is not None and mount.kind == "persistent":
                (source / "lost+found").mkdir(mode=0o700)
        if group is not None:  # at every start, because some storage drivers ignore fsGroupChangePolicy
            script = 'chgrp -R "$0" "$1" && chmod -R ug+rwX "$1" && find "$1" -type d -exec chmod g+s {} +'
            subprocess.run(["sh", "-c", script, str(group), source], check=True)
        return _bind("--bind", source, path)

    def _run_probes(self):
        if not next(self._watch_probe("startup"), True):
            self.failed_probe = "startup"
            return
        threading.Thread(target=self._track_readiness, daemon=True).start()
        if not all(self._watch_probe("liveness")):
            self.failed_probe = "liveness"

    def _track_readiness(self):
        for is_ready in self._watch_probe("readiness"):
            self.is_ready = is_ready

    def _watch_probe(self, kind):
        """Yield True for each success, and False for each failure from the threshold on."""
        probe, failures, started = self.spec.probes[kind], 0, 0.0
        while not self._stopped.wait(max(0.0, started + probe["periodSeconds"] - time.monotonic())):
            started, path = time.monotonic(), probe["httpGet"]["path"]
            status, _ = self.request(path, port=probe["port"], token=None, timeout_s=probe["timeoutSeconds"])
            failures = 0 if status == 200 else failures + 1
            if not 0 < failures < probe["failureThreshold"]:
                yield failures == 0


def _bind(option, source, path):
    return ["--dir", os.path.dirname(path), option, source, path]  # implicit parent folders would be private


def _write_secret(folder, mount, fs_group):
    """The kubelet's layout: files of root behind two symbolic links."""
    (folder / "..1").mkdir(parents=True)
    (folder / "..data").symlink_to("..1")
    for name, text in mount.files.items():
        (folder / name).symlink_to(f"..data/{name}")
        (folder / name).write_text(text)
        (folder / name).chmod(mount.mode | (0 if fs_group is None else 0o440))
        os.chown(folder / name, 0, fs_group or 0)
