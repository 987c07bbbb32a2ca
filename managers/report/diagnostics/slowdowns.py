"""Computes each machine's expected speed, and why it is slower; pure.

A machine's expected speed is that of comparable machines that nothing holds back, or else its cores times what the
other machines reach per core. Cores that train or test nets run no selfplay, so both figures leave them out. Each
cause includes the measurement that shows it. Idle cores are blamed on the cluster's lack of work, not on the machine.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median_high

from managers.cluster.hardware_reports import GpuReport, MachineReport
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.report.diagnostics.advice import MachineAnalysis
from managers.report.status_lists import render_slowdown_causes
from managers.report.status_records import NodeRow
from managers.report.text_format import count_with_noun, format_duration, join_names
from managers.runtime import unschedulable_reasons as unschedulable
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.members import Member

CLOCK_S = 60.0  # nodes refuse calls from nodes whose clocks differ by more than this
SLOW_S = 1.0  # with a longer heartbeat round trip, a machine loses time on every file and command
IDLE_S = 60.0  # jobs take seconds to begin, so a shorter idle time is normal
IDLE_SHARE = 0.25  # this share of a machine's cores may be idle, because a core is kept for each free GPU
SLOW_SHARE = 0.8  # a machine is slow below this share of its expected rate; above it the difference may be chance
# These conditions slow a machine down, but do not stop it from getting jobs.
SLOWING = frozenset(
    {
        ConditionType.OVERHEATING,
        ConditionType.CPU_THROTTLED,
        ConditionType.NODE_DUPLICATED,
        ConditionType.NETWORK_DEGRADED,
    }
)
HINDERING = SLOWING | {ConditionType.NODE_IDLE}  # with these, a machine is no measure for the others
SELF_REPORTED = SLOWING | {ConditionType.DISK_FILLING}  # the causes that are accepted from a machine's own report
MAKERS = ("NVIDIA ", "GeForce ", "Tesla ")  # uninformative words in GPU names


@dataclass(frozen=True, slots=True)
class SlowdownInputs:
    """What the causes depend on, apart from the nodes' rows."""

    state: ClusterState
    seen: NodesSnapshot
    now: float
    waits: Sequence[Condition] = ()  # what the deciders are waiting for; only the leader knows


def analyze_machines(rows: Iterable[NodeRow], inputs: SlowdownInputs) -> MachineAnalysis:
    """Add to each member's row its hardware, its expected games per hour and the causes of any slowdown."""
    rows = tuple(rows)
    analyzer = SlowdownAnalyzer(inputs, {row.node_id for row in rows if row.alive})
    causes = {row.node_id: tuple(analyzer.find_causes(row)) for row in rows}
    rows = tuple(row.model_copy(update={"hardware": analyzer.describe_hardware(row)}) for row in rows)

    hindered = {node for node in causes if any(cause.type in HINDERING for cause in causes[node])}
    expected = expected_games_per_h(rows, analyzer.shares, hindered)

    analyzed = []
    slow: list[Condition] = []
    for row in rows:
        node = row.node_id
        rendered = tuple(render_slowdown_causes(causes[node], node))
        analyzed.append(row.model_copy(update={"expected_per_h": expected[node], "causes": rendered}))
        slow += _check_slowness(row, expected[node], causes[node])
    return MachineAnalysis(tuple(analyzed), tuple(slow))


def _check_slowness(row: NodeRow, expected_per_h: float | None, causes: Iterable[Condition]) -> Iterator[Condition]:
    """Yield NodeSlow if a machine takes jobs, but is slow for a known cause. Its value is the lost games per hour."""
    games_per_h = row.games_per_h or 0.0
    is_fast_enough = expected_per_h is not None and games_per_h >= SLOW_SHARE * expected_per_h
    cause = next((cause for cause in causes if cause.type in SLOWING), None)
    if cause is not None and not (is_fast_enough or row.unfit or row.draining):
        yield Condition(
            type=ConditionType.NODE_SLOW,
            message=f"{row.node_id} is slower than it should be.",
            detail=cause.summary,
            node=row.node_id,
            value=max(0.0, (expected_per_h or 0.0) - games_per_h),
        )


class SlowdownAnalyzer:
    """Finds out why each machine is slow. The constructor scans the jobs of the cluster once for all machines."""

    def __init__(self, inputs: SlowdownInputs, alive: Collection[str]) -> None:
        """Index the jobs and reports. Only the reports of the `alive` nodes are still valid."""
        state = inputs.state
        self._inputs = inputs
        self._jobs: dict[str, list[Job]] = defaultdict(list)  # the current jobs of each node
        self._queued = 0
        for job in state.jobs.active.values():
            if job.node is None:
                self._queued += 1
            else:
                self._jobs[job.node].append(job)
        self._idle_since = {job.node: job.ended_at for job in state.jobs.finished.values() if job.node is not None}

        machines = {node: machine for node, machine in inputs.seen.machines.items() if node in alive}
        self._colocated = find_oversubscribed_nodes(state.members, machines)
        self._callers: dict[str, list[tuple[str, str]]] = defaultdict(list)  # by node: who cannot call it, and why
        for caller, machine in machines.items():
            for node, detail in machine.unreached.items():
                self._callers[node].append((caller, detail))
        self.shares = {node: self._selfplay_core_share(member) for node, member in state.members.items()}

    def describe_hardware(self, row: NodeRow) -> str:
        """Describe a machine briefly. Comparable machines get the same description."""
        machine = self._inputs.seen.machines.get(row.node_id)
        parts = []
        if machine is not None and machine.processor:
            parts.append(machine.processor)
        noun = "core" if row.cores == 1 else "cores"
        parts.append(f"{row.cores} {noun}" if row.cores else "no cores for jobs")
        if gpu_models := summarize_gpu_models(row.gpu_devices):
            parts += gpu_models
        elif row.gpus:
            parts.append(f"{row.gpus} GPUs")
        return ", ".join(parts)

    def find_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Yield the reasons why a machine plays less than it should. Those that stop it altogether come first."""
        if not row.alive:
            yield self._no_contact_condition(row)
            return
        causes = [*self._reported_causes(row), *self._setup_causes(row), *self._network_causes(row)]
        yield from causes
        if not causes and not row.unfit and not row.draining:
            yield from self._idle_causes(row)

    def _selfplay_core_share(self, member: Member) -> float:
        """Return the share of a machine's GPUs, or else of its cores, that selfplay can have; 0 while it drains."""
        if member.draining or not member.cores:
            return 0.0
        other_jobs = [job for job in self._jobs[member.node] if job.kind != "selfplay"]
        if member.gpus:
            return max(0.0, 1 - sum(job.gpus for job in other_jobs) / member.gpus)
        return max(0.0, 1 - sum(job.cores for job in other_jobs) / member.cores)

    def _no_contact_condition(self, row: NodeRow) -> Condition:
        silent_s = row.heard_ago_s
        probe_result = self._inputs.seen.probed.get(row.node_id, "")
        silence = "no contact" if silent_s is None else f"no contact for {format_duration(silent_s)}"
        return Condition(
            type=ConditionType.NODE_UNSCHEDULABLE,
            reason=unschedulable.SILENT,
            message=f"{silence}; {probe_result}" if probe_result else silence,
            value=silent_s,
            since=None if silent_s is None else max(0.0, self._inputs.now - silent_s),
        )

    def _setup_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Yield a condition if a node shares its cores with another, or if its clock is wrong."""
        colocated = self._colocated.get(row.node_id, ())
        machine = self._inputs.seen.machines.get(row.node_id)
        if colocated and machine is not None and row.unfit_reason != unschedulable.DUPLICATE_KEY:
            offered_cores = row.cores + sum(member.cores for member in colocated)
            others = join_names(sorted(member.node for member in colocated))
            text = (
                f"runs on the same machine as {others}: together they claim {offered_cores} cores, but the machine has "
                f"{machine.cores}; stop one of them, or set node.cores"
            )
            yield Condition(type=ConditionType.NODE_DUPLICATED, message=text, value=offered_cores)

        if row.clock_ahead_s is not None and abs(row.clock_ahead_s) > CLOCK_S:
            side = "ahead of" if row.clock_ahead_s > 0 else "behind"
            text = (
                f"its clock is {format_duration(abs(row.clock_ahead_s))} {side} the leader's: correct it (timedatectl "
                "set-ntp true)"
            )
            yield Condition(type=ConditionType.CLOCK_SKEW, message=text, value=row.clock_ahead_s)

    def _reported_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Yield why a machine gets no jobs, and what it has noticed itself, with start times on this node's clock."""
        seen = self._inputs.seen
        causes = [seen.unfit[row.node_id]] if row.node_id in seen.unfit else []
        if machine := seen.machines.get(row.node_id):
            causes += [condition for condition in machine.conditions if condition.type in SELF_REPORTED]
        for cause in causes:
            since = None if cause.since is None else cause.since - (row.clock_ahead_s or 0.0)
            yield cause.model_copy(update={"since": since})

    def _network_causes(self, row: NodeRow) -> Iterator[Condition]:
        if callers := self._callers.get(row.node_id):
            text = f"{join_names(sorted(caller for caller, _ in callers))} cannot reach it: {callers[0][1]}"
            yield Condition(type=ConditionType.NETWORK_DEGRADED, message=text, value=len(callers))
        elif row.round_trip_s is not None and row.round_trip_s > SLOW_S:
            text = f"its round trip to the leader takes {row.round_trip_s:.1f} s"
            yield Condition(type=ConditionType.NETWORK_DEGRADED, message=text, value=row.round_trip_s)

    def _idle_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Yield a condition if too many of a machine's cores have been idle for a while, and say why."""
        state = self._inputs.state
        now = self._inputs.now
        jobs = self._jobs.get(row.node_id, [])
        member = state.members[row.node_id]
        if any(job.gpus for job in jobs):  # its cores are meant to be idle between matches
            return
        idle_cores = row.cores - sum(job.cores for job in jobs)
        start_times = [job.started_at or now for job in jobs]
        since = max(self._idle_since.get(row.node_id) or 0.0, member.joined_at, *start_times, 0.0)
        if idle_cores <= IDLE_SHARE * row.cores or now - since < IDLE_S:
            return

        summary = f"{idle_cores} of {count_with_noun(row.cores, 'core')} {'is' if idle_cores == 1 else 'are'} idle"
        reason = "NoJobs"
        selfplay_wait = next((wait for wait in self._inputs.waits if wait.subject == "selfplay"), None)
        if state.halt is not None:
            detail = f"the cluster was halted by {state.halt.by}: {state.halt.reason}"
            reason = ConditionType.HALTED.value
            since = state.halt.at
        elif selfplay_wait is not None:
            detail = f"selfplay of {selfplay_wait.game} is paused: {selfplay_wait.message}"
        elif self._queued:
            detail = f"{count_with_noun(self._queued, 'job')} waiting, but none can run on this machine"
        else:
            detail = "the queue is empty"
        message = f"no work is available: {summary}; {detail}"
        yield Condition(type=ConditionType.NODE_IDLE, message=message, value=idle_cores, since=since, reason=reason)


def expected_games_per_h(
    rows: Sequence[NodeRow], shares: Mapping[str, float], hindered: Collection[str]
) -> dict[str, float | None]:
    """Estimate the games per hour that each machine should play, or None if there is no machine to compare it with.

    `shares` has the share of each machine's cores that is available for selfplay now. `hindered` machines are
    slowed down or idle.
    """
    # The reference machines are those without a slowdown. Scale their rates up to all their cores.
    playing_rows = (row for row in rows if row.games_per_h and shares.get(row.node_id))
    unhindered_rows = [row for row in playing_rows if not row.unfit and row.node_id not in hindered]
    full_rates = {row.node_id: (row.games_per_h or 0.0) / shares[row.node_id] for row in unhindered_rows}
    nodes_by_hardware = defaultdict[str, list[str]](list)
    for row in unhindered_rows:
        nodes_by_hardware[row.hardware].append(row.node_id)
    typical_rates = {
        hardware: median_high(full_rates[node] for node in nodes) for hardware, nodes in nodes_by_hardware.items()
    }
    rate_per_core = (
        median_high(full_rates[row.node_id] / row.cores for row in unhindered_rows) if unhindered_rows else 0.0
    )

    # Compare with the same hardware if possible, and otherwise per core. A machine is never its own only reference.
    expected: dict[str, float | None] = {}
    for row in rows:
        share = shares.get(row.node_id, 0.0)
        only_this_node = [row.node_id]
        if not share or row.unfit_reason in unschedulable.INTENDED:
            expected[row.node_id] = 0.0
        elif row.hardware in typical_rates and nodes_by_hardware[row.hardware] != only_this_node:
            expected[row.node_id] = share * typical_rates[row.hardware]
        elif unhindered_rows and [other.node_id for other in unhindered_rows[:2]] != only_this_node:
            expected[row.node_id] = share * row.cores * rate_per_core
        else:
            expected[row.node_id] = None
    return expected


def find_oversubscribed_nodes(
    members: Mapping[str, Member], machines: Mapping[str, MachineReport]
) -> dict[str, tuple[Member, ...]]:
    """Find nodes that share a machine and together offer more cores than it has. Each maps to the others there."""
    members_by_machine = defaultdict[str, list[Member]](list)
    for node, machine in machines.items():
        if machine.boot_id and node in members:
            members_by_machine[machine.boot_id].append(members[node])
    return {
        member.node: tuple(other for other in group if other is not member)
        for group in members_by_machine.values()
        if len(group) > 1 and sum(other.cores for other in group) > machines[group[0].node].cores
        for member in group
    }


def summarize_gpu_models(devices: Iterable[GpuReport]) -> list[str]:
    """Summarize GPUs by model, such as `2 x RTX 4090`."""
    counts = Counter(device.name for device in devices if device.name)
    models = []
    for name, count in counts.items():
        short_name = name
        for maker in MAKERS:
            short_name = short_name.removeprefix(maker)
        models.append(f"{count} x {short_name}")
    return models
