"""Computes each machine's expected speed, and why it is slower; pure.

A machine's expected speed is that of comparable machines that nothing holds back, or else its cores times what the
other machines reach per core. Cores that train or test nets play nothing, so they are left out of both figures. Each
cause has a figure that proves it. A machine without work is not at fault: the cluster is.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median_high

from managers.cluster.hardware_reports import GpuReport, MachineReport
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.report.diagnostics.slow_machines import SLOWING
from managers.report.status_lists import CAUSE_KINDS, render_slowdown_causes
from managers.report.status_records import NodeRow
from managers.report.text_format import count_with_noun, format_duration, join_names
from managers.runtime import unschedulable_reasons as unschedulable
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.members import Member

CLOCK_S = 60.0  # by which clocks may differ: nodes refuse calls of others that are further apart
SLOW_S = 1.0  # round trip of a heartbeat from which on a machine loses time with every file and command
IDLE_S = 60.0  # jobs take seconds to begin, so a shorter idle time is normal
IDLE_SHARE = 0.25  # of a machine's cores; fewer may be idle, because a free GPU has a core kept for it
MEASURED = frozenset({unschedulable.DISK_PRESSURE, unschedulable.MEMORY_PRESSURE})  # reported with their figures
MAKERS = ("NVIDIA ", "GeForce ", "Tesla ")  # uninformative words in GPU names


@dataclass(frozen=True, slots=True)
class SlowdownInputs:
    """What the causes depend on, apart from the nodes' rows."""

    state: ClusterState
    seen: NodesSnapshot
    now: float
    waits: Sequence[Condition] = ()  # of the deciders; only the leader has them


def add_slowdown_causes(rows: Iterable[NodeRow], inputs: SlowdownInputs) -> tuple[NodeRow, ...]:
    """The rows of all members with their hardware, the expected games per hour and the causes of a slowdown."""
    rows = tuple(rows)
    analyzer = SlowdownAnalyzer(inputs, {row.node_id for row in rows if row.alive})
    analyzed = []
    for row in rows:
        causes = tuple(render_slowdown_causes(analyzer.find_causes(row), row.node_id))
        analyzed.append(row.model_copy(update={"hardware": analyzer.describe_hardware(row), "causes": causes}))
    expected = expected_games_per_h(analyzed, analyzer.shares)
    return tuple(row.model_copy(update={"expected_per_h": expected[row.node_id]}) for row in analyzed)


class SlowdownAnalyzer:
    """Finds the causes of single machines; the constructor scans the jobs of the cluster once."""

    def __init__(self, inputs: SlowdownInputs, alive: Collection[str]) -> None:
        """`alive` are the nodes whose latest reports are still valid."""
        state = inputs.state
        self._inputs = inputs
        self._jobs: dict[str, list[Job]] = defaultdict(list)  # by node, those that it has now
        self._queued = 0
        for job in state.jobs.active.values():
            if job.node is None:
                self._queued += 1
            else:
                self._jobs[job.node].append(job)
        self._idle_since = {it.node: it.ended_at for it in state.jobs.finished.values() if it.node is not None}
        machines = {node: machine for node, machine in inputs.seen.machines.items() if node in alive}
        self._colocated = find_oversubscribed_nodes(state.members, machines)
        self._callers: dict[str, list[tuple[str, str]]] = defaultdict(list)  # by node: who cannot call it, and why
        for caller, machine in machines.items():
            for node, detail in machine.unreached.items():
                self._callers[node].append((caller, detail))
        self.shares = {node: self._selfplay_core_share(member) for node, member in state.members.items()}

    def describe_hardware(self, row: NodeRow) -> str:
        """A short description of a machine; comparable machines have the same one."""
        machine = self._inputs.seen.machines.get(row.node_id)
        cores = f"{row.cores} core{'' if row.cores == 1 else 's'}" if row.cores else "no cores for jobs"
        gpus = summarize_gpu_models(row.gpu_devices) or ([f"{row.gpus} GPUs"] if row.gpus else [])
        return ", ".join([*([machine.processor] if machine is not None and machine.processor else []), cores, *gpus])

    def find_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Why a machine plays less than it should; what stops it altogether comes first."""
        if not row.alive:
            yield self._no_contact_condition(row)
            return
        causes = [*self._unschedulable_causes(row), *self._self_reported_causes(row), *self._network_causes(row)]
        yield from causes
        if not causes and not row.unfit and not row.draining:
            yield from self._idle_causes(row)

    def _selfplay_core_share(self, member: Member) -> float:
        """The share of a machine's cores that may play: none in a drain, and not those with other jobs."""
        if member.draining or not member.cores:
            return 0.0
        others = sum(job.cores for job in self._jobs[member.node] if job.kind != "selfplay")
        return max(0.0, 1 - others / member.cores)

    def _no_contact_condition(self, row: NodeRow) -> Condition:
        for_s = row.heard_ago_s
        probed = self._inputs.seen.probed.get(row.node_id, "")
        how = "no contact" if for_s is None else f"no contact for {format_duration(for_s)}"
        return Condition(
            type=ConditionType.NODE_UNSCHEDULABLE,
            reason=unschedulable.SILENT,
            message=f"{how}; {probed}" if probed else how,
            value=for_s,
            since=None if for_s is None else max(0.0, self._inputs.now - for_s),
        )

    def _unschedulable_causes(self, row: NodeRow) -> Iterator[Condition]:
        """Why a machine gets no jobs, whatever its free capacity."""
        reason = unschedulable.infer_reason_code(row.unfit_reason, row.unfit)
        colocated = self._colocated.get(row.node_id, ())
        machine = self._inputs.seen.machines.get(row.node_id)
        if reason and not (reason in MEASURED and machine is not None):
            yield Condition(type=ConditionType.NODE_UNSCHEDULABLE, reason=reason, message=row.unfit)
        if colocated and machine is not None and reason != unschedulable.DUPLICATE_KEY:
            offered = row.cores + sum(it.cores for it in colocated)
            others = join_names(sorted(it.node for it in colocated))
            text = (
                f"runs on the same machine as {others}: together they claim {offered} cores, but the machine has "
                f"{machine.cores}; stop one of them, or set node.cores"
            )
            yield Condition(type=ConditionType.NODE_DUPLICATED, message=text, value=offered)
        if row.clock_ahead_s is not None and abs(row.clock_ahead_s) > CLOCK_S:
            side = "ahead of" if row.clock_ahead_s > 0 else "behind"
            text = (
                f"its clock is {format_duration(abs(row.clock_ahead_s))} {side} the leader's: correct it (timedatectl "
                "set-ntp true)"
            )
            yield Condition(type=ConditionType.CLOCK_SKEW, message=text, value=row.clock_ahead_s)

    def _self_reported_causes(self, row: NodeRow) -> Iterator[Condition]:
        machine = self._inputs.seen.machines.get(row.node_id)
        for condition in () if machine is None else machine.lacks:
            if condition.kind in CAUSE_KINDS.values():
                yield condition.to_condition(self._inputs.now)

    def _network_causes(self, row: NodeRow) -> Iterator[Condition]:
        if callers := self._callers.get(row.node_id):
            text = f"{join_names(sorted(caller for caller, _ in callers))} cannot reach it: {callers[0][1]}"
            yield Condition(type=ConditionType.NETWORK_DEGRADED, message=text, value=len(callers))
        elif row.round_trip_s is not None and row.round_trip_s > SLOW_S:
            text = f"its round trip to the leader takes {row.round_trip_s:.1f} s"
            yield Condition(type=ConditionType.NETWORK_DEGRADED, message=text, value=row.round_trip_s)

    def _idle_causes(self, row: NodeRow) -> Iterator[Condition]:
        state = self._inputs.state
        now = self._inputs.now
        jobs = self._jobs.get(row.node_id, [])
        member = state.members[row.node_id]
        idle = row.cores - sum(job.cores for job in jobs)
        latest = [job.started_at or now for job in jobs]
        since = max(self._idle_since.get(row.node_id) or 0.0, member.joined_at, *latest, 0.0)
        if idle <= IDLE_SHARE * row.cores or now - since < IDLE_S:
            return
        summary = f"{idle} of {count_with_noun(row.cores, 'core')} {'is' if idle == 1 else 'are'} idle"
        reason = "NoJobs"
        selfplay = next((it for it in self._inputs.waits if it.subject == "selfplay"), None)
        if state.halt is not None:
            detail = f"the cluster was halted by {state.halt.by}: {state.halt.reason}"
            reason = ConditionType.HALTED.value
            since = state.halt.at
        elif selfplay is not None:
            detail = f"selfplay of {selfplay.game} is paused: {selfplay.message}"
        elif self._queued:
            detail = f"{count_with_noun(self._queued, 'job')} waiting, but none can run on this machine"
        else:
            detail = "the queue is empty"
        message = f"no work is available: {summary}; {detail}"
        yield Condition(type=ConditionType.NODE_IDLE, message=message, value=idle, since=since, reason=reason)


def expected_games_per_h(rows: Sequence[NodeRow], shares: Mapping[str, float]) -> dict[str, float | None]:
    """What each machine should play per hour; None where no other machine shows it.

    `shares` are the shares of their cores that may play now.
    """
    free = [row for row in rows if row.games_per_h and shares.get(row.node_id) and runs_at_full_speed(row)]
    whole = {row.node_id: (row.games_per_h or 0.0) / shares[row.node_id] for row in free}  # with all cores
    alike = defaultdict[str, list[str]](list)
    for row in free:
        alike[row.hardware].append(row.node_id)
    best = {hardware: median_high(whole[node] for node in nodes) for hardware, nodes in alike.items()}
    per_core = median_high(whole[row.node_id] / row.cores for row in free) if free else 0.0
    expected: dict[str, float | None] = {}
    for row in rows:
        share = shares.get(row.node_id, 0.0)
        own = [row.node_id]
        if not share or unschedulable.infer_reason_code(row.unfit_reason, row.unfit) in unschedulable.INTENDED:
            expected[row.node_id] = 0.0
        elif row.hardware in best and alike[row.hardware] != own:
            expected[row.node_id] = share * best[row.hardware]
        elif free and [it.node_id for it in free[:2]] != own:
            expected[row.node_id] = share * row.cores * per_core
        else:
            expected[row.node_id] = None
    return expected


def runs_at_full_speed(row: NodeRow) -> bool:
    """Whether nothing holds a machine back now; a disk that will be full later does not."""
    return not row.unfit and all(cause.kind not in SLOWING | {"work"} for cause in row.causes)


def find_oversubscribed_nodes(
    members: Mapping[str, Member], machines: Mapping[str, MachineReport]
) -> dict[str, tuple[Member, ...]]:
    """The other nodes on a node's machine, where all of them together offer more cores than it has."""
    together = defaultdict[str, list[Member]](list)
    for node, machine in machines.items():
        if machine.boot_id and node in members:
            together[machine.boot_id].append(members[node])
    return {
        member.node: tuple(it for it in group if it is not member)
        for group in together.values()
        if len(group) > 1 and sum(it.cores for it in group) > machines[group[0].node].cores
        for member in group
    }


def summarize_gpu_models(devices: Iterable[GpuReport]) -> list[str]:
    """GPUs in a few words, such as `2 x RTX 4090`."""
    counts = Counter(device.name for device in devices if device.name)
    models = []
    for name, count in counts.items():
        short = name
        for maker in MAKERS:
            short = short.removeprefix(maker)
        models.append(f"{count} x {short}")
    return models
