"""Installs or upgrades all machines of a cluster. Nodes of two releases refuse each other, so all restart together.

The release is installed beside the running one first, which keeps the pause short. Every step may be repeated.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import NamedTuple, Protocol

from ringrift_core.errors import RingriftError

LOGINS_MAX = 8  # concurrent SSH logins; sshd refuses some beyond ten


class RolloutTarget(Protocol):
    """The steps of a rollout on one machine. Each is safe to repeat, and raises RingriftError if it fails."""

    @property
    def name(self) -> str:
        """The name of its node."""

    async def install(self) -> bool:
        """Install the release alongside the running one; True if the machine has no node yet."""

    async def end_rental(self) -> None:
        """End the rental of a node that runs another release, and wait until its machines are gone."""

    async def stop_other_release(self) -> None:
        """Stop the node, unless it already runs this release."""

    async def start_release(self, coordinator: str) -> None:
        """Start the release. A new node joins the cluster at `coordinator`, or founds one if that is empty."""

    async def wait_until_healthy(self) -> None:
        """Wait for the node, which needs a majority of the voters."""


Show = Callable[[str], None]


class Step(NamedTuple):
    """Something that several machines do at once."""

    text: str
    machines: Sequence[RolloutTarget]
    run: Callable[[RolloutTarget], Awaitable[None]]


async def roll_out(machines: Sequence[RolloutTarget], address_of: Callable[[str], str], group: int, show: Show) -> bool:
    """Roll out the release to all machines. Return False if a failure has stopped the rollout.

    New machines start `group` at a time. `address_of` maps a machine's name to the address at which other nodes reach
    it.
    """
    show(f"installing on {len(machines)} machines, alongside the running release")
    is_new, faults = await _run_on_machines(machines, lambda machine: machine.install())
    if faults:
        show("\n".join([*faults, "nothing was changed; fix these machines, or change their status in the hosts file"]))
        return False

    nodes = [machine for machine in machines if not is_new[machine.name]]
    new_machines = [machine for machine in machines if is_new[machine.name]]
    steps: list[Step] = []
    if nodes:
        steps += [
            Step("ending any rental", nodes, lambda machine: machine.end_rental()),
            Step("stopping the node", nodes, lambda machine: machine.stop_other_release()),
            Step("starting this release", nodes, lambda machine: machine.start_release("")),
        ]
    elif new_machines:
        nodes = [new_machines.pop(0)]
        steps.append(Step("founding the cluster", nodes, lambda machine: machine.start_release("")))
    steps.append(Step("waiting for the node", nodes, lambda machine: machine.wait_until_healthy()))
    for batch in batched(new_machines, group, strict=False):
        steps += [
            Step("starting a new node", batch, lambda machine: machine.start_release(address_of(nodes[0].name))),
            Step("waiting for the node", batch, lambda machine: machine.wait_until_healthy()),
        ]

    for step in steps:
        show(f"{step.text} on {', '.join(machine.name for machine in step.machines)}")
        _, faults = await _run_on_machines(step.machines, step.run)
        if faults:
            show("\n".join([*faults, "the rollout has stopped; fix this, and run the same command again"]))
            return False
    show(f"all {len(machines)} machines are running this release")
    return True


async def _run_on_machines[Done](
    machines: Sequence[RolloutTarget], step: Callable[[RolloutTarget], Awaitable[Done]]
) -> tuple[dict[str, Done], list[str]]:
    """Run a step on all machines concurrently. Return the results by machine name, and the error messages."""
    results = dict[str, Done]()
    faults = list[str]()
    slots = asyncio.Semaphore(LOGINS_MAX)

    async def run_step(machine: RolloutTarget) -> None:
        async with slots:
            try:
                results[machine.name] = await step(machine)
            except RingriftError as error:
                faults.append(str(error))

    await asyncio.gather(*map(run_step, machines))
    return results, faults
