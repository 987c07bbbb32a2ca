"""Runs a cluster until a given cluster time, and records what it does."""

import math
import subprocess
import time
from dataclasses import dataclass
from itertools import count
from zlib import crc32

from benchmarks.speedup.activities import ActivityClassifier
from benchmarks.speedup.cluster import OWN_CHECKOUT, Cluster, compile_kernels, running_cluster
from benchmarks.speedup.cpu_limiter import CpuLimiter
from benchmarks.speedup.observations import all_jobs, record_conditions, record_state
from benchmarks.speedup.records import GAME, MISSED, RunFolder, RunRecord, RunSpec, Sitting
from benchmarks.speedup.slow_clock import SlowClock
from managers.machine.node_folder import NodeFolder
from p2p.cli.node_commands.up import lock_cluster_folder
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.errors import PreconditionError
from ringrift_core.storage import write_atomic

# These times are cluster seconds. The nodes pay for answering requests, so requests are rare.
STATE_EVERY_S = 3
STATUS_EVERY_S = 15
RESUME_GAP_S = 2 * STATE_EVERY_S  # a killed run's clock may have advanced this far since its record was written
PORTS = range(20_000, 30_000, 2)  # below the ephemeral ports; consensus takes the odd ones
PROBE_ITERATIONS = 30_000  # a few milliseconds in each cluster second


@dataclass(frozen=True, slots=True)
class HostShare:
    """The part of the host that a sitting may use."""

    cores: float
    cpu: int  # the CPU to which a real node is pinned


def run_cluster(folder: RunFolder, spec: RunSpec, end_s: float, host: HostShare) -> None:
    """Start or resume a run, and continue until its cluster time reaches `end_s`."""
    folder.nodes.mkdir(parents=True, exist_ok=True)
    with lock_cluster_folder(folder.nodes):
        record = _open_record(folder, spec)
        if record.elapsed_s >= end_s:
            return
        compile_kernels(spec)
        sitting = _begin_sitting(folder, record, host)
        factor = sitting.clock.factor
        is_real_node = spec.nodes == (1,) and factor == 1
        real_minutes = (end_s - record.elapsed_s) * factor / 60
        print(f"{folder.root}: clock factor {factor:g}, about {real_minutes:.1f} real minutes to go", flush=True)

        try:
            with running_cluster(folder, record, host.cpu if is_real_node else None) as cluster:
                _wait_for_nodes(cluster)
                cores_by_pid = {node.process.pid: node.plan.cores for node in cluster.nodes}
                with CpuLimiter(cores_by_pid, factor, only_measure=is_real_node) as limiter:
                    recorder = _Recorder(folder, record, cluster, limiter)
                    recorder.start_jobs()
                    recorder.record_until(end_s)
        finally:
            # An interruption may have left the record in memory half updated, so start from the stored one.
            stored_record = folder.read()
            stored_record.sittings[-1].last_at = sitting.clock.now()
            folder.write(stored_record)


def _open_record(folder: RunFolder, spec: RunSpec) -> RunRecord:
    try:
        record = folder.read()
    except FileNotFoundError:
        return RunRecord(spec, port=PORTS[crc32(bytes(folder.root)) % len(PORTS)])
    if record.spec != spec:
        raise PreconditionError(f"{folder.root} was started as {record.spec}; use those options, or another folder")
    return record


def _begin_sitting(folder: RunFolder, record: RunRecord, host: HostShare) -> Sitting:
    """Store a new sitting, whose clock continues where the previous one stopped."""
    commit = _describe_commit(record.spec)
    real_origin_ns = time.time_ns()
    slow_origin_ns = real_origin_ns
    if record.sittings:
        previous = record.sittings[-1]
        previous.clock.persist_file_times(folder.nodes)
        slow_origin_ns = int((previous.last_at + RESUME_GAP_S) * 1e9)

    factor_percent = max(100, math.ceil(100 * sum(record.spec.nodes) / host.cores))
    clock = SlowClock(real_origin_ns, slow_origin_ns, factor_percent)
    sitting = Sitting(clock, commit, cpu_name(), start_s=record.elapsed_s, last_at=clock.now())
    record.sittings.append(sitting)
    folder.write(record)
    return sitting


def _describe_commit(spec: RunSpec) -> str:
    command = ["git", "-C", spec.checkout or str(OWN_CHECKOUT), "describe", "--always", "--dirty", "--exclude=*"]
    git = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603
    return git.stdout.strip() or "unknown (not a git checkout)"


def _probe_host_speed(sitting: Sitting) -> None:
    started_s = time.thread_time()
    sum(number % 7 for number in range(PROBE_ITERATIONS))
    sitting.probe_cpu_s += time.thread_time() - started_s
    sitting.probe_iterations += PROBE_ITERATIONS


def _wait_for_nodes(cluster: Cluster) -> None:
    cluster.wait_for("all nodes to respond", lambda: all(node.request("/health") for node in cluster.nodes))
    cluster.wait_for("all nodes to join", lambda: len(cluster.state()["members"]) == len(cluster.nodes))


class _Recorder:
    """Keeps the record up to date during one sitting."""

    def __init__(self, folder: RunFolder, record: RunRecord, cluster: Cluster, limiter: CpuLimiter) -> None:
        self._folder = folder
        self._record = record
        self._sitting = record.sittings[-1]
        self._cluster = cluster
        self._limiter = limiter
        self._classifiers = [ActivityClassifier(node.plan.folder) for node in cluster.nodes]

    def start_jobs(self) -> None:
        """Resume the game in a new cluster, and start the cluster time with the sitting's first job."""
        if not all_jobs(self._cluster.state()):
            self._cluster.wait_for("the game to resume", self._resume_game)
        self._cluster.wait_for("the first job", self._find_first_job)

    def record_until(self, end_s: float) -> None:
        """Record until the cluster time reaches `end_s`."""
        started_cpu_s = time.process_time()
        for second in count(1):
            time.sleep(self._sitting.clock.factor)
            self._cluster.require_running()
            _probe_host_speed(self._sitting)
            self._record_usage()
            is_over = self._record.elapsed_s >= end_s
            if is_over or second % STATUS_EVERY_S == 0:
                record_conditions(self._record, self._cluster.leader().request("/status"))
            if is_over or second % STATE_EVERY_S == 0:
                record_state(self._record, self._cluster.state())
                self._copy_nets()
                self._sitting.benchmark_cpu_s = time.process_time() - started_cpu_s
                self._folder.write(self._record)
            if is_over:
                return

    def _resume_game(self) -> object:
        return self._cluster.leader().request("/admin/config/games", {"game": GAME, "action": "resume"})

    def _find_first_job(self) -> bool:
        origin = self._sitting.clock.slow_origin_ns / 1e9
        start_times = [job["started_at"] for job in all_jobs(self._cluster.state()).values() if job["started_at"]]
        self._sitting.first_job_at = min((at for at in start_times if at >= origin), default=None)
        if self._sitting.first_job_at is not None:
            return True
        for node in self._cluster.nodes:
            self._limiter.take_usage(node.process.pid)  # usage before the first job is not recorded
        return False

    def _record_usage(self) -> None:
        self._sitting.last_at = self._sitting.clock.now()
        self._record.elapsed_s = self._record.to_cluster_s(self._sitting.last_at)
        for node, classifier in zip(self._cluster.nodes, self._classifiers, strict=True):
            usage = self._limiter.take_usage(node.process.pid)
            used_s = {**classifier.sum_by_activity(usage.used_s), MISSED: usage.missed_s}
            totals_s = self._record.cpu_s.setdefault(node.plan.name, {})
            for activity, cpu_s in used_s.items():
                totals_s[activity] = totals_s.get(activity, 0.0) + cpu_s

    def _copy_nets(self) -> None:
        """Copy new nets before the nodes' retention deletes them."""
        for sha256 in self._record.nets:
            copy = self._folder.net(sha256)
            if copy.exists():
                continue
            paths = (NodeFolder(node.plan.folder).net(sha256) for node in self._cluster.nodes)
            original = next((path for path in paths if path.exists()), None)
            if original is None:
                raise PreconditionError(f"no node in {self._folder.nodes} has the net {sha256}")
            copy.parent.mkdir(exist_ok=True)
            write_atomic(copy, original.read_bytes())
