"""The trainer: its schedule, its average, that it learns, and that a resumed one is the same to the bit."""

import io
import subprocess
import sys
from copy import deepcopy
from dataclasses import fields
from math import cos, pi
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net, NetInputs, NetOutputs
from ringrift_core.training import trainer as module
from ringrift_core.training.loading.tensors import BatchTensorBuilder, TrainingTargets
from ringrift_core.training.trainer import (
    GRAD_NORM_MAX,
    Trainer,
    TrainerSettings,
    parameter_groups,
    sample_offsets,
    split_micro_batches,
    warmup_cosine_factor,
)
from tests.support.builders.training_shards import KEY, all_samples, games, shard

CPU = torch.device("cpu")
Batch = tuple[NetInputs, TrainingTargets]


@pytest.fixture(scope="module")
def batches(tmp_path_factory: pytest.TempPathFactory) -> list[Batch]:
    """Three batches of 16 rows."""
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=6))
    rows = all_samples(folder)
    assembler = BatchTensorBuilder(ConfigKey.parse(KEY), CPU)
    parts = np.random.default_rng(1).permutation(len(rows))[:48].reshape(3, 16)
    return [assembler.build_tensors(rows.select(part), np.zeros(16, np.int64)) for part in parts]


def new_net(seed: int = 1) -> Net:
    torch.manual_seed(seed)
    return Net(ConfigKey.parse(KEY), "nano", version=2)


def trainer_of(**settings) -> Trainer:
    return Trainer(new_net(), TrainerSettings(**{"steps": 10, **settings}), CPU)


def weights(net: torch.nn.Module) -> list[torch.Tensor]:
    return [parameter.detach().clone() for parameter in net.parameters()]


def test_the_learning_rate_rises_for_a_hundred_steps_and_falls_by_a_cosine():
    shares = [warmup_cosine_factor(step, 2000) for step in (0, 49, 99, 100, 1050, 2000)]
    assert shares == pytest.approx([0.01, 0.5, 1.0, 1.0, 0.525, 0.05])
    assert warmup_cosine_factor(575, 2000) == pytest.approx(0.05 + 0.95 * (1 + cos(pi / 4)) / 2)
    assert warmup_cosine_factor(3000, 2000) == pytest.approx(0.05)  # never below


def test_a_short_run_warms_up_for_a_tenth_of_its_steps():
    assert [warmup_cosine_factor(step, 50) for step in range(6)] == pytest.approx([0.2, 0.4, 0.6, 0.8, 1.0, 1.0])
    assert warmup_cosine_factor(0, 1) == 1.0
    assert warmup_cosine_factor(0, 9) == 1.0


def test_a_step_uses_the_rate_of_its_number(batches):
    trainer = trainer_of(steps=50, learning_rate=0.01)
    rates = []
    for number in range(6):
        trainer.step(*batches[number % 3])
        rates.append(trainer.learning_rate)
        assert {group["lr"] for group in trainer._optimiser.param_groups} == {trainer.learning_rate}
    assert rates == pytest.approx([0.002, 0.004, 0.006, 0.008, 0.01, 0.01])


class FullNet(Net):
    """On a device with memory for five rows."""

    def forward(self, inputs: NetInputs, *, auxiliary: bool = False) -> NetOutputs:
        if len(inputs.counts) > 5:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return super().forward(inputs, auxiliary=auxiliary)


def test_where_memory_is_short_parts_of_a_batch_have_its_gradients_and_losses(batches):
    whole, full = trainer_of(), trainer_of()
    full.net.__class__ = FullNet
    full._forward = full.net  # as on a GPU
    for batch in batches:
        expected, found = whole._compute_gradients(*batch), full._compute_gradients(*batch)
        torch.testing.assert_close(found.total, expected.total)
        for one, other in zip(whole.net.parameters(), full.net.parameters(), strict=True):
            torch.testing.assert_close(other.grad, one.grad, atol=1e-5, rtol=1e-4)
    assert full._micro_batches == 4


RANK = """
import sys
import numpy as np
import torch
import torch.distributed as dist
from pathlib import Path
from ringrift_core.training.trainer import Trainer, TrainerSettings
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from tests.support.builders.training_shards import *
from tests.unit.training.test_trainer import CPU, FullNet, new_net

number, folder = int(sys.argv[1]), Path(sys.argv[2])
torch.set_num_threads(1)
dist.init_process_group("gloo", init_method=f"file://{folder}/store", rank=number, world_size=2)
samples, builder = all_samples(folder), BatchTensorBuilder(ConfigKey.parse(KEY), CPU)
trainers = [Trainer(new_net(), TrainerSettings(steps=10), CPU, bf16=True, distributed=True) for _ in range(2)]
if number == 1:  # the smaller GPU
    trainers[0].net.__class__ = FullNet
trainers[0]._must_sync_split = True
for step in range(2):
    first = 32 * step + 16 * number
    batch = builder.build_tensors(samples.select(np.arange(first, first + 16)), np.zeros(16, np.int64))
    for it in trainers:
        it._compute_gradients(*batch)
    split, whole = (torch.cat([weight.grad.flatten() for weight in it.net.parameters()]) for it in trainers)
    print([it._micro_batches for it in trainers], float((split - whole).norm() / whole.norm()) < 0.02)
from tests.unit.training.test_mixed_precision import check_rank
check_rank(number, builder.build_tensors(samples.select(np.arange(number, number + 1)), np.zeros(1, np.int64)))
dist.destroy_process_group()
"""


def test_ranks_split_their_batches_as_the_smallest_gpu_needs_it(tmp_path):
    """The gradients are those of ranks with enough memory, up to the precision of bf16; also runs `check_rank`."""
    shard(tmp_path, games(count=6))
    command = [sys.executable, "-c", RANK]
    ranks = [subprocess.Popen([*command, str(it), tmp_path], stdout=subprocess.PIPE, text=True) for it in range(2)]
    assert [rank.communicate(timeout=120)[0].splitlines() for rank in ranks] == [["[4, 1] True"] * 2] * 2
    assert [rank.returncode for rank in ranks] == [0, 0]


def test_a_batch_is_split_in_the_same_way_with_and_without_its_row_starts(batches):
    inputs, targets = batches[0]
    starts = sample_offsets(inputs)
    found = [list(split_micro_batches(inputs, targets, 3, given)) for given in (None, starts)]
    for (one, _, share), (other, _, _) in zip(*found, strict=True):
        assert all(torch.equal(getattr(one, it.name), getattr(other, it.name)) for it in fields(NetInputs))
        assert len(one.ids) == one.counts.sum()
        assert share == len(one.counts) / 16
    whole = torch.cat([part.ids for part, _, _ in found[0]])
    assert torch.equal(whole, inputs.ids)


class Waits(TorchDispatchMode):
    """Records the operations that read a result back, for which a GPU must finish all its work."""

    READING = ("_local_scalar_dense", "nonzero", "masked_select", "equal", "unique", "is_nonzero")

    def __init__(self) -> None:
        super().__init__()
        self.found: list[str] = []

    def __torch_dispatch__(self, operation, types, args=(), kwargs=None):
        name = operation.__name__.split(".")[0]
        masks = [it for it in (args[1] if name in {"index", "index_put", "index_put_"} else ()) if it is not None]
        if name in self.READING or any(it.dtype is torch.bool for it in masks):
            self.found.append(name)
        return operation(*args, **(kwargs or {}))


@pytest.mark.parametrize("parts", [1, 2])
def test_a_step_reads_nothing_back_from_the_device(batches, parts):
    """Apart from the optimiser's own counter of steps, which lies in main memory on every device."""
    trainer = Trainer(new_net(), TrainerSettings(steps=10), CPU, bf16=True)  # on a CPU, bf16 takes the way of a GPU
    trainer._micro_batches = parts
    inputs, targets = batches[0]
    starts = sample_offsets(inputs)
    with Waits() as waits:
        trainer._compute_gradients(inputs, targets, starts)
        torch.nn.utils.clip_grad_norm_(trainer.net.parameters(), GRAD_NORM_MAX)
        trainer._update_ema()
        assert waits.found == []
        list(split_micro_batches(inputs, targets, 2))
        trainer.has_finite_weights()
    assert waits.found, "the check can fail"


@pytest.fixture
def as_on_a_gpu(monkeypatch: pytest.MonkeyPatch) -> None:
    """Weights in the memory layout that they have on a GPU."""
    monkeypatch.setattr(module, "conv_memory_format", lambda _device: torch.channels_last)


def is_channels_last(tensor: torch.Tensor) -> bool:
    return tensor.ndim == 4 and tensor.is_contiguous(memory_format=torch.channels_last)


def convolutions(net: torch.nn.Module) -> list[torch.Tensor]:
    return [it for it in net.parameters() if it.ndim == 4]


def test_on_a_gpu_weights_gradients_and_moments_are_channels_last(batches, as_on_a_gpu):
    trainer = Trainer(new_net(), TrainerSettings(steps=10), CPU, bf16=True)
    run_on(trainer, batches, 0, 2)
    resumed = Trainer(new_net(seed=9), TrainerSettings(steps=10), CPU, bf16=True)
    resumed.load_state_dict(trainer.state_dict())
    run_on(resumed, batches, 2, 3)
    for it in (trainer, resumed):
        weights = convolutions(it.net)
        assert len(weights) > 2
        moments = [moment for weight in weights for moment in it._optimiser.state[weight].values() if moment.ndim]
        gradients = [weight.grad for weight in weights if weight.grad is not None]
        assert all(map(is_channels_last, (*weights, *convolutions(it.average), *moments, *gradients)))


def test_a_state_has_the_same_layout_from_every_device(batches, as_on_a_gpu, monkeypatch):
    """So a run may move between a GPU and a CPU, and versions without this layout read its files."""
    trainer = Trainer(new_net(), TrainerSettings(steps=10), CPU, bf16=True)
    run_on(trainer, batches, 0, 2)
    state = trainer.state_dict()
    moments = [it for kept in state["optimiser"]["state"].values() for it in kept.values()]
    assert all(it.is_contiguous() for it in (*state["net"].values(), *state["average"].values(), *moments))
    monkeypatch.undo()
    plain = Trainer(new_net(seed=9), TrainerSettings(steps=10), CPU, bf16=True)
    plain.load_state_dict(state)
    assert_equal_states(plain, trainer)
    assert all(it.is_contiguous() for it in convolutions(plain.net))


def test_the_average_follows_the_net_and_forgets_faster_early_on(batches):
    trainer = trainer_of(ema=0.5)
    expected, kept = weights(trainer.average), 0.0
    for step in range(1, 12):
        trainer.step(*batches[step % 3])
        kept = min(0.5, (1 + step) / (10 + step))
        expected = [kept * old + (1 - kept) * new for old, new in zip(expected, weights(trainer.net), strict=True)]
    assert kept == 0.5
    for wanted, found in zip(expected, weights(trainer.average), strict=True):
        torch.testing.assert_close(found, wanted)
    assert not any(parameter.requires_grad for parameter in trainer.average.parameters())


def test_without_memory_the_average_is_the_net(batches):
    trainer = trainer_of(ema=0.0)
    trainer.step(*batches[0])
    for one, other in zip(weights(trainer.net), weights(trainer.average), strict=True):
        torch.testing.assert_close(one, other)


def test_one_batch_is_learned_by_heart(batches):
    trainer = trainer_of(steps=60, learning_rate=0.01, ema=0.0)
    inputs, targets = batches[0]
    entropy = -(targets.policy * targets.policy.clamp_min(1e-30).log()).sum() / 16
    first = trainer.step(inputs, targets)
    for _ in range(58):
        trainer.step(inputs, targets)
    last = trainer.step(inputs, targets)
    assert first.policy - entropy > 1.0
    assert last.policy - entropy < 0.3
    # root values are mixed in: the least value loss is the entropy of the target
    least = -(targets.value * targets.value.clamp_min(1e-30).log()).sum(1).mean()
    assert last.value - least < 0.2
    assert last.ownership < 0.9 * first.ownership
    assert trainer.validation_losses(inputs, targets).policy < first.policy - 0.5


def run_on(trainer: Trainer, batches: list[Batch], first: int, last: int) -> None:
    for number in range(first, last):
        trainer.step(*batches[number % 3])


def assert_equal_states(one: Trainer, other: Trainer) -> None:
    for mine, yours in ((one.net, other.net), (one.average, other.average)):
        assert all(map(torch.equal, weights(mine), weights(yours), strict=True))
    assert one.step_number == other.step_number
    moments, others = (list(it._optimiser.state_dict()["state"].values()) for it in (one, other))
    for mine, yours in zip(moments, others, strict=True):
        assert all(torch.equal(mine[name], yours[name]) for name in mine)


@pytest.mark.parametrize("stop", [1, 5])
def test_a_resumed_trainer_is_the_same_to_the_bit(batches, stop):
    """Through a file, into a trainer whose net began with other weights."""
    straight = trainer_of()
    run_on(straight, batches, 0, 8)
    stopped = trainer_of()
    run_on(stopped, batches, 0, stop)
    content = io.BytesIO()
    torch.save(stopped.state_dict(), content)
    content.seek(0)
    resumed = Trainer(new_net(seed=9), TrainerSettings(steps=10), CPU)
    resumed.load_state_dict(torch.load(content, weights_only=True))
    run_on(resumed, batches, stop, 8)
    assert_equal_states(resumed, straight)


def test_a_state_without_the_moments_is_not_the_same(batches):
    """The check above can fail: the optimiser forgotten, the weights differ."""
    straight, forgetful = trainer_of(), trainer_of()
    run_on(straight, batches, 0, 8)
    run_on(forgetful, batches, 0, 5)
    state = deepcopy(forgetful.state_dict())
    state["optimiser"] = trainer_of()._optimiser.state_dict()
    resumed = trainer_of()
    resumed.load_state_dict(state)
    run_on(resumed, batches, 5, 8)
    assert not all(map(torch.equal, weights(resumed.net), weights(straight.net), strict=True))


@pytest.mark.parametrize("head", ["ownership", "score"])
def test_a_head_of_no_weight_gets_no_gradient(batches, head):
    trainer = trainer_of(**{f"{head}_weight": 0.0}, weight_decay=0.0)
    before = {name: it.detach().clone() for name, it in trainer.net.named_parameters()}
    run_on(trainer, batches, 0, 3)
    for name, it in trainer.net.named_parameters():
        if name.startswith(f"{head}."):
            assert it.grad is not None
            assert not it.grad.any()
            assert torch.equal(it, before[name])
    other = {"ownership": "score", "score": "ownership"}[head]
    assert not torch.equal(trainer.net.get_parameter(f"{other}.weight"), before[f"{other}.weight"])


def test_weights_decay_and_biases_do_not():
    net = Net(ConfigKey.parse(KEY), "nano")
    groups = parameter_groups(net, 0.1)
    assert [group.get("muon") for group in groups] == [None, None, True]
    assert all(bool(group["weight_decay"]) == (weight.ndim > 1) for group in groups for weight in group["params"])
    assert groups[0]["weight_decay"] == 0.1
    assert sum(len(group["params"]) for group in groups) == len(list(net.parameters()))


def test_a_gradient_is_clipped(batches):
    inputs, targets = batches[0]
    trainer = trainer_of(ownership_weight=100.0, score_weight=100.0)
    trainer.step(inputs, targets)
    norm = torch.stack([it.grad.norm() for it in trainer.net.parameters() if it.grad is not None]).norm()
    assert float(norm) == pytest.approx(GRAD_NORM_MAX, rel=1e-4)


def test_a_weight_that_is_no_number_is_noticed(batches):
    trainer = trainer_of()
    assert trainer.has_finite_weights()
    with torch.no_grad():
        next(trainer.average.parameters()).view(-1)[3] = torch.nan
    assert not trainer.has_finite_weights()


def test_bf16_trains_about_the_same_net(batches):
    plain = trainer_of()
    half = Trainer(new_net(), TrainerSettings(steps=10), CPU, bf16=True)
    losses = [(float(plain.step(*batch).total), float(half.step(*batch).total)) for batch in batches]
    assert all(one == pytest.approx(other, rel=0.02) for one, other in losses)
    assert losses[0][0] != losses[0][1]
    assert {it.dtype for it in half.net.parameters()} == {torch.float32}


class SmallMemoryNet(Net):
    """Records the sizes of the batches that fit."""

    def __init__(self, samples_max):
        super().__init__(ConfigKey.parse(KEY), "1x8", 2)
        self.samples_max = samples_max
        self.sizes = []

    def to(self, *_, **__):
        return self

    def forward(self, inputs, **options):
        if len(inputs.counts) > self.samples_max:
            raise torch.OutOfMemoryError
        self.sizes.append(len(inputs.counts))
        return super().forward(inputs, **options)


class FakeDataParallel:
    """Like the real one with gloo, it cannot send the net's buffers."""

    def __init__(self, net, **_):
        assert net.ignored == [name for name, _ in net.named_buffers()]
        self.net = net

    @staticmethod
    def _set_params_and_buffers_to_ignore_for_model(net, names):
        net.ignored = names

    def __call__(self, inputs, **options):
        return self.net(inputs, **options)


@pytest.fixture
def start_gpu_rank(monkeypatch):
    """Makes a trainer that computes on the CPU. Its peer has no fp16 and needs four parts per batch."""

    def all_reduce(value, operation):
        value.fill_(min(int(value), 0) if operation == "min" else max(int(value), 4))

    precision = module.MixedPrecision
    dist = SimpleNamespace(all_reduce=all_reduce, ReduceOp=SimpleNamespace(MIN="min", MAX="max"))
    monkeypatch.setattr(module, "dist", dist)
    monkeypatch.setattr(module, "DistributedDataParallel", FakeDataParallel)
    monkeypatch.setattr(module, "MixedPrecision", lambda _device, dtype: precision(CPU, dtype))
    return lambda net: Trainer(net, TrainerSettings(steps=10), torch.device("cuda"), distributed=True)


@pytest.fixture
def four_samples(batches):
    inputs, targets = batches[0]
    return next(split_micro_batches(inputs, targets, len(inputs.counts) // 4))[:2]


def test_ranks_agree_on_their_split_in_a_trial_pass_and_never_change_it_alone(start_gpu_rank, four_samples, batches):
    net = SmallMemoryNet(samples_max=2)
    trainer = start_gpu_rank(net)
    trainer.step(*four_samples)
    assert net.sizes == [2, 2, 1, 1, 1, 1]
    with pytest.raises(torch.OutOfMemoryError):
        trainer.step(*batches[0])


def test_a_gpu_without_memory_for_one_sample_fails(start_gpu_rank, four_samples, caplog):
    with pytest.raises(torch.OutOfMemoryError):
        start_gpu_rank(SmallMemoryNet(samples_max=0)).step(*four_samples)
    assert "into 4 parts" in caplog.messages[-1]


@pytest.mark.usefixtures("start_gpu_rank")
@pytest.mark.parametrize("wanted", [True, False])
def test_one_rank_without_fp16_rules_it_out_for_all(caplog, wanted):
    assert not module.agree_on_fp16(wanted=wanted)
    assert ("trains in fp32" in caplog.text) == wanted


def test_the_losses_of_a_rank_count_by_its_share_of_an_uneven_batch(four_samples):
    torch.manual_seed(1)
    trainer = Trainer(Net(ConfigKey.parse(KEY), "1x8", 2), TrainerSettings(steps=10), CPU, loss_weight=0.5)
    unweighted = float(trainer.validation_losses(*four_samples).total)
    assert float(trainer.step(*four_samples).total) == pytest.approx(unweighted / 2, rel=1e-4)


def test_merged_weights_replace_both_the_net_and_its_average():
    trainer = Trainer(Net(ConfigKey.parse(KEY), "1x8", 2), TrainerSettings(steps=10), CPU)
    merged = trainer.flat_weights() + 1
    trainer.load_flat_weights(merged)
    assert torch.equal(trainer.flat_weights(), merged)
    assert all(map(torch.equal, trainer.net.parameters(), trainer.average.parameters(), strict=True))
