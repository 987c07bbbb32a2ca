"""A voter comes back with an old copy of its disk: it has forgotten what it had confirmed, and whom it voted for."""

from copy import deepcopy

import pytest

from p2p.consensus.raft.election_guards import VOTE_HOLD_S, StartupVoteHold
from tests.sim.consensus.raft_cluster import RaftLedger, RaftSim, grown
from tests.sim.consensus.raft_scenarios import transfer
from tests.sim.test_raft import write

SEEDS = 12


class Silent(RaftLedger):
    """Compares nothing: the voters are about to forget what was acknowledged."""

    def applied(self, version: int, body: bytes) -> None:
        pass

    def installed(self, version: int, state: list[bytes]) -> None:
        pass

    def overruled(self) -> None:
        pass


def forgetful(seed: int) -> RaftSim:
    """All of three voters are off; `n1` alone has the latest bodies, since `n2` got an old copy and `n3` was away."""
    world = grown(seed, 3)
    write(world, "n1", 3)
    copy = deepcopy(world.voters["n2"].disk)
    world.kill(world.voters["n3"])
    write(world, "n1", 3)
    world.run(2)  # the commit index gets to the disks too
    for name in ("n1", "n2"):
        world.kill(world.voters[name])
    world.voters["n2"].disk = copy
    return world


def start(world: RaftSim, *names: str) -> None:
    for name in names:
        world.voters[name].start()


def same(world: RaftSim) -> bool:
    """Whether one leads, and all have one state."""
    return world.leader() is not None and len({tuple(voter.state) for voter in world.voters.values()}) == 1


def test_an_old_copy_elects_nobody_without_what_it_has_forgotten():
    for seed in range(SEEDS):
        world = forgetful(seed)
        start(world, "n2", "n3")
        world.run(VOTE_HOLD_S / 2)
        start(world, "n1")
        world.finish()


def test_an_old_copy_that_votes_at_once_is_found(monkeypatch):
    monkeypatch.setattr(StartupVoteHold, "allows_vote", lambda *_: True)
    with pytest.raises(AssertionError):
        test_an_old_copy_elects_nobody_without_what_it_has_forgotten()


def test_a_leaders_dump_of_fewer_commands_replaces_the_state_too():
    world = forgetful(1)
    world.ledger = Silent()
    start(world, "n2", "n3")
    for _ in range(15):  # each leader adds an entry without a command, until there is a dump
        assert world.run(VOTE_HOLD_S + 5, lambda: world.leader() is not None)
        transfer(world, world.voters["n2"])
        world.run(1)
    store = world.voters["n2"].store
    assert store is not None
    assert store.snapshot is not None
    assert store.snapshot.last[1] > 12
    assert store.snapshot.version < len(world.voters["n1"].state)
    start(world, "n1")
    assert world.run(5, lambda: same(world)), world.view()


def test_a_voter_that_renews_its_state_gets_the_whole_log_again_and_votes(monkeypatch):
    world = grown(3, 3)
    monkeypatch.setattr(world.ledger, "overruled", lambda: None)
    for name in ("n2", "n1"):
        write(world, name, 3)
        voter = world.voters[name]
        assert voter.raft is not None
        voter.state = [b"wrong"] * 20
        voter.raft.resync_from_leader()
        assert world.run(5, lambda: same(world)), world.view()
    write(world, "n1", 3)
    world.finish()
    world.kill(world.voters["n3"])
    assert world.run(5, lambda: world.leader() is not None)


def test_old_copies_of_all_voters_are_the_cluster_as_it_was_and_need_not_wait():
    for seed in range(SEEDS):
        world = grown(seed, 3)
        write(world, "n1", 3)
        kept, copies = list(world.ledger.history), {name: deepcopy(it.disk) for name, it in world.voters.items()}
        write(world, "n2", 3)
        world.ledger = Silent()
        for name, voter in world.voters.items():
            world.kill(voter)
            voter.disk = copies[name]
        start(world, *world.voters)
        one = world.voters["n1"]
        assert world.run(VOTE_HOLD_S / 2, lambda world=world, one=one, kept=kept: same(world) and one.state == kept)


def test_what_the_others_continued_without_is_replaced_where_it_comes_back():
    for seed in range(SEEDS):
        world = forgetful(seed)
        lost = world.ledger.history[-3:]
        world.ledger = Silent()
        start(world, "n2", "n3")
        assert world.run(VOTE_HOLD_S + 5, lambda world=world: world.leader() is not None), "they wait for ever"
        write(world, "n3", seed)
        start(world, "n1")
        assert world.run(5, lambda world=world: same(world)), world.view()
        assert not set(lost) & set(world.voters["n1"].state)
        write(world, "n1", 1)
        assert world.run(1, lambda world=world: same(world))
