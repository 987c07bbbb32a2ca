"""The events that `GossipProtocol.step` takes, and the effects that it returns, to be carried out in order."""

from dataclasses import dataclass

from p2p.gossip.member_record import MemberStatus, NodeMetadata, SignedRecord


@dataclass(frozen=True, slots=True)
class TimerTick:
    """The time `GossipProtocol.next_tick_at` is reached."""


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """A connection to a member was opened, by either side. It replaces an earlier one to the same member."""

    peer: str


@dataclass(frozen=True, slots=True)
class PeerDisconnected:
    """The last connection to a member has ended."""

    peer: str


@dataclass(frozen=True, slots=True)
class DialFailed:
    """No connection to a member could be opened."""

    peer: str


@dataclass(frozen=True, slots=True)
class FrameReceived:
    """A frame has come from a connected member."""

    peer: str
    frame: bytes


@dataclass(frozen=True, slots=True)
class OwnMetadataChanged:
    """This node's metadata has changed: its addresses, health or files, for example."""

    metadata: NodeMetadata


@dataclass(frozen=True, slots=True)
class LeaveRequested:
    """The node leaves the cluster cleanly. Send the frames that follow before closing the connections."""


type GossipEvent = (
    TimerTick | PeerConnected | PeerDisconnected | DialFailed | FrameReceived | OwnMetadataChanged | LeaveRequested
)


@dataclass(frozen=True, slots=True)
class SendFrame:
    """Send a frame to a connected member."""

    peer: str
    frame: bytes


@dataclass(frozen=True, slots=True)
class DialPeer:
    """Open a connection to a member. `PeerConnected` or `DialFailed` follows within seconds."""

    peer: str
    addresses: tuple[str, ...]  # the addresses to try, the best first


@dataclass(frozen=True, slots=True)
class DisconnectPeer:
    """Close all connections to a member; no event has to follow."""

    peer: str


@dataclass(frozen=True, slots=True)
class MemberChanged:
    """A member is new, or its status or record has changed. A status of None means that it was forgotten."""

    node: str
    status: MemberStatus | None
    record: SignedRecord


@dataclass(frozen=True, slots=True)
class IsolationChanged:
    """This node now assumes that it is cut off from the cluster, or no longer does."""

    isolated: bool


@dataclass(frozen=True, slots=True)
class OwnSessionSuperseded:
    """Another run of this node has a higher epoch: there is a second process, or the clock was set back.

    Other members ignore the present run. It must end, or start again with an epoch above this one.
    """

    epoch: int


@dataclass(frozen=True, slots=True)
class FrameRejected:
    """A member has sent an invalid frame, which was ignored."""

    peer: str
    reason: str


type GossipEffect = (
    SendFrame | DialPeer | DisconnectPeer | MemberChanged | IsolationChanged | OwnSessionSuperseded | FrameRejected
)
