"""SchemaUpgrade: finds out which members support the newest state schema, and finalizes the upgrade.

The check only spares operators a mistake. Safety does not depend on it: a node that is downgraded a moment later is
locked out like any other (docs/design/upgrades.md).
"""

import asyncio
import math
import time
from collections.abc import Iterable
from contextlib import suppress

from pydantic import ValidationError

from managers.local_node import LocalNode
from managers.state.commands import FinalizeUpgrade
from managers.state.records.members import LEADER
from managers.state.schema import SCHEMA_NEWEST
from p2p.auth.schema_fence import SCHEMA_TOO_OLD
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership import upgrade_status
from p2p.membership.upgrade_status import FinalizeResponse, UpgradeStatus, describe_blockers
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import RingriftError

SCHEMA_ROUTE = "/cluster/schema"
PROBE_S = 3.0  # time limit for querying all members
PROBES_MAX = 64  # most queries at once
RESPONSE_BYTES_MAX = 1024
CHECK_S = 5.0  # how often to check whether this node is too old


class SchemaUpgrade:
    """The upgrade of the cluster, as one node sees it."""

    def __init__(self, local: LocalNode, calls: SignedRequestSender) -> None:
        self._local = local
        self._calls = calls
        self._support = local.membership.schemas
        self._probe_slots = asyncio.Semaphore(PROBES_MAX)

    def record_node_schema(self, node: str, schema: int) -> None:
        """Record the newest schema that a node supports."""
        self._support.record(self._local.state, node, schema, time.monotonic())

    async def leader_lacks_schema(self, schema: int) -> bool:
        """Return whether the leader's release is known not to support a schema.

        Returns False if the leader cannot be queried.
        """
        state = self._local.state
        leader = state.roles.get(LEADER)
        if state.schema_version >= schema or leader is None or leader.node == self._local.name:
            return False
        if self._support.newest_supported(state, leader.node, since=-math.inf) is None:
            await self._probe_schemas([leader.node])  # a leader may never have called this node
        supported = self._support.newest_supported(self._local.state, leader.node, since=-math.inf)
        return supported is not None and supported < schema

    async def status(self) -> UpgradeStatus:
        """Return the status of all members. Queries those that have not called this node within a lease."""
        since = time.monotonic() - self._local.settings.jobs.lease_seconds
        unknown = {node for node, schema in self._member_schema_versions(since).items() if schema is None}
        await self._probe_schemas(unknown - self._local.silent_nodes.keys())
        return upgrade_status.build_upgrade_status(
            self._local.state.schema_version, self._member_schema_versions(since)
        )

    async def require_members_ready(self, *, ignore_offline: bool) -> UpgradeStatus:
        """Return the upgrade status, or raise a RequestError that names the members that prevent finalizing."""
        status = await self.status()
        if blockers := describe_blockers(status.members, ignore_offline=ignore_offline):
            raise RequestError(f"the upgrade cannot be finalized yet. {blockers}", 409, code="members_not_ready")
        return status

    async def finalize(self, *, ignore_offline: bool) -> FinalizeResponse:
        """Switch the cluster to the newest schema, unless it already uses it. Call this only on the leader.

        Raises StorageError if the outcome is unknown.
        """
        if self._local.state.schema_version >= SCHEMA_NEWEST:
            return upgrade_status.build_finalize_response(changed=False)
        status = await self.require_members_ready(ignore_offline=ignore_offline)
        result = await self._local.write(FinalizeUpgrade(schema_version=SCHEMA_NEWEST))
        if self._local.state.schema_version < SCHEMA_NEWEST:
            raise RequestError(f"the upgrade was not finalized: {result.reason}", 409)
        offline = upgrade_status.members_with_status(status.members, "offline")
        return upgrade_status.build_finalize_response(changed=result.accepted, ignored=offline)

    async def raise_when_outdated(self) -> None:
        """Raise RingriftError once a voter says that the cluster has been finalized by a later release."""
        while True:
            await asyncio.sleep(CHECK_S)
            if not self._local.consensus.write_problem:
                continue
            for voter in sorted({*self._local.state.acting_voters} - {self._local.name}):
                try:
                    await self._fetch_schema(voter)
                except CallError as error:
                    if SCHEMA_TOO_OLD in error.codes:
                        raise RingriftError(f"refused by {error}") from None

    def _member_schema_versions(self, since: float) -> dict[str, int | None]:
        state = self._local.state
        supported = {node: self._support.newest_supported(state, node, since) for node in state.members}
        return supported | {self._local.name: SCHEMA_NEWEST}

    async def _probe_schemas(self, nodes: Iterable[str]) -> None:
        with suppress(TimeoutError):  # the remaining members are listed as offline
            async with asyncio.timeout(PROBE_S):
                await asyncio.gather(*map(self._probe_schema, nodes))

    async def _probe_schema(self, node: str) -> None:
        try:
            async with self._probe_slots:
                response = upgrade_status.SupportedSchema.model_validate_json(
                    await self._fetch_schema(node), extra="ignore"
                )
        except (CallError, ValidationError) as error:
            # Only releases of schema 1 lack this route.
            if isinstance(error, CallRefusedError) and error.code == "not_found":
                self.record_node_schema(node, 1)
            return
        self.record_node_schema(node, response.supported_schema)

    async def _fetch_schema(self, node: str) -> bytes:
        return await self._calls.request(node, "GET", SCHEMA_ROUTE, timeout_s=PROBE_S, bytes_max=RESPONSE_BYTES_MAX)
