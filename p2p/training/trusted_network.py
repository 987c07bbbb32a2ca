"""TRUSTED_NETWORK: publishes this node's address in `training.trusted_network`, so the leader can form DDP groups."""

import asyncio
from collections.abc import Iterable, Iterator

from managers.local_node import LocalNode
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.commands import ReportTrustedAddress
from managers.state.records.members import Member
from ringrift_core.errors import TrainingError
from ringrift_core.jobs.ddp.trusted_interface import find_interface

NAME = "TRUSTED_NETWORK"
CHECK_S = 5.0
TIMEOUT_S = 3600.0  # a proposal waits for a leader


class TrustedAddressReporter:
    """Keeps the published address up to date when the setting or the machine's interfaces change."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self.conditions: tuple[Condition, ...] = ()
        self.service = Service(name=NAME, run=self._run)

    async def publish_address(self) -> None:
        """Propose the address and the GPU model if the state has different ones."""
        node = self._node
        address = await self._find_address()
        member = node.state.members.get(node.name)
        if member is None or member.session != node.session:
            return
        gpus = node.jobs.gpus.devices() if address else ()
        gpu_model = (gpus[0].name or "GPU") if gpus else ""
        if (member.trusted_address, member.gpu_model) != (address, gpu_model):
            payload = ReportTrustedAddress(node=node.name, session=node.session, address=address, gpu_model=gpu_model)
            await node.proposer(NAME).propose(payload)

    async def _run(self, _beat: Beat) -> None:
        await every(CHECK_S, self.publish_address, timeout_s=TIMEOUT_S)

    async def _find_address(self) -> str:
        name = self._node.name
        network = self._node.jobs.host.trusted_network
        preferred = self._node.jobs.host.published_hosts
        try:
            interface = await asyncio.to_thread(find_interface, network, preferred) if network else None
        except TrainingError as error:
            remedy = "make it the first address of an interface, such as a VLAN or a WireGuard interface"
            kind = ConditionType.SHARED_TRAINING_DEGRADED
            text = f"runs cannot be shared with {name}: {error}"
            self.conditions = (Condition(type=kind, message=text, remedy=remedy, node=name),)
            return ""

        members = self._node.state.members
        own_member = members.get(name)
        self.conditions = (
            () if own_member is None else tuple(duplicate_address_conditions(own_member, members.values()))
        )
        return "" if interface is None else interface.address


def duplicate_address_conditions(own: Member, members: Iterable[Member]) -> Iterator[Condition]:
    """Yield a condition if another machine reports the same address.

    Nodes on the same machine may share an address. They are recognized by a common entry in `hosts`.
    """
    if not own.trusted_address or not own.hosts:
        return
    for other in members:
        if other.trusted_address == own.trusted_address and other.hosts and set(other.hosts).isdisjoint(own.hosts):
            yield Condition(
                type=ConditionType.SHARED_TRAINING_DEGRADED,
                reason="DuplicateAddress",
                message=f"runs cannot be shared, because {own.node} and {other.node} both use {own.trusted_address}",
                remedy="narrow training.trusted_network to the network between the machines",
                node=own.node,
            )
            return
