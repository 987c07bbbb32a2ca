"""One rank of the doctor's all-reduce, beside a simulated second rank."""

import pytest
import torch.distributed as dist

from p2p.doctor.gpu import all_reduce


@pytest.mark.parametrize(("received", "error"), [(2.0, ""), (0.0, "4 of 4 sums are wrong")])
def test_a_rank_fails_unless_it_gets_the_sum_of_all_ranks(tmp_path, monkeypatch, capsys, received, error):
    spec = tmp_path / "spec.json"
    spec.write_text('{"ranks": 2, "device": "cpu"}')
    groups = []
    monkeypatch.setattr("sys.argv", ["all_reduce", str(spec)])
    monkeypatch.setattr(all_reduce, "ELEMENTS", 4)
    monkeypatch.setattr(all_reduce, "exit_with_parent", lambda _: None)
    monkeypatch.setattr(all_reduce, "is_torchrun_worker", lambda: True)
    monkeypatch.setattr(all_reduce, "run_local_ranks", lambda *_, **__: pytest.fail("a rank starts no ranks"))
    monkeypatch.setattr(dist, "init_process_group", groups.append)
    monkeypatch.setattr(dist, "destroy_process_group", groups.clear)
    monkeypatch.setattr(dist, "get_rank", lambda: 0)
    monkeypatch.setattr(dist, "all_reduce", lambda values: values.add_(received))
    assert bool(all_reduce.main()) == bool(error)
    assert error in capsys.readouterr().err
    assert groups == (["gloo"] if error else [])
