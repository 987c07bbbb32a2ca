"""DuplicateNodeDetector: detects two processes running as the same node, because a data folder was copied with its key."""

from managers.state.members import Member

LATE_S = 5.0  # requests of a process that has ended may still arrive, but all at once
FORGET_S = 60.0


class DuplicateNodeDetector:
    """Nodes that run twice, as their heartbeats show to the leader."""

    def __init__(self) -> None:
        # First and latest heartbeat of an earlier session, in monotonic seconds, by node and current session
        self._earlier: dict[tuple[str, int], tuple[float, float]] = {}

    def record_heartbeat(self, member: Member, session: int, at: float) -> bool:
        """Record a member's heartbeat; return whether an earlier process is running alongside its sender."""
        self._earlier = {who: it for who, it in self._earlier.items() if at - it[1] < FORGET_S}
        if session < member.session:
            who = member.node, member.session
            self._earlier[who] = self._earlier.get(who, (at, at))[0], at
        return session == member.session and self.is_running_twice(member)

    def is_running_twice(self, member: Member) -> bool:
        """Whether a process of an earlier session is still running alongside the one that joined last."""
        first, latest = self._earlier.get((member.node, member.session), (0.0, 0.0))
        return latest - first > LATE_S
