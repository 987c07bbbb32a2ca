"""What guests cost a leader that is the only own node and voter: a real node, and all guests in this process.

python -m tests.soak.measurements.many_guests FOLDER GUESTS [--seconds 60] [--pause SECONDS]

The guests run the shipped heartbeat and follower over signed HTTP on loopback. Each has 16 cores and a GPU, starts its
jobs, ends each after 40 minutes on average, and counts games. They have no files, gossip or TLS. Prints a line of JSON;
traffic includes the headers of TCP and IP. With `--pause` the leader is then suspended for that long, and measured
again after all guests have had time to reconnect. Linux only; it needs one free core.
"""

import argparse
import asyncio
import json
import logging
import random
import re
import resource
import secrets
import subprocess
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path
from time import monotonic

import aiohttp

from benchmarks.node_process import NodeProcess, running_node
from managers.cluster.hardware_reports import OWN_VERSIONS, GpuReport, MachineReport, NodeGpus, NodeResources
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.jobs.game_counts import report_interval_s
from managers.jobs.progress_summary import ProgressMetrics, build_job_progress
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, Complete, Join, MarkJobStarted, ReportSelfplayCount, encode
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import NodeTrustOrigin
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import NodeKey, decode_base64url
from p2p.auth.request_signatures import ENVELOPE_HEADER, Recipient, SignedRequestParts, sign_request
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, NonVoterTiming
from p2p.membership.join.guest_tokens import JoinTokenContent
from p2p.membership.liveness.heartbeat_sender import BEATS_PER_LEASE, Clocks, HeartbeatSender
from p2p.transport.client.http_client import HEADERS
from p2p.transport.client.signed_calls import CallError
from ringrift_core.system.wall_clock import wall_clock
from tests.support.builders.cluster_state import GAME, A, selfplay_outcome

SETTINGS = {
    "node.node_id": "owner", "games": f"[{GAME}]", "node.disable_local_tasks": "true", "jobs.trained_by": "invited",
    "selfplay.bootstrap_games": "9000000", "training.trigger_threshold_games": "9000000",
}  # fmt: skip
LEASE_S, JOB_S, SHARD_S, SETTLE_S = 30.0, 2400.0, 60.0, 40.0
PACKET_BYTES, PAYLOAD_BYTES = 52, 1448
GB = 1 << 30
RESOURCES = NodeResources(
    cpu_percent=97.5, memory_free_bytes=50 * GB, memory_bytes=64 * GB, disk_free_bytes=15 * GB, disk_bytes=20 * GB,
    gpus=1,
)  # fmt: skip
MACHINE = MachineReport(processor="AMD EPYC 7543 32-Core Processor", cores=64, boot_id="b" * 36)
APPLIED = CommandResult(accepted=True, seq=0)


class Fleet:
    """What the guests share. It is also their state machine, so that only one replica applies the commands."""

    def __init__(self, node: NodeProcess) -> None:
        status = json.loads(node.get("/status"))
        self.url, self.leader = (
            f"http://127.0.0.1:{node.port}",
            Recipient("owner", status["cluster_id"], status["epoch"]),
        )
        self.state, self.jobs = ClusterState(), {}
        self.calls, self.response_bytes, self.failures = Counter(), Counter(), Counter()

    def initial(self, _content=None):
        return self.state

    load = initial

    def apply(self, _state, _body):
        return self.state, APPLIED

    def on_applied(self, _listener) -> None:
        """Heartbeats listen for a new leader, and there is none."""

    on_snapshot = on_applied

    async def replicate(self, guest: "Guest") -> None:
        timing = NonVoterTiming(interval_max_s=1.0)
        async with NonVoterConsensus(StateMachine(), guest, ["owner"], guest.name, random.random, timing) as replica:
            while True:
                self.state, self.jobs = replica.state, replica.state.jobs.assigned_by_node()
                await asyncio.sleep(1)


class Guest:
    def __init__(self, fleet: Fleet, token: str) -> None:
        invitation = JoinTokenContent.model_validate_json(decode_base64url(token.partition(".")[2]))
        self.fleet, self.name, self.key = fleet, invitation.node, NodeKey(decode_base64url(invitation.key))
        self.session, self.sequence = int(1000 * wall_clock()), 0
        self.http = aiohttp.ClientSession(fleet.url, headers=HEADERS)

    async def request(self, node, method, path, body=b"", *, timeout_s, bytes_max=0) -> bytes:
        fleet, route, nonce = self.fleet, path.partition("?")[0], secrets.token_bytes(12)
        signed = {
            ENVELOPE_HEADER: sign_request(
                SignedRequestParts.of(method, path, body),
                self.name,
                fleet.leader,
                self.key,
                now=wall_clock(),
                nonce=nonce,
            )
        }
        try:
            async with asyncio.timeout(timeout_s), self.http.request(method, path, data=body, headers=signed) as reply:
                content = await reply.read()
                reply.raise_for_status()
        except (aiohttp.ClientError, TimeoutError) as error:
            fleet.failures[f"{route} {getattr(error, 'status', type(error).__name__)}"] += 1
            raise CallError(node, repr(error)) from error
        fleet.calls[route] += 1
        fleet.response_bytes[route] += len(content)
        return content

    async def propose(self, service: str, body) -> None:
        self.sequence += 1
        command = CommandEnvelope(
            client=f"{self.name}/{self.session}/{service}",
            sequence=self.sequence,
            at=wall_clock(),
            body=body,
        )
        with suppress(CallError):  # it is counted
            await self.request("owner", "POST", "/cluster/propose", encode(command), timeout_s=30)

    async def join(self) -> None:
        record = Join(
            node=self.name, session=self.session, cores=16, gpus=1, memory_bytes=64 * GB, public_key=self.key.text,
            origin=NodeTrustOrigin.INVITED, spot=True, protocol=OWN_VERSIONS.protocol, rules=OWN_VERSIONS.rules,
        )  # fmt: skip
        await self.propose("MEMBERSHIP", record)

    def report(self, times) -> NodeReport:
        gauge = ProgressMetrics(per_s=40 * random.random(), unsaved_games=123)
        progress = build_job_progress("selfplay", {"games": int(monotonic()), "model": A}, random.random(), 300, gauge)
        jobs = [
            ReportedRunningJob(job=job.id, fence=job.fence, word=progress) for job in self.fleet.jobs.get(self.name, ())
        ]
        gpu = GpuReport(
            index=0, name="NVIDIA GeForce RTX 4090", uuid="u" * 40, memory_bytes=24 * GB, memory_free_bytes=9 * GB,
            busy_percent=93, trouble="", jobs=[running.job for running in jobs], celsius=70, slowed_by_heat=False,
        )  # fmt: skip
        return NodeReport(
            session=self.session, versions=OWN_VERSIONS, resources=RESOURCES, jobs=jobs, champions={GAME: A},
            round_trip_s=times.round_trip_s, clock_ahead_s=times.clock_ahead_s, gpus=NodeGpus(devices=[gpu]),
            machine=MACHINE,
        )  # fmt: skip

    async def send_heartbeats(self) -> None:
        heartbeat = HeartbeatSender(self.name, self, self.fleet, self.report, Clocks(wall_clock, monotonic), LEASE_S)
        while True:  # not `run`: the periodic loops of one process all beat at the same moment
            await asyncio.gather(heartbeat.send(), asyncio.sleep(LEASE_S / BEATS_PER_LEASE))

    async def work(self) -> None:
        pause_s = partial(report_interval_s, node=self.name)
        games, count_at = 0, monotonic() + min(pause_s(self.fleet.state), pause_s(self.fleet.state, node=self.key.text))
        async with NonVoterConsensus(
            self.fleet, self, ["owner"], self.name, random.random, NonVoterTiming(startup_s=300)
        ):
            while True:
                await asyncio.sleep(5)
                for job in self.fleet.jobs.get(self.name, ()):
                    if job.status is JobStatus.LEASED:
                        await self.propose(f"jobs/{job.id}/1", MarkJobStarted(job=job.id, fence=job.fence))
                    elif random.random() < 5 / JOB_S:
                        done = Complete(job=job.id, fence=job.fence, outcome=selfplay_outcome())
                        await self.propose(f"jobs/{job.id}/1", done)
                if monotonic() >= count_at:
                    games += random.randrange(1000, 2000)
                    count = SelfplayCount(games=games, rows=31 * games, evaluations=756 * games, newest_at=wall_clock())
                    await self.propose("DATA_COUNTER", ReportSelfplayCount(game=GAME, node=self.name, count=count))
                    count_at = monotonic() + max(SHARD_S, pause_s(self.fleet.state))


def read_sockets(port: int) -> dict[str, Counter]:
    """The kernel's counters of each connection to the leader."""
    text = subprocess.check_output(["ss", "-OHtin", f"sport = {port}"], text=True, timeout=60)
    fields = re.compile(r" (bytes_sent|bytes_received|segs_out|segs_in):(\d+)")
    return {line.split()[4]: Counter({name: int(n) for name, n in fields.findall(line)}) for line in text.splitlines()}


async def measure(node: NodeProcess, fleet: Fleet, seconds: float) -> dict[str, object]:
    def cpu_s() -> float:
        return sum(sum(process.cpu_times()[:2]) for process in (node.process, *node.process.children()))

    for counter in (fleet.calls, fleet.response_bytes, fleet.failures):
        counter.clear()
    sockets, cpu_before_s, seq, began = read_sockets(node.port), cpu_s(), fleet.state.seq, monotonic()
    await asyncio.sleep(seconds)
    moved = sum((now - sockets.get(peer, Counter()) for peer, now in read_sockets(node.port).items()), Counter())
    took_s = monotonic() - began

    def mbit_per_s(payload: int, packets: int) -> float:
        return round(8e-6 * (payload + PACKET_BYTES * (packets + payload / PAYLOAD_BYTES)) / took_s, 3)

    return {
        "cores": round((cpu_s() - cpu_before_s) / took_s, 3),
        "up_mbit_per_s": mbit_per_s(moved["bytes_sent"], moved["segs_out"]),
        "down_mbit_per_s": mbit_per_s(moved["bytes_received"], moved["segs_in"]),
        "commands_per_s": round((fleet.state.seq - seq) / took_s, 1),
        "jobs": len(fleet.state.jobs.active),
        "calls_per_s": {route: round(count / took_s, 1) for route, count in fleet.calls.items()},
        "response_bytes": {route: fleet.response_bytes[route] // count for route, count in fleet.calls.items()},
        "failures": dict(fleet.failures),
    }


async def run(node: NodeProcess, count: int, seconds: float, pause_s: float) -> None:
    fleet, guests = Fleet(node), list[Guest]()
    async with aiohttp.ClientSession(fleet.url) as admin, asyncio.TaskGroup() as group:
        while len(guests) < count:
            async with admin.post("/admin/tokens", json={"uses": min(25, count - len(guests))}) as reply:
                new = [Guest(fleet, row["token"]) for row in (await reply.json())["tokens"]]
            await asyncio.gather(*(guest.join() for guest in new))
            guests += new
        tasks = [group.create_task(fleet.replicate(guests[0]))]
        await asyncio.sleep(3)
        for guest in guests:
            tasks += [group.create_task(guest.send_heartbeats()), group.create_task(guest.work())]
            await asyncio.sleep(LEASE_S / count)
        await asyncio.sleep(SETTLE_S)
        joining = {"state_bytes_per_join": fleet.response_bytes["/cluster/watch"] // count}
        print(json.dumps({"guests": count, **await measure(node, fleet, seconds), **joining}), flush=True)
        if pause_s:
            node.process.suspend()
            await asyncio.sleep(pause_s)
            node.process.resume()
            await asyncio.sleep(SETTLE_S)
            lost = sum(job.losses for job in (fleet.state.jobs.active | fleet.state.jobs.finished).values())
            print(json.dumps({"jobs_lost": lost, **await measure(node, fleet, seconds)}))
        for task in tasks:
            task.cancel()
    await asyncio.gather(*(guest.http.close() for guest in guests))


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("guests", type=int)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--pause", type=float, default=0.0)
    options = parser.parse_args()
    logging.disable(logging.WARNING)  # failed calls are counted
    options.folder.mkdir(parents=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with running_node(options.folder, SETTINGS) as node:
        asyncio.run(run(node, options.guests, options.seconds, options.pause))


if __name__ == "__main__":
    main()
