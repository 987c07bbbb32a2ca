"""RentalService: the services of a node that has keys for providers of machines.

One node rents at a time: it holds the role RENTER, a lease in the replicated state. All own nodes copy its ledger,
and one with keys takes over when the lease expires. A copy may lack the latest machines, so the new node first waits
until lists have all of them.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Container, Coroutine, Iterable, Mapping
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Any, Self

from pydantic import ValidationError

from managers.essentials import is_ledger_complete
from managers.local_node import LocalNode
from managers.rental import cost_report
from managers.rental.actions import explain_runaway_cost_risk
from managers.rental.cost_report import BudgetChangeRequest, CostReport, build_cost_report, is_all_destroyed
from managers.rental.deadlines import assume_deadlines
from managers.rental.ledger import FolderIdentity, Ledger
from managers.rental.ledger_storage import BYTES_MAX
from managers.rental.ledger_updates import (
    RenterRoleGrant,
    accrue_running_costs,
    estimate_current_costs,
    record_tunnel_errors,
    take_over_ledger,
)
from managers.rental.limits import first_lifetime_s
from managers.rental.plan_edits import apply_budget_at_start, describe_plan_values, find_plan_differences
from managers.rental.provider import MachineLaunchSpec, Provider
from managers.rental.restored_ledger import build_restored_ledger
from managers.rental.spending_history import SpendingHistory
from managers.rental.traffic_costs import READING_S
from managers.rental.typed_replace import replace
from managers.rental.view_builder import RenterObservations
from managers.report.diagnostics.unwatched_machines import find_unwatched_machines
from managers.report.summary.costs import record_game_usage
from managers.runtime.clock import seconds_since_boot
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.duties import DutySpec
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.exclusive_role import LEASE_S, ExclusiveRole
from managers.state.records.members import RENTER, RoleLease
from p2p.auth.token_credentials import SecretToken
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership.member_admin import MemberAdmin
from p2p.rental.launch_spec import build_launch_spec
from p2p.rental.ledger_file import LedgerFile
from p2p.rental.network.cluster_access import ORDER_S, LiveClusterAdapter
from p2p.rental.network.tunnels import SshTunnels
from p2p.rental.proof.check_calls import MachineCheckRunner, request_machine_check
from p2p.rental.providers.provider_factory import URLS, open_provider_client
from p2p.rental.renter import Renter, poll_interval_s
from p2p.rental.source_package import SourcePackage, build_source_package, compile_ptx_files
from p2p.rental.traffic_poller import TrafficPoller
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.errors import CudaError, StorageError

ROLE_S = 20.0  # the role is checked, or the ledger copied, at this interval
STEP_S = 900.0  # timeout of one pass; providers are slow during outages
LEDGER = "/cluster/rental"
COPY_S = 10.0
STARTUP_S = 90.0  # a node that has just started gets this long to list the machines, or to copy a newer ledger
RENTAL = DutySpec(
    "rental",
    ConditionType.RENTAL_STALLED,
    "Managing rented machines",
    "They still cost money. Check the API key and the provider's status, or destroy them in the provider's console.",
    Severity.CRITICAL,
)

logger = logging.getLogger(__name__)
Action = Callable[[], Awaitable[None]]


class RentalService:
    """Runs the rental services of one node. `async with` opens its provider accounts."""

    def __init__(
        self,
        node: LocalNode,
        orders: MemberAdmin,
        keys: Mapping[str, SecretToken],
        calls: SignedRequestSender,
        tunnels: SshTunnels,
        withdrawn: Container[str] = (),
    ) -> None:
        """`keys` are API keys by provider, without which the node never rents. `withdrawn` guests failed audits."""
        self._node = node
        self._admin = orders
        self._role = ExclusiveRole(RENTER, node.name, node.session, node, node.write, node.clock)
        self._keys = keys
        self._file = LedgerFile(node.folder.rental)
        self._calls = calls
        self._tunnels = tunnels
        self._withdrawn = withdrawn
        self._traffic = TrafficPoller(calls, node.clock)
        self._settings: RentalSettings = node.settings.rental
        self._stack = AsyncExitStack()
        self._providers: dict[str, Provider] = {}
        self._saved_ledger = Ledger(cluster=node.state.cluster_id[:8] or "0" * 8, node=node.name)
        self._started_since_boot_s = seconds_since_boot()
        self._folder: FolderIdentity | None = None
        self._read_error = ""  # why the stored ledger was discarded
        self._plan_conflicts: list[str] = []  # fields of the plan in the settings that did not take effect
        self._wakes = set[asyncio.Event]()  # setting these makes the services run at once
        self.renter: Renter | None = None  # set while this node has the role
        self.package: SourcePackage | None = None  # the source that rented machines download from this node
        self._has_tried_ptx = False
        self.machine_checks = MachineCheckRunner(copy_environment(), runs_jobs=node.settings.node.runs_jobs)
        self._duty = node.duties.register(
            RENTAL, STEP_S, is_pending=lambda: bool(keys and self.ledger.rentals) and self.other_renting_node is None
        )

    async def __aenter__(self) -> Self:
        self._saved_ledger = ledger = await self._load_ledger()
        self._folder = await self._file.identify_folder()
        if ledger.node == self._node.name and ledger.folder and self._folder.is_copy_of(ledger.folder):
            logger.warning("this data folder is a copy, so it leaves the rented machines of its original alone")
            self._saved_ledger = build_restored_ledger(ledger, SpendingHistory(), ledger.cluster, self._node.clock())
        if self._keys and self._settings.source is None:
            try:
                self.package = await asyncio.to_thread(build_source_package)
            except StorageError as error:
                logger.warning("%s", error)
        for name, key in self._keys.items():
            account = open_provider_client(name, key, self._node.clock, self._provider_url(name))
            self._providers[name] = await self._stack.enter_async_context(account)
        return self

    async def __aexit__(self, *error: object) -> None:
        self.renter = None
        await self._stack.aclose()

    @property
    def services(self) -> tuple[Service, ...]:
        """The services under their public names. Those that rent need an API key."""
        periodic = self._periodic_runner
        poll_s = poll_interval_s(self._settings)
        role_s = min(ROLE_S, poll_s)
        check_s = self._settings.check_seconds
        services = (
            Service(name="RENTER", run=periodic(role_s, self.maintain_renter_role), progress_s=STEP_S),
            Service(name="AUTO_SCALING", run=periodic(check_s, self._scale_up), progress_s=STEP_S + check_s),
            Service(name="IDLE_SHUTDOWN", run=periodic(poll_s, self._manage_machines), progress_s=STEP_S),
            Service(name="RENTAL_DRAIN", run=periodic(poll_s, self._drain), progress_s=STEP_S),
            Service(name="RENTAL_PROOF", run=periodic(poll_s, self._check_machines), progress_s=STEP_S),
            Service(name="RENTAL_TRAFFIC", run=periodic(READING_S, self._poll_traffic), progress_s=STEP_S),
        )
        renter_services = services if self._keys else ()
        # Without a key too, so that machines can still hand over their games.
        tunnels = Service(name="RENTAL_TUNNELS", run=lambda _: self._tunnels.run(self._list_ssh_addresses))
        return (*renter_services, tunnels, *self.machine_checks.services)

    def _periodic_runner(self, interval_s: float, action: Action) -> Callable[[Beat], Coroutine[Any, Any, None]]:
        async def run(beat: Beat) -> None:
            wake = asyncio.Event()
            self._wakes.add(wake)
            try:
                await every(interval_s, action, timeout_s=STEP_S, wake=wake, beat=beat)
            finally:
                self._wakes.discard(wake)

        return run

    async def _scale_up(self) -> None:
        if (renter := self.renter) is not None and self.package is not None and not self._has_tried_ptx:
            renter.waits = "compiling the CUDA kernels for the machines, which takes a few minutes once"
            await self._add_ptx_to_package()
            renter.waits = ""
        if self.renter is not None:
            await self.renter.scale_up()

    async def _add_ptx_to_package(self) -> None:
        """Do this only before the first order: it may take minutes, and most nodes with a key never rent."""
        logger.info("compiling the CUDA kernels for rented machines, once per version (up to a few minutes)")
        try:
            self.package = await asyncio.to_thread(build_source_package, await compile_ptx_files())
        except (CudaError, StorageError) as error:
            logger.warning("each rented machine will have to compile the CUDA kernels itself: %s", error)
        self._has_tried_ptx = True

    async def _manage_machines(self) -> None:
        if (renter := self.renter) is not None:
            with self._duty.track_attempt():
                renter.ledger = record_game_usage(renter.ledger, self._node.state, self._node.clock())
                renter.ledger = record_tunnel_errors(renter.ledger, self._tunnels.errors)
                charged_at = renter.ledger.charged_at
                await renter.manage_machines()
                if renter.ledger.charged_at == charged_at:
                    self._duty.record_failure("this node could not renew its renter role")
                elif error := explain_runaway_cost_risk(renter.ledger, self._node.clock()):
                    self._duty.record_failure(error)

    async def _drain(self) -> None:
        if self.renter is not None:
            await self.renter.drain()

    async def _check_machines(self) -> None:
        if self.renter is not None:
            await self.renter.check_machines(partial(request_machine_check, self._calls))

    async def _poll_traffic(self) -> None:
        if self.renter is not None:
            await self._traffic.poll(self.renter.ledger)

    def _list_ssh_addresses(self) -> dict[str, str]:
        tunnels = self.ledger.tunnels.items()
        return {name: tunnel.address for name, tunnel in tunnels if tunnel.node == self._node.name and tunnel.address}

    def _collect_observations(self) -> RenterObservations:
        node = self._node
        return RenterObservations(
            node.silent_nodes, self._withdrawn, node.reports, self._traffic.readings, node.status.gpu_efficiency
        )

    # ---- who rents ----

    @property
    def other_renting_node(self) -> str | None:
        """The other node that rents now; None if there is none."""
        return self._role.other_holder

    @property
    def _may_have_renter(self) -> bool:
        return bool(self._keys) or self.other_renting_node is not None

    async def maintain_renter_role(self) -> None:
        """Copy the ledger if another node rents. Otherwise hold the role while there is anything to rent or destroy."""
        other = self.other_renting_node
        ledger = self.ledger
        if other is not None:
            self.renter = None
            await self._fetch_ledger_from_peer(other)
        elif ledger.rentals or ledger.plan.machines or self._settings.machines or ledger.end_all_at:
            await self._acquire_role()

    async def _acquire_role(self) -> None:
        lease = self._role.lease
        if lease is not None and lease.node not in {self._node.name, *self._node.silent_nodes}:
            await self.copy_ledger(lease.node)  # it may have lost its key, and a user may have ended the rental there
        else:
            await self.copy_ledger()
        before = self._role.lease
        if reason := await self._role.acquire():
            logger.warning("this node is not allowed to rent machines right now: %s", reason)
            return
        role = self._node.state.roles[RENTER]
        if self.renter is None or self.renter.ledger.grant != role.seq:  # a renewal keeps the seq
            self.renter = self._create_renter(role, before)
            logger.info("this node is now renting machines for the cluster")
            self._wake_services()
        elif before is not None and before.until - self._node.clock() <= ORDER_S < role.until - self._node.clock():
            self._wake_services()  # the services have been skipping their turns, as after a sleep

    def _create_renter(self, role: RoleLease, before: RoleLease | None) -> Renter:
        """Create the Renter for the role that this node has just acquired. `before` is the previous lease."""
        grant = RenterRoleGrant(self._node.name, role.seq, 0 if before is None else before.seq)
        settings = self._settings
        ledger = take_over_ledger(self._saved_ledger, grant, settings.plan, self._node.clock(), settings.lag_seconds)
        if before is not None and before.node != self._node.name:
            ledger = assume_deadlines(ledger, settings, renewed_at=before.until - LEASE_S)
        ledger = replace(ledger, folder=self._folder)
        self._plan_conflicts = find_plan_differences(settings.plan, ledger.plan)
        cluster = self._create_cluster_adapter()
        order = partial(self._build_order, cluster)
        return Renter(settings, self._providers, cluster, order, self._save_ledger, self._node.clock, ledger)

    def _create_cluster_adapter(self) -> LiveClusterAdapter:
        urls = [self._provider_url(name) for name in self._keys]
        return LiveClusterAdapter(self._node, self._admin, urls, lambda: self.package, self._collect_observations)

    def _build_order(
        self, cluster: LiveClusterAdapter, request: MachineRequest, name: str, token: str
    ) -> MachineLaunchSpec:
        settings = self._settings
        url = self._provider_url(request.provider)
        return build_launch_spec(
            name,
            token,
            cluster.package_download_url,
            image=settings.image,
            disk_gb=request.disk_gb,
            lost_minutes=settings.lost_minutes,
            lifetime_s=first_lifetime_s(settings),
            url="" if url == URLS[request.provider] else url,
            tunnel=self._tunnels.build_order(name) if cluster.join_route.uses_tunnels else None,
        )

    def _provider_url(self, provider: str) -> str:
        return self._settings.provider_urls[provider]

    # ---- the ledger ----

    @property
    def ledger(self) -> Ledger:
        """The ledger as it is on this node's disk, or newer."""
        return self._saved_ledger if self.renter is None else self.renter.ledger

    async def _save_ledger(self, ledger: Ledger) -> None:
        self._saved_ledger = ledger
        await self._file.write(ledger)

    async def _load_ledger(self) -> Ledger:
        """Read the stored ledger. If it is damaged, end all machines, since the spending is then unknown."""
        try:
            return await self._file.read() or self._saved_ledger
        except StorageError as error:
            if not self._keys:
                logger.warning("%s; waiting for another node's copy", error)
                return self._saved_ledger
            logger.error("%s; shutting down all rented machines until a new budget is set", error)  # noqa: TRY400
            self._read_error = str(error)
            return replace(self._saved_ledger, settings_plan=self._settings.plan, end_all_at=self._node.clock())

    async def reload_ledger(self) -> None:
        """Take up what `rent --end-all` has written to this node's disk, while this node could not rent."""
        if self.renter is not None or not self._saved_ledger.rentals:
            return
        with suppress(StorageError):  # reported at the start
            stored = await self._file.read()
            if stored is not None and stored.updated_at > self._saved_ledger.updated_at:
                self._saved_ledger = stored

    async def copy_ledger(self, source: str | None = None) -> None:
        """Copy the ledger from `source`; while it is incomplete, also from the last renter and the voters."""
        if self.renter is not None:
            return
        await self.reload_ledger()
        if source is not None:
            await self._fetch_ledger_from_peer(source)
        node = self._node
        lease = self._role.lease
        last_renter = [lease.node] if lease else []
        for peer in dict.fromkeys([*last_renter, *node.state.acting_voters]):
            if is_ledger_complete(node.state, self.ledger):
                return
            if peer not in {node.name, source, *node.silent_nodes}:
                await self._fetch_ledger_from_peer(peer)

    async def _fetch_ledger_from_peer(self, node: str) -> None:
        try:
            content = await self._calls.request(node, "GET", LEDGER, timeout_s=COPY_S, bytes_max=BYTES_MAX)
            ledger = Ledger.model_validate_json(content, extra="ignore")
        except (CallError, ValidationError) as error:
            logger.info("could not copy the rental ledger from %s: %s", node, error)
            return
        is_newer = node == self.other_renting_node or ledger.updated_at > self._saved_ledger.updated_at
        if is_newer and self.renter is None and ledger != self._saved_ledger:
            await self._save_ledger(ledger)

    # ---- for people ----

    def conditions(self) -> Iterable[Condition]:
        """What is wrong with renting. Only machines without a renter are reported by nodes that do not rent."""
        now = self._node.clock()
        uptime_s = seconds_since_boot() - self._started_since_boot_s
        if not self._may_have_renter or uptime_s >= STARTUP_S:
            yield from find_unwatched_machines(self.ledger, now, has_no_renter=not self._may_have_renter)
        if self.renter is None:
            return
        if self._read_error and self.ledger.end_all_at:
            yield Condition(
                type=ConditionType.RENTAL_BLOCKED,
                reason="LedgerUnreadable",
                message="All rented machines are being shut down, because their spending is unknown.",
                detail=self._read_error,
                remedy="Check the spending in the provider's console, then set a new budget.",
                node=self._node.name,
            )
        if self._plan_conflicts and not self.ledger.end_all_at:
            yield Condition(
                type=ConditionType.SETTINGS_CONFLICT,
                reason="RentalPlan",
                message="the rental plan in this node's settings differs from the cluster's",
                detail=f"the cluster keeps {describe_plan_values(self.ledger.plan, self._plan_conflicts)}",
                remedy="correct the settings, or apply them with `ringrift rent FILE`",
                node=self._node.name,
                subject="rental plan",
            )
        yield from self.renter.conditions()

    async def set_budget(self, request: BudgetChangeRequest) -> None:
        """Apply a user's request and store it durably. Raise StorageError if that is impossible."""
        await self.change_ledger(lambda ledger, now: cost_report.apply_budget_request(ledger, request, now, self._keys))
        self._plan_conflicts = [name for name in self._plan_conflicts if getattr(request, name) is None]
        self._read_error = ""

    async def apply_start_budget(self, dollars: float) -> None:
        """Apply the `--budget` of the command that started this node. Raise StorageError if that is impossible."""
        plan = self._settings.plan

        def apply(ledger: Ledger, now: float) -> Ledger:
            if self._read_error:  # the lost ledger may have spent this budget, so the start counts as a restart
                return replace(ledger, start_budget=dollars)
            return apply_budget_at_start(accrue_running_costs(ledger, now), dollars, plan, self._keys, now)

        await self.change_ledger(apply)
        self._plan_conflicts = find_plan_differences(plan, self.ledger.plan)

    async def change_ledger(self, change: Callable[[Ledger, float], Ledger]) -> None:
        """Store `change(ledger, now)` and act on it. Raise StorageError if this node cannot rent or cannot store it."""
        if self.renter is None:
            await self._acquire_role()
        if self.renter is None:
            raise StorageError(
                "this node cannot rent machines right now: the cluster has not assigned the renter role to any node"
            )
        self.renter.ledger = change(self.renter.ledger, self._node.clock())
        await self.renter.save_ledger()
        self._wake_services()

    def _wake_services(self) -> None:
        for wake in self._wakes:
            wake.set()

    @property
    def has_provider_key(self) -> bool:
        """Whether this node has an API key for any provider."""
        return bool(self._keys)

    def cost_report(self) -> CostReport:
        """Report the machines and costs in this node's ledger, which may be a copy of another node's."""
        renter = self.renter
        ledger = estimate_current_costs(self.ledger, self._node.clock(), has_renter=self._may_have_renter)
        is_empty = renter is not None and is_all_destroyed(ledger, self._providers, self._settings.proof_seconds)
        waits = "no node is renting machines right now" if renter is None else renter.waits
        would_rent = () if renter is None else renter.would_rent
        costs = build_cost_report(ledger, waits, would_rent, self._node.clock(), nothing_left=is_empty)
        cluster = self._create_cluster_adapter()
        return replace(
            costs,
            useful_nodes=None if renter is None else renter.useful,
            providers=tuple(self._keys),
            join_problem=cluster.find_join_problem() if self._keys else "",
            join_route=cluster.join_route if self._keys else None,
        )
