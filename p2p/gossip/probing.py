"""Probes neighbours in turn, directly and then through others, and measures this node's own health."""

from collections.abc import Callable
from dataclasses import dataclass

from p2p.gossip.frame import Ack, Ping, PingReq, PingReqResult, encode
from p2p.gossip.links import Links

PROBES_MAX = 256  # under way; questions of others beyond that get no answer
REFUSAL_SHARE = 0.8  # of the time that a helper has: then it says that it had no answer


@dataclass(slots=True)
class Probe:
    """One attempt to reach a member."""

    target: str
    sent_at: float
    asker: tuple[str, int] | None  # the member that asked for it, with its number; None: this node itself
    helpers: dict[str, bool] | None = None  # members that were asked, and whether they had no answer


class Prober:
    """Probes the neighbours of one node, if necessary through other members (helpers).

    `suspect` gets each neighbour that did not answer, and the helpers that did not reach it either.
    """

    def __init__(self, links: Links, suspect: Callable[[str, list[str]], None]) -> None:
        self._links, self._suspect = links, suspect
        self._view, self._table, self._rng = links.view, links.table, links.rng
        self._probes: dict[int, Probe] = {}
        self._own: set[str] = set()  # targets of this node's own probes
        self._number = 0  # of the latest probe; 0 in greetings
        self._rested = 0  # rounds since the latest probe
        self.score = 0

    def change_score(self, points: int) -> None:
        """Change the health score; it is higher the more this node itself seems to be the slow one."""
        self.score = max(0, min(self._links.profile.score_max, self.score + points))

    def round(self) -> None:
        """Probe the neighbour that has been silent for longest; skips `score` rounds between two probes."""
        self._rested += 1
        if self._rested <= self.score:
            return
        self._rested = 0
        waiting = [(it.checked_at, node) for node, it in self._links.neighbours.items() if node not in self._own]
        if waiting:
            self.probe(min(waiting)[1])

    def probe(self, target: str, asker: tuple[str, int] | None = None) -> None:
        """Begin to probe a member, for this node or for `asker`."""
        if len(self._probes) >= PROBES_MAX or (asker is None and target in self._own):
            return
        self._number += 1
        number = self._number
        probe = self._probes[number] = Probe(target, self._table.now, asker)
        if asker is None:
            self._own.add(target)
            if neighbour := self._links.neighbours.get(target):
                neighbour.checked_at = self._table.now
        if target in self._links.open:
            self._ping(number, probe)
        elif not self._links.dial(target):
            self._failed(number)
            return
        pause_s = self._links.timeout_s(target) if asker is None else REFUSAL_SHARE * self._links.profile.indirect_s
        self._table.after(pause_s, self._failed, number)

    def _ping(self, number: int, probe: Probe) -> None:
        probe.sent_at = self._table.now
        self._links.send(probe.target, encode(Ping(number, self._view.digest)))
        if probe.target in self._view.suspicions:  # so it can refute that
            self._links.queue_update(probe.target, probe.target, with_record=False)

    def _failed(self, number: int) -> None:
        """The ping was not answered: ask helpers to probe the member, or report it to the node that asked."""
        probe = self._probes.get(number)
        if probe is None or probe.helpers is not None:
            return
        if probe.asker is not None:
            self._end(number)
            self._links.send(probe.asker[0], encode(PingReqResult(probe.asker[1], reached=False)))
            return
        probe.helpers = dict.fromkeys(self._helpers(probe.target), False)
        for helper in probe.helpers:
            if helper in self._links.open:
                self._links.send(helper, encode(PingReq(number, probe.target)))
            else:
                self._links.dial(helper)
        self._table.after(self._links.profile.indirect_s * (self.score + 1), self._on_indirect_timeout, number)

    def _helpers(self, target: str) -> list[str]:
        """Choose helpers among the member's neighbours, first those that are connected to this node."""
        member = self._view.members.get(target)
        if member is None:
            return []
        others = self._view.rings.neighbours(target, member.record.about.reach)
        able = [it for it in others if it != self._links.own and it not in self._view.suspicions]
        self._rng.shuffle(able)
        return sorted(able, key=lambda it: it not in self._links.open)[: self._links.profile.helpers]

    def _on_indirect_timeout(self, number: int) -> None:
        """End a probe that neither this node nor a helper got an answer to, and report the target as suspect."""
        probe = self._probes.get(number)
        if probe is None:
            return
        self._end(number)
        refused = [helper for helper, refused in (probe.helpers or {}).items() if refused]
        self.change_score(len(probe.helpers) - len(refused) if probe.helpers else 1)
        self._links.missed(probe.target)
        self._suspect(probe.target, refused)

    def _end(self, number: int) -> None:
        probe = self._probes.pop(number)
        if probe.asker is None:
            self._own.discard(probe.target)

    def connected(self, peer: str) -> None:
        """Send the pings and requests to helpers that waited for this connection."""
        for number, probe in self._probes.items():
            if probe.target == peer:
                self._ping(number, probe)
            elif probe.helpers and probe.helpers.get(peer) is False:
                self._links.send(peer, encode(PingReq(number, probe.target)))

    def dial_failed(self, peer: str) -> None:
        """Continue the probes that waited for a connection to this member: there will be none."""
        for number, probe in list(self._probes.items()):
            if probe.target == peer:
                self._failed(number)
            elif probe.helpers and probe.helpers.get(peer) is False:
                del probe.helpers[peer]

    def acked(self, peer: str, ack: Ack) -> None:
        """Process a member's answer to a ping: its probe has succeeded."""
        probe = self._probes.get(ack.number)
        if probe is None or probe.target != peer:
            return
        self._end(ack.number)
        if probe.asker is not None:
            self._links.send(probe.asker[0], encode(PingReqResult(probe.asker[1], reached=True)))
            return
        self.change_score(-1)
        self._links.open[peer].measure(self._table.now - probe.sent_at)

    def handle_ping_req_result(self, peer: str, result: PingReqResult) -> None:
        """Process a helper's report whether the target has answered."""
        probe = self._probes.get(result.number)
        if probe is None or not probe.helpers or peer not in probe.helpers:
            return
        if result.reached:
            self._end(result.number)
            self._links.missed(probe.target)
        else:
            probe.helpers[peer] = True

    def handle_ping_req(self, peer: str, request: PingReq) -> None:
        """Probe a member because another one has asked this node to."""
        if request.target != self._links.own and request.target in self._view.members:
            self.probe(request.target, (peer, request.number))
