"""Runs of voters under faults that are drawn from a seed; each ends in rest and a comparison with the ledger."""

from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy

from ringrift_core.errors import RulesError
from tests.sim.consensus.faulty_files import DiskFaults, FaultyDisk
from tests.sim.consensus.log_scenarios import CODES
from tests.sim.consensus.raft_cluster import RaftSim, SimVoter, grown

Fault = Callable[[RaftSim, SimVoter], None]


def kill(world: RaftSim, voter: SimVoter) -> None:
    world.kill(voter)
    restart_later(world, voter, lost=world.rng.random() < 0.7)


def kill_all(world: RaftSim, _: SimVoter) -> None:
    for voter in world.alive():
        world.kill(voter)
        restart_later(world, voter, lost=True)


def restart_later(world: RaftSim, voter: SimVoter, *, lost: bool = False) -> None:
    def restart() -> None:
        if voter.raft is None:
            voter.start(lost=lost)

    world.after(world.rng.choice((0.1, 0.5, 3.0)), restart)


def isolate(world: RaftSim, voter: SimVoter) -> None:
    world.part([voter.name])
    world.after(world.rng.uniform(0.2, 4), world.heal)


def split(world: RaftSim, _: SimVoter) -> None:
    names = sorted(world.voters)
    world.part(world.rng.sample(names, len(names) // 2))
    world.after(world.rng.uniform(0.2, 4), world.heal)


def break_link(world: RaftSim, voter: SimVoter) -> None:
    pairs = [pair for pair in world.connections if voter.name in pair]
    if pairs:
        world.disconnect(world.rng.choice(sorted(pairs, key=sorted)))


def stall(world: RaftSim, voter: SimVoter) -> None:
    """Nothing that the voter sends, or nothing that is sent to it, arrives; then the connections break."""
    outwards = world.rng.random() < 0.5
    for other in world.voters.values():
        if other is not voter:
            world.stall(*((voter.name, other.name) if outwards else (other.name, voter.name)))
    world.after(world.rng.uniform(0.2, 3), world.heal)


def transfer(world: RaftSim, _: SimVoter) -> None:
    leader = world.leader()
    if leader is not None and leader.raft is not None:
        with suppress(RulesError):
            leader.raft.transfer_leadership(None)
            leader.tick()


def unfit(world: RaftSim, voter: SimVoter) -> None:
    """A voter should not lead for a while."""
    raft = voter.raft
    if raft is not None:
        raft.may_lead = False
        world.after(world.rng.uniform(0.2, 4), lambda: setattr(raft, "may_lead", True))


def slow_dumps(world: RaftSim, voter: SimVoter) -> None:
    voter.slow_dumps = not voter.slow_dumps


def power_cut(world: RaftSim, voter: SimVoter) -> None:
    """In one of the next calls of the file layer."""
    if voter.raft is not None:
        voter.disk.faults.cut_at = len(voter.disk.calls) + world.rng.randrange(30)
        restart_when_down(world, voter)


def failing_disk(world: RaftSim, voter: SimVoter) -> None:
    """One of the next calls of the file layer fails; a voter whose disk refuses ends."""
    if voter.raft is not None:
        number = len(voter.disk.calls) + world.rng.randrange(20)
        voter.disk.faults.fail_at[number] = world.rng.choice(CODES)
        restart_when_down(world, voter)


def empty_disk(world: RaftSim, voter: SimVoter) -> None:
    """The node comes back without anything. One at a time: what only two had would be gone."""
    if all(it.is_sure for it in world.voters.values()):
        world.kill(voter)
        voter.disk = FaultyDisk()
        restart_later(world, voter)


def old_copy(world: RaftSim, voter: SimVoter) -> None:
    """The node comes back with its disk as it was a while ago; also one at a time."""
    copy = deepcopy(voter.disk)

    def restore() -> None:
        if all(it.is_sure for it in world.voters.values()):
            world.kill(voter)
            voter.disk = copy
            restart_later(world, voter)

    if voter.raft is not None:
        world.after(world.rng.uniform(0.1, 3), restore)


def restart_when_down(world: RaftSim, voter: SimVoter) -> None:
    def look() -> None:
        if voter.raft is not None:
            world.after(0.2, look)
        else:
            voter.start()

    world.after(0.2, look)


FAULTS: tuple[Fault, ...] = (
    kill, kill, kill_all, isolate, isolate, split, break_link, break_link, stall, stall, transfer, unfit, slow_dumps,
    power_cut, power_cut, failing_disk, empty_disk, old_copy,
)  # fmt: skip


def propose_always(world: RaftSim, every_s: float = 0.08) -> None:
    """Somebody proposes something, again and again, until the cluster is to be quiet."""

    def propose() -> None:
        if world.is_quiet:
            return
        voter = world.rng.choice(sorted(world.voters.values(), key=lambda it: it.name))
        for _ in range(world.rng.choice((1, 1, 3))):
            voter.propose()
        world.after(every_s, propose)

    propose()


def chaos(seed: int, count: int, seconds: float) -> RaftSim:
    """A cluster that grew under no fault, then faults of every kind, then rest."""
    world = grown(seed, count)
    propose_always(world)
    end = world.now + seconds
    while world.now < end:
        world.run(world.rng.uniform(0.1, 1.2))
        fault = world.rng.choice(FAULTS)
        fault(world, world.rng.choice(sorted(world.voters.values(), key=lambda it: it.name)))
    world.finish()
    return world


def failover(seed: int) -> None:
    """The leader is killed and restarts while a single client writes. Slow links make one election follow another."""
    world = grown(seed, 3)
    world.delay_s = (0.001, 0.3)
    leader, client = world.voters["n1"], world.voters["n2"]
    world.kill(leader)
    world.after(world.rng.uniform(0.3, 2), world.restore)

    def retry() -> None:
        if not world.ledger.acknowledged:
            if not client.asked:
                client.propose()
            world.after(0.02, retry)

    retry()
    assert world.run(30, lambda: bool(world.ledger.acknowledged)), f"the write is stuck: {world.view()}"
    world.finish()


def cut_everywhere(seed: int, deaths: int, count: int = 3) -> RaftSim:
    """Voters of which each loses its power again and again, in any call of the file layer, until so many times.

    The first calls of a life read the log back; compactions come every few entries.
    """
    world = grown(seed, count)
    world.new_faults = lambda: DiskFaults(world.rng, world.rng.randrange(70))
    propose_always(world, 0.03)
    for voter in world.voters.values():
        world.kill(voter)
        always_restart(world, voter)
    assert world.run(deaths * 2, lambda: world.deaths.total() >= deaths)
    world.finish()
    return world


def always_restart(world: RaftSim, voter: SimVoter) -> None:
    def look() -> None:
        if voter.raft is None:
            voter.start()
        world.after(world.rng.uniform(0.1, 0.4), look)

    look()


def keep_changing(world: RaftSim, spare: str, end: float) -> None:
    """One node joins and is removed, again and again."""

    def change() -> None:
        if world.now > end:
            return
        leader = world.leader()
        if leader is not None and leader.raft is not None and leader.standing is not None:
            with suppress(RulesError):
                if spare in leader.standing.voters:
                    leader.raft.remove_voter(spare)
                else:
                    leader.raft.add_voter(spare)
                leader.tick()
        world.after(world.rng.uniform(0.3, 1.5), change)

    change()


def changing(seed: int, seconds: float) -> RaftSim:
    """Chaos while one of four nodes joins and leaves; it may be a member at the end or not."""
    world = grown(seed, 4)
    propose_always(world)
    end = world.now + seconds
    keep_changing(world, "n4", end)
    while world.now < end:
        world.run(world.rng.uniform(0.1, 1.2))
        fault = world.rng.choice(FAULTS)
        fault(world, world.voters[world.rng.choice(("n1", "n2", "n3", "n4"))])
    world.restore()
    assert world.run(12, lambda: world.leader() is not None), f"nobody leads: {world.view()}"
    world.run(2)
    leader = world.leader()
    assert leader is not None
    assert leader.standing is not None
    world.group = set(leader.standing.voters)
    world.finish()
    return world
