"""Rolls out a release to all machines of a running cluster.

It is installed on all of them first, without affecting anything that is running. Then the nodes are restarted: one
alone, the others in groups, the leader last. If a node does not become healthy, all restarted nodes are rolled back.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Protocol

from ringrift_core.errors import RingriftError

LOGINS_MAX = 8  # concurrent SSH logins; sshd refuses some beyond ten


class RolloutTarget(Protocol):
    """The steps of a rollout on one machine. Each is safe to repeat, and raises RingriftError if it fails."""

    @property
    def name(self) -> str:
        """The name of its node."""

    async def install(self) -> bool:
        """Install the release alongside the running one; True if the machine has no node yet."""

    async def query_leader(self) -> str:
        """The name of the leader, "" if no node is running there."""

    async def start_release(self, coordinator: str) -> None:
        """Run the release, and wait until its node is healthy."""

    async def roll_back(self) -> None:
        """Return to the previous release."""


Show = Callable[[str], None]


async def roll_out(machines: Sequence[RolloutTarget], address_of: Callable[[str], str], group: int, show: Show) -> bool:
    """Roll out the release to all machines. Return False if a failure has stopped the rollout.

    After the first machine, `group` machines restart at a time. `address_of` maps a machine's name to the address at
    which other nodes reach it.
    """
    show(f"installing on {len(machines)} machines, alongside the running release")
    is_new, faults = await _run_on_machines(machines, lambda machine: machine.install())
    if faults:
        show("\n".join([*faults, "nothing was changed; fix these machines, or change their status in the hosts file"]))
        return False

    # New machines join through an existing node. Without one, the first machine founds the cluster.
    existing_machines = [machine for machine in machines if not is_new[machine.name]]
    leader = await existing_machines[0].query_leader() if existing_machines else ""
    coordinator = address_of(existing_machines[0].name) if existing_machines else ""
    started: list[RolloutTarget] = []
    new_machines = [machine for machine in machines if is_new[machine.name]]

    for batch in plan_restart_batches([*existing_machines, *new_machines], leader, group):
        show(f"starting it on {', '.join(machine.name for machine in batch)}")
        started += batch
        _, faults = await _run_on_machines(batch, partial(_start_release, coordinator=coordinator))
        if faults:
            show("\n".join(faults))
            await roll_back_all(started, show)
            return False
        coordinator = coordinator or address_of(batch[0].name)
    show(f"all {len(machines)} machines are running this release")
    return True


async def roll_back_all(machines: Sequence[RolloutTarget], show: Show) -> bool:
    """Return all machines to their previous release. Return False if that fails on any of them."""
    show(f"rolling back on {', '.join(machine.name for machine in machines)}")
    _, faults = await _run_on_machines(machines, lambda machine: machine.roll_back())
    show("\n".join(faults) or "the rolled-back machines are running the previous release again")
    return not faults


def plan_restart_batches(machines: Sequence[RolloutTarget], leader: str, group: int) -> list[Sequence[RolloutTarget]]:
    """Split the machines into restart batches: one machine alone, then groups of `group`, and the leader last."""
    others = [machine for machine in machines if machine.name != leader]
    groups = [others[start : start + group] for start in range(1, len(others), group)]
    leaders = [machine for machine in machines if machine.name == leader]
    return [batch for batch in (others[:1], *groups, leaders) if batch]


async def _start_release(machine: RolloutTarget, coordinator: str) -> None:
    await machine.start_release(coordinator)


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
