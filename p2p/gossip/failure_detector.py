"""SWIM failure detection: direct and indirect probes, local health, and noticing that this node is cut off.

A node counts as isolated if it loses more than a third of all members during one suspicion timeout, or more than a
third of its neighbours and itself. Then it declares no member dead for `GossipProfile.isolation_s`, but accepts such
verdicts from members that still reach it. After that it declares members dead again, because a cluster may really lose
that many at once. Back in contact, it first waits for one suspicion timeout, to receive the refutations that it has
missed.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from p2p.gossip.messages import Ack, Ping, PingReq, PingReqResult, encode_flat_message
from p2p.gossip.neighbour_links import GossipLinks

PROBES_MAX = 256  # most probes under way at once; further ones are dropped
NACK_SHARE = 0.8  # a helper sends a nack after this fraction of `indirect_s` without an ack


@dataclass(slots=True)
class PendingProbe:
    """One attempt to reach a member."""

    target: str
    sent_at: float
    requester: tuple[str, int] | None  # the member that requested it, and its probe number; None for own probes
    helpers: dict[str, bool] | None = None  # members that were asked, and whether they sent a nack


class Prober:
    """Probes the neighbours of one node, if necessary through other members (helpers).

    `suspect` gets each neighbour that did not ack, and the helpers that did not reach it either.
    """

    def __init__(self, links: GossipLinks, suspect: Callable[[str, list[str]], None]) -> None:
        self._links = links
        self._suspect = suspect
        self._view = links.view
        self._timers = links.timers
        self._rng = links.rng
        self._probes: dict[int, PendingProbe] = {}
        self._own_targets: set[str] = set()  # targets of this node's own probes
        self._number = 0  # the number of the latest probe; 0 is the first ping of a connection
        self._idle_rounds = 0  # rounds since the latest probe
        self.score = 0  # the local health score; see `GossipProfile.score_max`

    def adjust_local_health(self, points: int) -> None:
        """Change the health score. It is higher the more this node itself seems to be the slow one."""
        self.score = max(0, min(self._links.profile.score_max, self.score + points))

    def probe_next_neighbour(self) -> None:
        """Probe the neighbour that has been silent for longest. Skips `score` rounds between two probes."""
        self._idle_rounds += 1
        if self._idle_rounds <= self.score:
            return
        self._idle_rounds = 0
        candidates = [
            (neighbour.checked_at, node)
            for node, neighbour in self._links.neighbours.items()
            if node not in self._own_targets
        ]
        if candidates:
            _, target = min(candidates)
            self.start_probe(target)

    def start_probe(self, target: str, requester: tuple[str, int] | None = None) -> None:
        """Begin to probe a member, for this node or for `requester`."""
        if len(self._probes) >= PROBES_MAX or (requester is None and target in self._own_targets):
            return

        self._number += 1
        number = self._number
        probe = PendingProbe(target, self._timers.now, requester)
        self._probes[number] = probe
        if requester is None:
            self._own_targets.add(target)
            if neighbour := self._links.neighbours.get(target):
                neighbour.checked_at = self._timers.now

        if target in self._links.open:
            self._send_ping(number, probe)
        elif not self._links.dial(target):
            self._on_ping_timeout(number)
            return
        indirect_s = self._links.profile.indirect_s
        pause_s = self._links.ack_timeout_s(target) if requester is None else NACK_SHARE * indirect_s
        self._timers.call_later(pause_s, self._on_ping_timeout, number)

    def _send_ping(self, number: int, probe: PendingProbe) -> None:
        probe.sent_at = self._timers.now
        self._links.send(probe.target, encode_flat_message(Ping(number, self._view.digest)))
        # Tell the target that it is suspected, so that it can refute the suspicion.
        if probe.target in self._view.suspicions:
            self._links.queue_update(probe.target, probe.target, with_record=False)

    def _on_ping_timeout(self, number: int) -> None:
        """Ask helpers to probe the member, or report the failure to the requester."""
        probe = self._probes.get(number)
        if probe is None or probe.helpers is not None:
            return
        if probe.requester is not None:
            self._finish_probe(number)
            self._report_to_requester(probe.requester, reached=False)
            return

        probe.helpers = dict.fromkeys(self._choose_indirect_probers(probe.target), False)
        for helper in probe.helpers:
            if helper in self._links.open:
                self._links.send(helper, encode_flat_message(PingReq(number, probe.target)))
            else:
                self._links.dial(helper)
        self._timers.call_later(self._links.profile.indirect_s * (self.score + 1), self._on_indirect_timeout, number)

    def _report_to_requester(self, requester: tuple[str, int], *, reached: bool) -> None:
        peer, number = requester
        self._links.send(peer, encode_flat_message(PingReqResult(number, reached)))

    def _choose_indirect_probers(self, target: str) -> list[str]:
        """Choose helpers among the member's neighbours, first those that are connected to this node."""
        member = self._view.members.get(target)
        if member is None:
            return []
        neighbours = self._view.rings.neighbours(target, member.record.metadata.reach)
        candidates = [node for node in neighbours if node != self._links.own and node not in self._view.suspicions]
        self._rng.shuffle(candidates)
        candidates.sort(key=lambda node: node not in self._links.open)
        return candidates[: self._links.profile.helpers]

    def _on_indirect_timeout(self, number: int) -> None:
        """End a probe that neither this node nor a helper got an ack for, and report the target as suspect."""
        probe = self._probes.get(number)
        if probe is None:
            return
        self._finish_probe(number)
        nacking_helpers = [helper for helper, is_nack in (probe.helpers or {}).items() if is_nack]
        # A helper that sent neither an ack nor a nack suggests that this node is the slow one.
        self.adjust_local_health(len(probe.helpers) - len(nacking_helpers) if probe.helpers else 1)
        self._links.record_missed_probe(probe.target)
        self._suspect(probe.target, nacking_helpers)

    def _finish_probe(self, number: int) -> None:
        probe = self._probes.pop(number)
        if probe.requester is None:
            self._own_targets.discard(probe.target)

    def on_connected(self, peer: str) -> None:
        """Send the pings and requests to helpers that waited for this connection."""
        for number, probe in self._probes.items():
            if probe.target == peer:
                self._send_ping(number, probe)
            elif probe.helpers and probe.helpers.get(peer) is False:
                self._links.send(peer, encode_flat_message(PingReq(number, probe.target)))

    def on_dial_failed(self, peer: str) -> None:
        """Stop waiting for a member that cannot be dialled, whether it is the target or a helper of a probe."""
        for number, probe in list(self._probes.items()):
            if probe.target == peer:
                self._on_ping_timeout(number)
            elif probe.helpers and probe.helpers.get(peer) is False:
                del probe.helpers[peer]

    def handle_ack(self, peer: str, ack: Ack) -> None:
        """Process a member's ack: its probe has succeeded."""
        probe = self._probes.get(ack.number)
        if probe is None or probe.target != peer:
            return
        self._finish_probe(ack.number)
        if probe.requester is not None:
            self._report_to_requester(probe.requester, reached=True)
            return
        self.adjust_local_health(-1)
        self._links.open[peer].record_round_trip(self._timers.now - probe.sent_at)

    def handle_ping_req_result(self, peer: str, result: PingReqResult) -> None:
        """Process a helper's report whether the target has responded."""
        probe = self._probes.get(result.number)
        if probe is None or not probe.helpers or peer not in probe.helpers:
            return
        if result.reached:
            self._finish_probe(result.number)
            self._links.record_missed_probe(probe.target)
        else:
            probe.helpers[peer] = True

    def handle_ping_req(self, peer: str, request: PingReq) -> None:
        """Probe a member because another one has asked this node to."""
        if request.target != self._links.own and request.target in self._view.members:
            self.start_probe(request.target, (peer, request.number))


class IsolationDetector:
    """Decides whether this node is isolated, and whether it may declare members dead."""

    def __init__(self, links: GossipLinks) -> None:
        self._links = links
        self._view = links.view
        self._timers = links.timers
        self._deaths: deque[float] = deque()  # when members died; only the latest matter
        self._isolated_since: float | None = None
        self._grace_until = 0.0
        self.heard_at = self._timers.now  # when the latest frame came from anybody
        self.presumed_dead: dict[str, None] = {}  # members that this node declared dead while isolated

    @property
    def is_isolated(self) -> bool:
        """Whether this node is isolated, as of the latest `update_status`."""
        return self._isolated_since is not None

    def update_status(self) -> bool:
        """Decide again whether this node is isolated, and return whether that has changed."""
        now = self._timers.now
        member_count = len(self._view.rings)
        neighbours = self._links.neighbours
        suspicion_s = self._links.profile.suspicion_timeout_s(member_count)
        while self._deaths and self._deaths[0] < now - suspicion_s:
            self._deaths.popleft()

        # The node is isolated if it has lost over a third of all members, or of its neighbours and itself.
        lost_members = len(self._view.suspicions) + len(self._deaths)
        lost_neighbours = sum(node in self._view.suspicions for node in neighbours)
        is_alone = bool(self.presumed_dead) or (member_count > 1 and not neighbours)
        lost_many_members = 3 * lost_members > member_count + len(self._deaths)
        lost_many_neighbours = 3 * lost_neighbours > len(neighbours) + 1
        isolated = is_alone or lost_many_members or lost_many_neighbours
        if isolated is self.is_isolated:
            return False

        if self._isolated_since is not None and now - self._isolated_since > suspicion_s:
            self._grace_until = now + suspicion_s
        self._isolated_since = now if isolated else None
        return True

    @property
    def can_declare_dead(self) -> bool:
        """Whether this node may declare members dead because of its own probes."""
        if self._isolated_since is None:
            return self._timers.now >= self._grace_until
        return self._timers.now - self._isolated_since >= self._links.profile.isolation_s

    def record_expired_suspicion(self, node: str, suspected_at: float) -> bool:
        """Record that a suspicion has run out, and return whether the member counts as dead.

        If this node has received no frame since the suspicion began, the member is only presumed dead.
        """
        self._deaths.append(self._timers.now)
        if self.heard_at >= suspected_at:
            return True
        self.presumed_dead[node] = None
        return False
