"""Two voters and the channel between them, without a network."""

import random
from collections.abc import Mapping

from p2p.auth.node_key import NodeKey
from p2p.consensus.process.secure_channel import LocalIdentity, SecureChannel
from tests.support.nodes.guarded_node import CLUSTER, node_key

A, B = "voter-a", "voter-b"
KEYS = {node: node_key(node).public for node in (A, B)}


def voter_identity(node: str, *, cluster: str = CLUSTER, key: NodeKey | None = None) -> LocalIdentity:
    """A voter, with its own key where none is given."""
    return LocalIdentity(cluster, node, key or node_key(node))


def dialing_channel(
    me: LocalIdentity | None = None, to: str = B, *, keys: Mapping[str, bytes] = KEYS, seed: int = 1
) -> SecureChannel:
    """The side of A, which dials."""
    return SecureChannel(me or voter_identity(A), keys.get, random.Random(seed).randbytes, dialled=to)


def accepting_channel(
    me: LocalIdentity | None = None, *, keys: Mapping[str, bytes] = KEYS, seed: int = 2
) -> SecureChannel:
    """The side of B, which is dialled."""
    return SecureChannel(me or voter_identity(B), keys.get, random.Random(seed).randbytes)


def run_handshake(one: SecureChannel, other: SecureChannel) -> list[bytes]:
    """The whole handshake; what the two sent, in turn. ChannelError where one refuses the other."""
    sent = [one.start_handshake()]
    sides = (other, one)
    while sent[-1]:
        received = sides[(len(sent) - 1) % 2].receive(sent[-1])
        assert received.frames == ()
        sent.append(received.reply)
    return sent[:-1]


def connect_channels(seed: int = 1) -> tuple[SecureChannel, SecureChannel]:
    """Both sides of a channel that stands."""
    one, other = dialing_channel(seed=seed), accepting_channel(seed=seed + 1)
    run_handshake(one, other)
    assert (one.peer, other.peer) == (B, A)
    return one, other
