"""NodeFacade: what the HTTP handlers see of a running node, including where each of its settings comes from.

A handler that serves a single part, such as gossip or the relay, gets that part instead.
"""

import asyncio
from collections.abc import Mapping

from managers.cluster.download_reports import ChampionInstallReports
from managers.deciders.scheduling.free_capacity import usable_gpus
from managers.pipeline import Pipeline
from managers.report.node_status import JobActivity, collect_job_activity
from managers.report.status_cache import StatusCache
from managers.runtime.supervisor import Supervisor
from managers.state.cluster_state import ClusterState
from managers.state.commands import Enqueue
from managers.state.records.settings import ClusterSettings
from ringrift_core.config.loading import DEFAULT
from ringrift_core.config.schema import Settings
from ringrift_core.config.setting_scopes import MACHINE_OVERRIDES
from ringrift_core.config.settings_catalog import format_yaml_value
from ringrift_core.config.settings_patch import cluster_values, explicitly_set_values

SETTLE_S = 0.05  # a started service gets this long to settle before its state is reported
SERVICE_S = 30.0  # how long a service and its dependents may take to stop


def describe_setting_sources(
    cluster: ClusterSettings | None, effective: Settings, local: Settings, local_sources: Mapping[str, str]
) -> Mapping[str, str]:
    """Return the source of each setting, by key.

    If this node was started with the value in force, the source remains the flag, variable or file that set it.
    """
    if cluster is None:
        return local_sources

    sources = dict(local_sources)
    explicit = explicitly_set_values(local)
    for key, value in cluster_values(effective).items():
        origin = cluster.origins.get(key)
        if origin is None or cluster.values[key] != value:  # this release cannot use the cluster's value
            sources[key] = DEFAULT
        elif not origin.source.is_from_node or (key, value) not in explicit.items():
            sources[key] = f"cluster revision {origin.revision}: {origin.source} by {origin.by}"
        if key in MACHINE_OVERRIDES and explicit.get(key, value) != value:
            sources[key] += f"; jobs on this node use {format_yaml_value(explicit[key])} from {local_sources[key]}"
    return sources


class NodeFacade:
    """A node as the handlers see it."""

    def __init__(self, pipeline: Pipeline, status_cache: StatusCache, provenance: Mapping[str, str]) -> None:
        self._pipeline = pipeline
        local = pipeline.node
        self.local = local  # knows the machines and jobs, and writes commands to the state
        self.board = status_cache  # has the node's status and health
        self._local_sources = provenance
        self.folder = local.folder
        self.clock = local.clock
        self.journal = pipeline.journal
        self.registry = local.installer.registry
        self.intake = pipeline.intake
        self.promotion = pipeline.promotion
        self.rollback = pipeline.rollback

    @property
    def settings(self) -> Settings:
        """The effective settings now."""
        return self.local.settings

    @property
    def setting_sources(self) -> Mapping[str, str]:
        """Where each effective setting comes from, by path."""
        local = self.local.live_settings.local
        return describe_setting_sources(self.state.settings, self.settings, local, self._local_sources)

    @property
    def state(self) -> ClusterState:
        """The replicated state now."""
        return self.local.state

    @property
    def write_problem(self) -> str:
        """Why this node cannot update the state, or "" if it can."""
        return self._pipeline.consensus.write_problem

    @property
    def champion_install_reports(self) -> ChampionInstallReports:
        """The nodes' reports on downloading and installing the champions."""
        return self._pipeline.net_reports

    @property
    def job_activity(self) -> Mapping[str, JobActivity]:
        """The jobs that run, as far as this node knows."""
        return collect_job_activity(self._pipeline)

    def build_training_job(self, game: str, size: str | None = None, target: str | None = None) -> Enqueue:
        """Build the command that queues a training run.

        If `target` names a node, the run is sized for that node. If `size` is given, the net grows to that size.
        """
        has_gpu = self._pipeline.has_usable_gpu
        member = None if target is None else self.state.members.get(target)
        if member is not None:
            has_gpu = usable_gpus(member, self.local.machines.get(member.node)) > 0
        return self._pipeline.training.dispatch_training_job(self.state, game, size, has_gpu=has_gpu)

    async def start_service(self, name: str) -> None:
        """Start a service.

        Raises RulesError if it cannot be started.
        """
        self._find_supervisor(name).start(name)
        await asyncio.sleep(SETTLE_S)

    async def stop_service(self, name: str) -> None:
        """Stop a service and those that depend on it.

        Raises TimeoutError if one does not stop within SERVICE_S.
        """
        async with asyncio.timeout(SERVICE_S):
            await self._find_supervisor(name).stop(name)

    def _find_supervisor(self, name: str) -> Supervisor:
        for supervisor in self.local.supervisors:
            if name in supervisor.status():
                return supervisor
        return self._pipeline.supervisor
