"""One rank's side of the collectives, with the other ranks scripted."""

from types import SimpleNamespace

import pytest
import torch
from torch.distributed import DistError, ReduceOp

from ringrift_core.errors import InvalidArgumentError, TrainingError
from ringrift_core.jobs.ddp import process_group
from ringrift_core.jobs.ddp.group_messages import PEER_LOST
from ringrift_core.jobs.ddp.process_group import CollectiveStopVote, broadcast_file, join_process_group, rank_device
from ringrift_core.training.process_rank import Rank
from tests.support.builders.training_shards import spec

GLOO_ERROR = "[gloo/pair.cc:534] Connection closed by peer. This is typical\nof a crash"


class FakeDistributed:
    """Stands in for torch.distributed. What rank 0 has broadcast waits in `wire` for the next rank."""

    DistError = DistError
    ReduceOp = ReduceOp
    group = SimpleNamespace(WORLD=None)

    def __init__(self):
        self.environment = {"WORLD_SIZE": "4", "LOCAL_WORLD_SIZE": "2"}
        self.rank = 3
        self.backend = None
        self.gpu = None
        self.wire = []
        self.barriers = 0
        self.peer_votes = []

    def is_torchelastic_launched(self):
        return True

    def is_initialized(self):
        return self.backend is not None

    def init_process_group(self, backend):
        self.backend = backend

    def destroy_process_group(self):
        assert self.is_initialized()
        self.backend = None

    def get_rank(self):
        return self.rank

    def get_node_local_rank(self):
        return self.rank % int(self.environment["LOCAL_WORLD_SIZE"])

    def get_world_size(self):
        return int(self.environment["WORLD_SIZE"])

    def broadcast(self, tensor, source):
        if self.rank == source:
            self.wire.append(tensor.clone())
        else:
            tensor.copy_(self.wire.pop(0))

    def barrier(self):
        self.barriers += 1

    def all_reduce(self, tensor, operation, async_op):
        assert (operation, async_op) == (ReduceOp.MAX, True)
        vote = self.peer_votes.pop(0)
        return SimpleNamespace(wait=lambda: tensor.clamp_(min=vote))


@pytest.fixture
def dist(monkeypatch):
    fake = FakeDistributed()
    monkeypatch.setattr(process_group, "dist", fake)
    monkeypatch.setattr(process_group, "copy_environment", lambda: fake.environment)
    monkeypatch.setattr(process_group, "choose_device", torch.device)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 4)
    monkeypatch.setattr(torch.cuda, "set_device", lambda index: setattr(fake, "gpu", index))
    return fake


def build_run(*, in_group, **changes):
    group = {"network": "127.0.0.0/8", "folder": "job"} if in_group else None
    return spec("data", "run", group=group, **changes)


@pytest.mark.parametrize(
    ("environment", "in_group", "expected"),
    [
        ({}, True, Rank(3, 4, Rank(1, 2))),
        ({}, False, Rank(3, 4)),
        ({"LOCAL_WORLD_SIZE": "4"}, True, Rank(3, 4)),
        ({"WORLD_SIZE": "1"}, True, Rank()),
    ],
)
def test_only_a_group_across_machines_has_local_ranks(dist, environment, in_group, expected):
    dist.environment |= environment
    with join_process_group(build_run(in_group=in_group)) as rank:
        assert rank == expected
    assert not dist.is_initialized()


@pytest.mark.parametrize(("device", "backend", "gpu"), [("cpu", "gloo", None), ("cuda", "cpu:gloo,cuda:nccl", 1)])
def test_a_rank_uses_the_gpu_of_its_local_rank(dist, device, backend, gpu):
    run = build_run(in_group=True, device=device)
    assert rank_device(run) == torch.device(device)
    with join_process_group(run):
        assert (dist.backend, dist.gpu) == (backend, gpu)
        assert rank_device(run) == torch.device(device, gpu)


def test_only_a_group_may_split_a_batch_unevenly(dist):
    with join_process_group(build_run(in_group=True, batch=6)):
        assert dist.is_initialized()
    refusal = pytest.raises(InvalidArgumentError, match="6 cannot be divided among 4")
    with refusal, join_process_group(build_run(in_group=False, batch=6)):
        pass


@pytest.mark.parametrize("error", [RuntimeError(GLOO_ERROR), DistError("Connection closed by peer")])
def test_a_failed_collective_across_machines_is_blamed_on_a_peer(dist, error):
    with pytest.raises(TrainingError) as raised, join_process_group(build_run(in_group=True)):
        raise error
    assert str(raised.value) == f"{PEER_LOST}: Connection closed by peer"


@pytest.mark.parametrize(
    ("in_group", "device", "message", "may_block"),
    [(True, "cpu", "shapes differ", True), (False, "cuda", "NCCL error", True), (False, "cpu", GLOO_ERROR, False)],
)
def test_other_errors_pass_unchanged_without_a_cleanup_that_may_block(dist, in_group, device, message, may_block):
    with pytest.raises(RuntimeError) as raised, join_process_group(build_run(in_group=in_group, device=device)):
        raise RuntimeError(message)
    assert str(raised.value) == message
    assert dist.is_initialized() == may_block


@pytest.mark.parametrize(
    ("content", "local_rank", "expected"), [(b"new state", 0, b"new state"), (None, 0, None), (b"new state", 1, b"old")]
)
def test_the_first_rank_of_each_machine_mirrors_the_file_of_the_host(dist, tmp_path, content, local_rank, expected):
    original = tmp_path / "original"
    if content:
        original.write_bytes(content)
        (tmp_path / "link").hardlink_to(original)
    copy = tmp_path / "copy"
    copy.write_bytes(b"old")
    dist.init_process_group("gloo")
    for path, rank in [(original, Rank(0, 4, Rank(0, 2))), (copy, Rank(2 + local_rank, 4, Rank(local_rank, 2)))]:
        dist.rank = rank.number
        broadcast_file(path, rank)
    assert (copy.read_bytes() if copy.exists() else None) == expected
    assert (dist.wire, dist.barriers) == ([], 2)
    assert content is None or original.samefile(tmp_path / "link"), "the only saved state is never rewritten"


@pytest.mark.parametrize("size", [-1, 1 << 60])
def test_an_absurd_file_size_is_refused(dist, tmp_path, size):
    dist.init_process_group("gloo")
    dist.wire.append(torch.tensor(size))
    with pytest.raises(TrainingError, match="invalid size"):
        broadcast_file(tmp_path / "state.pt", Rank(3, 4))


@pytest.mark.parametrize(("own_vote", "peer_vote"), [(True, 0), (False, 1)])
def test_a_vote_of_any_rank_stops_the_run_one_step_later(dist, own_vote, peer_vote):
    dist.peer_votes = [0, peer_vote]
    vote = CollectiveStopVote(Rank(3, 4))
    assert [vote(stop) for stop in (False, own_vote, False)] == [False, False, True]
    assert not vote.wait_for_result()
