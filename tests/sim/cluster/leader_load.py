"""What leading a simulated cluster costs its owner, in CPU time and control traffic.

Shipped code is timed where it runs here, and scaled to how often a real node runs it. HTTP is modelled with the figures
of `tests.soak.measurements.many_guests`; those include the deciders of that run, so the sum errs on the high side.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from time import process_time
from typing import TYPE_CHECKING

from managers.pipeline import PASS_MIN_S, WAKE_S_PER_MEMBER
from managers.state.cluster_state import SMALL_CLUSTER_MAX, CommandResult, TransitionKind
from p2p.membership.liveness.heartbeat_sender import BEATS_PER_LEASE

if TYPE_CHECKING:
    from tests.sim.cluster.simulator import ClusterSim

BASE_CORES, CORES_PER_NODE = 0.08, 0.00032
HEARTBEAT_BYTES = (2100, 390)  # received and sent by the leader
POLL_BYTES, COMMAND_BYTES = (550, 530), 35  # of a follower's poll; more for each command in it
JOB_BYTES = 400  # of a heartbeat, for each job
CALL_BYTES = 1000  # each way, for a proposal, an audit or a plan; estimated
JOIN_BYTES = 2_000_000  # the package and a snapshot
CHARGE_S = 10.0


class LeaderLoad:
    """CPU seconds by purpose; traffic goes to the owner's link."""

    def __init__(self, sim: "ClusterSim") -> None:
        self._sim = sim
        self.timed_s, self.modelled_s = Counter(), Counter()
        self.slowest_s: dict[str, float] = {}  # of one pass
        self.calls = 0  # since the last charge
        self.node_bytes = (0.0, 0.0)  # that a node has sent and received, if it was there from the start
        self._commands = self._wakes = 0
        self._woken_t = 0.0
        self._passes: dict[str, float] = {}  # that a real node had made by the last simulated one
        sim.every(CHARGE_S, self._charge)

    @contextmanager
    def measure(self, name: str, interval_s: float, *, wakes: bool = False) -> Iterator[None]:
        """Time one pass of a service that really runs at this interval and, with `wakes`, after changes."""
        began, passes = process_time(), self._sim.t / interval_s + wakes * self._wakes
        yield
        took_s = process_time() - began
        self.timed_s[name] += took_s * (passes - self._passes.get(name, passes - 1))
        self._passes[name], self.slowest_s[name] = passes, max(took_s, self.slowest_s.get(name, 0.0))

    def record_command(self, result: CommandResult) -> None:
        sim, kinds = self._sim, {transition.what for transition in result.transitions}
        self._commands += 1
        if TransitionKind.MEMBER_JOINED in kinds and sim.state.members[result.transitions[0].node].cores:
            sim.owner.link.up.carry(sim.t, JOIN_BYTES, "joins")
        pause_s = (
            WAKE_S_PER_MEMBER * len(sim.state.members) if len(sim.state.members) > SMALL_CLUSTER_MAX else PASS_MIN_S
        )
        if kinds - {TransitionKind.DATA_COUNTED} and sim.t >= self._woken_t + pause_s:
            self._wakes, self._woken_t = self._wakes + 1, sim.t

    def _charge(self) -> None:
        sim, others = self._sim, len(self._sim.living.nodes) - 1
        self.modelled_s["HTTP and state"] += CHARGE_S * (BASE_CORES + CORES_PER_NODE * others)
        if others > 0:
            beats = CHARGE_S * BEATS_PER_LEASE / sim.settings.jobs.lease_seconds
            polls = min(self._commands + 1, CHARGE_S / min(5.0, max(0.1, others / 100)))
            calls = CALL_BYTES * (self.calls + self._commands) / others
            down, up = (beats * HEARTBEAT_BYTES[way] + polls * POLL_BYTES[way] + calls for way in (0, 1))
            down += beats * JOB_BYTES * len(sim.state.jobs.active) / others
            up += COMMAND_BYTES * self._commands
            sim.owner.link.down.carry(sim.t, others * down, "control")
            sim.owner.link.up.carry(sim.t, others * up, "control")
            self.node_bytes = (self.node_bytes[0] + down, self.node_bytes[1] + up)
        self._commands = self.calls = 0
