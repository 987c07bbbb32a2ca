"""SyncFacade, AutoSyncDaemon and SyncPlanner: clients that make a node fetch files from other nodes."""

import asyncio
from enum import StrEnum
from typing import Self

from p2p.api.schemas.cluster_settings import ClusterConfig, ConfigChangeResult
from p2p.api.schemas.responses import ChampionInstallsResponse, SyncPlanResponse, SyncResponse
from p2p.client.cluster_status import parse_champion_filename
from p2p.client.node_http import node_http
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey

SYNC = "/admin/sync"
STRATEGY_KEY = "exchange.strategy"
SYNC_TARGETS = ("games", "models", "all")


class SyncStrategy(StrEnum):
    """The values of `exchange.strategy` (docs/design/exchange.md)."""

    HYBRID = "hybrid"
    BROADCAST = "broadcast"
    EPHEMERAL = "ephemeral"
    AUTO = "auto"


class SyncFacade:
    """Makes a node fetch shards, nets and gauntlets from other nodes."""

    async def sync_games(self, config_key: str | None = None) -> SyncResponse:
        """Fetch shards, always of all configurations. Raises RulesError if `config_key` is invalid."""
        if config_key is not None:
            ConfigKey.parse(config_key)
        return await sync("games")

    async def sync_models(self, model_path: str | None = None, strategy: str | None = None) -> SyncResponse:
        """Fetch champions and their gauntlets. Raises RulesError if `model_path` is not the name of a production net.

        A `strategy` applies to that net on all nodes that do not have it yet.
        """
        if model_path is not None:
            parse_champion_filename(model_path)
        if strategy is not None:
            if model_path is None:
                raise InvalidArgumentError(
                    "a strategy needs a model_path; for all nets use AutoSyncDaemon.set_strategy"
                )
            body = {"model_path": model_path, "strategy": strategy}
            await asyncio.to_thread(node_http().post, "/admin/distribute-model", ChampionInstallsResponse, body)
        return await sync("models")

    async def sync(self, what: str = "all") -> SyncResponse:
        """Fetch `games`, `models` or `all`."""
        return await sync(what)


class AutoSyncDaemon:
    """Access to the services of a node that fetch files automatically."""

    @classmethod
    def get_instance(cls) -> Self:
        """Create an instance, as calling the class does."""
        return cls()

    async def get_strategy(self) -> SyncStrategy:
        """Return the cluster's sync strategy."""
        config = await asyncio.to_thread(node_http().get, "/config/cluster", ClusterConfig)
        values = {setting.key: setting.value for setting in config.settings}
        return SyncStrategy(str(values[STRATEGY_KEY]))

    async def set_strategy(self, strategy: str) -> None:
        """Change the cluster's sync strategy. Raises the errors of `NodeClient.post`."""
        body = {"set": {STRATEGY_KEY: strategy}}
        await asyncio.to_thread(node_http().post, "/admin/config", ConfigChangeResult, body)

    async def trigger_urgent_sync(self, config_key: str | None = None) -> SyncResponse:
        """Fetch shards now, as `SyncFacade.sync_games` does."""
        return await SyncFacade().sync_games(config_key)


class SyncPlanner:
    """Shows what a node will fetch from other nodes, and has it do so now."""

    def generate_sync_plan(self, cluster_manifest: object = None) -> SyncPlanResponse:
        """Return the files that the node will fetch.

        The node already knows which files the others hold, so `cluster_manifest` is ignored.
        """
        del cluster_manifest
        return node_http().get(SYNC, SyncPlanResponse)

    async def execute_sync_plan(self, plan: object = None) -> SyncResponse:
        """Fetch all files that are missing now. `plan` is ignored, so files that appeared after it are included."""
        del plan
        return await sync()


async def sync(what: str = "all") -> SyncResponse:
    """Fetch `games`, `models` or `all`. Raises the errors of `NodeClient.post`."""
    if what not in SYNC_TARGETS:
        raise InvalidArgumentError(f"cannot sync {what[:20]!r}; choose games, models or all")
    return await asyncio.to_thread(node_http().post, SYNC, SyncResponse, {"what": what})
