"""Carries out users' commands for rented machines while the node that rented them is not running, or cannot do it."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, suppress

from managers.rental.cluster_view import ClusterView
from managers.rental.cost_report import is_all_destroyed
from managers.rental.ledger import Ledger
from managers.rental.ledger_updates import RenterRoleGrant, list_other_machines, take_over_ledger
from managers.rental.plan_edits import apply_plan_for_rent, end_all_fleets
from managers.rental.provider import MachineLaunchSpec
from managers.runtime.clock import SteadyClock
from p2p.auth.token_credentials import SecretToken
from p2p.rental.ledger_file import LedgerFile
from p2p.rental.providers.provider_factory import open_provider_client
from p2p.rental.renter import Renter
from ringrift_core.config.rental_section import MachineRequest, RentalPlan, RentalSettings
from ringrift_core.errors import InvariantError, RingriftError, StorageError


class OfflineClusterStub:
    """Implements `RenterClusterProtocol` for a stopped node, which only destroys machines."""

    def holds_renter_role(self) -> bool:
        """Always claim the role, since there is no running cluster to ask."""
        return True

    def view(self) -> ClusterView:
        """A cluster without nodes."""
        return ClusterView()

    async def create_join_token(self, for_s: float, *, begins_rental: bool = False) -> tuple[str, str]:
        """Raise InvariantError, since a stopped node must not rent."""
        raise InvariantError(f"a machine is rented while all end ({for_s:.0f} s, {begins_rental=})")

    async def drain(self, node: str) -> bool:
        """Report the drain as done, since no other node can copy the files."""
        return bool(node)

    async def resume(self, node: str) -> None:
        """Do nothing."""

    async def pause_games(self, games: tuple[str, ...]) -> None:
        """Do nothing, since no games are played."""

    async def announce_end(self, at: float) -> None:
        """Do nothing, since no nets are tested."""

    async def request_final_tests(self) -> None:
        """Do nothing, since no nets are tested."""

    async def remove_node(self, node: str) -> None:
        """Do nothing: the cluster forgets it when it runs again."""


async def save_plan_for_next_start(file: LedgerFile, plan: RentalPlan) -> None:
    """Make the node use an edited plan when it starts, even after all machines were to be destroyed."""
    ledger = None
    with suppress(StorageError):  # the node reports what is wrong with it
        ledger = await file.read()
    if ledger is not None:
        await file.write(apply_plan_for_rent(ledger, plan))


async def destroy_all_machines(
    ledger: Ledger,
    save: Callable[[Ledger], Awaitable[None]],
    settings: RentalSettings,
    keys: Mapping[str, SecretToken],
    show: Callable[[Ledger], None],
) -> Ledger:
    """Destroy the cluster's machines, wait until none is left, and return the final ledger.

    Raise RingriftError if a key is missing.
    """
    if missing := {rental.provider for rental in ledger.rentals.values()} - keys.keys():
        raise RingriftError(f"machines are rented from {', '.join(sorted(missing))}, but no matching API key is set")
    clock = SteadyClock(at_least=ledger.updated_at)  # as the node's clock, which may be ahead of the machine's
    async with AsyncExitStack() as stack:
        providers = {
            name: await stack.enter_async_context(open_provider_client(name, key, clock, settings.provider_urls[name]))
            for name, key in keys.items()
        }
        grant = RenterRoleGrant(ledger.node, ledger.grant, before=-1)  # another node may have rented since
        ledger = take_over_ledger(ledger, grant, settings.plan, clock(), settings.lag_seconds)
        ledger = end_all_fleets(ledger, clock())
        renter = Renter(settings, providers, OfflineClusterStub(), order_builder_that_raises, save, clock, ledger)
        while not is_all_destroyed(renter.ledger, providers, settings.proof_seconds):
            await renter.manage_machines()
            show(renter.ledger)
            await asyncio.sleep(settings.proof_seconds / 2)
    return renter.ledger


async def find_other_machines(settings: RentalSettings, keys: Mapping[str, SecretToken]) -> list[str]:
    """Describe the machines that any cluster has rented with these accounts. Raise ProviderError if one fails."""
    names = list[str]()
    for name, key in keys.items():
        async with open_provider_client(name, key, SteadyClock(), settings.provider_urls[name]) as provider:
            names += list_other_machines(await provider.list_machines())
    return names


def order_builder_that_raises(request: MachineRequest, name: str, token: str) -> MachineLaunchSpec:
    """Raise InvariantError, since a stopped node must not rent."""
    raise InvariantError(f"{name} is rented while all end ({request.label}, {len(token)})")
