"""Training in fp16, with PyTorch's real GradScaler on the CPU."""

import numpy as np
import pytest
import torch
import torch.distributed as dist

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net
from ringrift_core.training.loading.batch_stream import StreamCursor
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.mixed_precision import MixedPrecision
from ringrift_core.training.muon_optimiser import Muon
from ringrift_core.training.run_files.train_state import TrainState, read_train_state, write_train_state
from ringrift_core.training.trainer import Trainer, TrainerSettings
from tests.support.builders.training_shards import KEY, all_samples, games, shard

CPU = torch.device("cpu")


@pytest.fixture(scope="module")
def batch(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=6))
    return BatchTensorBuilder(ConfigKey.parse(KEY), CPU).build_tensors(
        all_samples(folder).select(np.arange(2)), np.zeros(2, np.int64)
    )


def make_trainer(scale=None, **options):
    """A trainer of a net with one block, because most CPUs are slow in fp16."""
    torch.manual_seed(1)
    net = Net(ConfigKey.parse(KEY), "nano", version=2)
    net.blocks = net.blocks[1:2]
    trainer = Trainer(net, TrainerSettings(steps=10), CPU, **options)
    if scale is not None:
        trainer.load_state_dict(trainer.state_dict() | {"scaler": {"scale": scale, "_growth_tracker": 0}})
    return trainer


def gradients(trainer):
    return torch.cat([weight.grad.flatten() for weight in trainer.net.parameters()])


def test_gradients_are_unscaled_before_clipping(batch):
    half, full = make_trainer(fp16=True), make_trainer()
    half.step(*batch)
    full.step(*batch)
    assert 0 < (gradients(half) - gradients(full)).norm() < 0.02 * gradients(full).norm()


def test_a_batch_that_overflows_is_repeated_and_counts_once(batch):
    repeated = make_trainer(2.0**22, fp16=True)
    repeated.step(*batch)
    scale = repeated.state_dict()["scaler"]["scale"]
    assert scale < 2.0**22
    direct = make_trainer(scale, fp16=True)
    direct.step(*batch)
    torch.testing.assert_close(repeated.state_dict(), direct.state_dict(), rtol=0, atol=0)


def test_a_net_beyond_the_range_of_fp16_continues_in_fp32(batch, caplog):
    trainer = make_trainer(4.0, fp16=True)
    trainer.net.stem.globals.bias.data.fill_(1e5)
    assert trainer.step(*batch).total.isfinite()
    assert trainer.has_finite_weights()
    assert caplog.messages == ["this net overflows in fp16: training continues in fp32"]


@pytest.mark.parametrize(("before", "after"), [(True, True), (True, False), (False, True)])
def test_a_run_resumes_in_the_same_or_another_precision(batch, tmp_path, before, after):
    first, second = make_trainer(512.0, fp16=before), make_trainer(fp16=after)
    first.step(*batch)
    write_train_state(tmp_path / "state", TrainState("run", StreamCursor(), first.state_dict()))
    second.load_state_dict(read_train_state(tmp_path / "state").trainer)
    assert float(second.step(*batch).total) == pytest.approx(float(first.step(*batch).total), rel=0.01)
    assert ("scaler" in second.state_dict()) == after
    if before == after:
        torch.testing.assert_close(first.state_dict(), second.state_dict(), rtol=0, atol=0)


@pytest.mark.parametrize("scale", [0.0, float("nan"), float("inf"), "large"])
def test_an_invalid_loss_scale_is_rejected(scale):
    with pytest.raises(ValueError, match="loss scale"):
        make_trainer(scale)


def check_rank(rank, batch):
    """Runs in both ranks of test_trainer.py: an overflow on one rank lowers the scale on both."""
    trainer = make_trainer(64.0, fp16=True, distributed=True)
    factors = iter([float("inf") if rank else 1.0, 1.0])
    trainer.net.win.bias.register_hook(lambda gradient: gradient * next(factors))
    trainer.step(*batch)
    assert trainer.state_dict()["scaler"]["scale"] == 32.0
    first_weights = trainer.flat_weights()
    dist.broadcast(first_weights, 0)
    assert torch.equal(trainer.flat_weights(), first_weights)
    assert "scaler" not in make_trainer(fp16=rank == 0, distributed=True).state_dict()


@pytest.mark.parametrize("dtype", [torch.float32, torch.float16])
def test_a_step_follows_the_unscaled_and_clipped_gradient(dtype):
    weight = torch.zeros(2, requires_grad=True)
    precision = MixedPrecision(CPU, dtype)
    precision.backward(weight @ torch.tensor([30.0, -40.0]))
    assert precision.step_unless_overflow(Muon([{"params": [weight]}], lr=0.1, weight_decay=0), [weight], norm_max=5)
    assert weight.grad.tolist() == pytest.approx([3, -4])
    assert weight.tolist() == pytest.approx([-0.1, 0.1])
