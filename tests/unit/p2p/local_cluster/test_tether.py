"""A tethered module gets its arguments, and is stopped when its parent's pipe closes."""

import os
import signal
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace

from p2p.local_cluster import tether
from tests.support.system.waiting import DEADLINE_S


def test_a_module_is_terminated_and_then_killed_once_its_parent_is_gone(monkeypatch):
    stdin, parent_end = os.pipe()
    private_end = os.dup(stdin)
    steps = SimpleQueue()
    replacements = {"kill": lambda _pid, number: steps.put(number), "dup": lambda _: private_end}
    monkeypatch.setattr(tether, "STDIN", stdin)
    monkeypatch.setattr(tether, "os", SimpleNamespace(**vars(os) | replacements))
    monkeypatch.setattr(tether, "time", SimpleNamespace(sleep=steps.put))
    monkeypatch.setattr(tether, "sys", SimpleNamespace(argv=["tether"]))
    monkeypatch.setattr(tether, "runpy", SimpleNamespace(run_module=lambda module, **_: steps.put(module)))

    # If `main` fails, the pipe stays open: its thread must not wake up after `kill` has been restored.
    tether.main(["2.5", "p2p", "--spot"])
    os.close(parent_end)
    assert [steps.get(timeout=DEADLINE_S) for _ in range(4)] == ["p2p", signal.SIGTERM, 2.5, signal.SIGKILL]
    assert tether.sys.argv == ["tether", "--spot"]
    assert os.path.samestat(os.fstat(stdin), Path(os.devnull).stat())
    os.close(stdin)
    os.close(private_end)
