"""Tells where the effective value of each setting comes from: a source on this node, or a revision of the cluster."""

from collections.abc import Mapping

from managers.state.records.settings import ClusterSettings
from ringrift_core.config.catalog import format_yaml
from ringrift_core.config.cluster_patch import cluster_values, explicit_values
from ringrift_core.config.cluster_scope import MACHINE_OVERRIDES
from ringrift_core.config.loading import DEFAULT
from ringrift_core.config.schema import Settings


def describe_setting_sources(
    cluster: ClusterSettings | None, effective: Settings, local: Settings, local_sources: Mapping[str, str]
) -> Mapping[str, str]:
    """The source of each setting, by key. A value that this node was started with keeps its flag, variable or file."""
    if cluster is None:
        return local_sources
    sources, explicit = dict(local_sources), explicit_values(local)
    for key, value in cluster_values(effective).items():
        origin = cluster.origins.get(key)
        if origin is None or cluster.values[key] != value:  # this release cannot use the cluster's value
            sources[key] = DEFAULT
        elif not origin.source.is_from_node or (key, value) not in explicit.items():
            sources[key] = f"cluster revision {origin.revision}: {origin.source} by {origin.by}"
        if key in MACHINE_OVERRIDES and explicit.get(key, value) != value:
            sources[key] += f"; jobs on this node use {format_yaml(explicit[key])} from {local_sources[key]}"
    return sources
