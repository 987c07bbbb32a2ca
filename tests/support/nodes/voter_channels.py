"""The identities of two voters."""

from p2p.auth.node_key import NodeKey
from p2p.consensus.process.secure_channel import LocalIdentity
from tests.support.nodes.guarded_node import CLUSTER, node_key

A, B = "voter-a", "voter-b"
KEYS = {node: node_key(node).public for node in (A, B)}


def voter_identity(node: str, *, cluster: str = CLUSTER, key: NodeKey | None = None) -> LocalIdentity:
    """A voter, with its own key where none is given."""
    return LocalIdentity(cluster, node, key or node_key(node))
