"""The size at which a cluster counts as large: its nodes then track only their neighbours' files."""

from managers.state.cluster_state import ClusterState

SMALL_CLUSTER_MAX = 12  # nodes that all read each other's lists of files


def is_large_cluster(state: ClusterState) -> bool:
    """Whether the cluster has more than SMALL_CLUSTER_MAX nodes, silent ones included."""
    return len(state.members) > SMALL_CLUSTER_MAX
