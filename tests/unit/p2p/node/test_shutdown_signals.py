"""Which signals a node handles while it runs. The handlers are called directly, so no signal is sent."""

import asyncio
import signal

import pytest

from p2p.node import shutdown_signals
from p2p.node.display import NullDisplay
from p2p.node.shutdown_signals import TERMINAL_CLOSE_S, ShutdownState, handle_stop_signals
from tests.support.system.threadless_loop import loop_time, threadless


@pytest.fixture(autouse=True)
def restore_signals():
    numbers = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGUSR1)
    handlers = {number: signal.getsignal(number) for number in numbers}
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    mask = signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGHUP])  # as under the command `guard`
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def deliver(number):
    asyncio.get_running_loop()._signal_handlers[number]._run()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGUSR1])
@threadless
async def test_signals_are_handled_and_kept_from_children_only_inside_the_block(number):
    stop = ShutdownState()
    with handle_stop_signals(stop, NullDisplay(), [signal.SIGUSR1]):
        assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == {signal.SIGHUP, signal.SIGUSR1}
        assert (stop.is_from_terminal, stop.exit_code) == (False, 0)
        deliver(signal.SIGHUP)
        deliver(number)
        assert stop.requested.is_set()
        assert stop.is_from_terminal == (number == signal.SIGINT)
    assert signal.SIGUSR1 not in signal.pthread_sigmask(signal.SIG_BLOCK, [])
    assert not asyncio.get_running_loop().remove_signal_handler(number)
    assert not asyncio.get_running_loop().remove_signal_handler(signal.SIGHUP)


@pytest.mark.parametrize(
    ("closes_at_s", "handler", "stops_now", "stops_later"),
    [
        pytest.param(0.5, signal.SIG_DFL, True, True, id="closed terminal"),
        pytest.param(1.5, signal.SIG_DFL, False, True, id="closing terminal"),
        pytest.param(99, signal.SIG_DFL, False, False, id="open terminal"),
        pytest.param(0, signal.SIG_DFL, False, False, id="service"),
        pytest.param(0.5, signal.SIG_IGN, False, False, id="nohup"),
    ],
)
@threadless
async def test_sighup_reloads_and_a_closed_terminal_stops_cleanly(
    monkeypatch, closes_at_s, handler, stops_now, stops_later
):
    monkeypatch.setattr(shutdown_signals, "_has_terminal", lambda: loop_time() < closes_at_s)
    signal.signal(signal.SIGHUP, handler)
    stop = ShutdownState()
    reloaded = asyncio.Event()
    with handle_stop_signals(stop, NullDisplay()):
        stop.reload = reloaded.set
        await asyncio.sleep(1)
        deliver(signal.SIGHUP)
        assert reloaded.is_set()
        assert stop.is_from_terminal == stops_now
        await asyncio.sleep(TERMINAL_CLOSE_S + 1)
    assert stop.is_from_terminal == stops_later
    assert not stop.at_once.is_set()
    assert signal.getsignal(signal.SIGHUP) == handler
