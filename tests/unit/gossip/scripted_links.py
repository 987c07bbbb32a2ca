"""The connections of one gossip node without its periodic work, so that a test triggers each step."""

from math import inf
from random import Random

from p2p.gossip.member_record import MemberStatus
from p2p.gossip.member_table import MemberState, MemberTable
from p2p.gossip.neighbour_links import GossipLinks
from p2p.gossip.suspicion_timer import SuspicionTimer
from p2p.gossip.timer_queue import TimerQueue
from p2p.gossip.timing_profile import LAN
from tests.unit.gossip.scripted_peers import record, sent


class ScriptedLinks(GossipLinks):
    """The links of the node `own`, by default connected to all `members`."""

    def __init__(self, members, connected=None):
        self.view = MemberTable()
        for node in ("own", *members):
            self.add(node)
        super().__init__("own", self.view, TimerQueue(100.0, lag_s=inf), LAN, Random(1), [])
        for peer in members if connected is None else connected:
            self.on_connected(peer)
            self.effects.clear()

    def add(self, node, **fields):
        self.view.upsert(MemberState(record(node, **fields), MemberStatus.ALIVE, 0.0))

    def suspect(self, *nodes):
        self.view.suspicions = {node: SuspicionTimer(self.timers.now, 1, 1, 0) for node in nodes}

    def wait(self, seconds):
        self.timers.advance_clock(self.timers.now + seconds)
        self.timers.run_due()

    def take(self):
        """Return the effects since the last call."""
        effects = self.effects.copy()
        self.effects.clear()
        return effects

    def take_messages(self, kind=None):
        return sent(self.take(), kind)
