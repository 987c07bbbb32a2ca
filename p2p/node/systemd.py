"""Reports to systemd that the node has started and still works, if systemd has requested it (sd_notify).

    async with report_to_systemd(copy_environment(), display) as display: ...

The node is ready as soon as it runs, because it may wait for its cluster for hours. A node whose event loop is stalled
reports nothing, so `WatchdogSec=` restarts it. `systemctl status` shows the dashboard's headline.
"""

import asyncio
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress

from managers.events.records import ActivityLine
from managers.report.diagnostics.advice import build_advice
from managers.report.status_records import NodeStatus
from managers.state.printable_line import one_line
from p2p.node.display import NodeDisplay

ALIVE_S = 10.0  # the longest time between two watchdog pings
TEXT_MAX = 200


class SystemdNotifier:
    """Sends reports to the socket that systemd has named."""

    def __init__(self, path: str, watchdog_us: str) -> None:
        self._address = f"\0{path[1:]}" if path.startswith("@") else path
        # Ping three times within the watchdog's timeout, which is given in microseconds.
        ping_interval_s = int(watchdog_us) / 3e6 if watchdog_us.isdecimal() else 0.0
        self.interval_s = min(ALIVE_S, ping_interval_s) if ping_interval_s else ALIVE_S

    def notify(self, *lines: str) -> None:
        """Send lines such as READY=1. A report that cannot be sent at once is dropped."""
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.settimeout(0.0)
            sender.sendto("\n".join(lines).encode(), self._address)

    def set_status(self, text: str) -> None:
        """Change the text that `systemctl status` shows."""
        self.notify(f"STATUS={one_line(text)[:TEXT_MAX]}")

    async def send_watchdog_pings(self) -> None:
        """Report that the event loop works, until cancelled."""
        while True:
            self.notify("WATCHDOG=1")
            await asyncio.sleep(self.interval_s)


class SystemdDisplay:
    """Passes everything on to another display, and the most important to systemd."""

    def __init__(self, display: NodeDisplay, systemd: SystemdNotifier) -> None:
        self._display = display
        self._systemd = systemd
        self.live = display.live

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Pass on an outcome."""
        self._display.show_outcome(outcome)

    def show_status(self, status: NodeStatus) -> None:
        """Pass on a status, and report its headline to systemd."""
        self._systemd.set_status(build_advice(status).headline.text)
        self._display.show_status(status)

    def show_message(self, text: str) -> None:
        """Pass on a message, and report it: until the node has a cluster, it says what the node is waiting for."""
        self._systemd.set_status(text)
        self._display.show_message(text)


@asynccontextmanager
async def report_to_systemd(environment: Mapping[str, str], display: NodeDisplay) -> AsyncIterator[NodeDisplay]:
    """Report to systemd until the block ends, and yield the display to use. Without systemd, that is `display`."""
    if not (path := environment.get("NOTIFY_SOCKET", "")):
        yield display
        return
    systemd = SystemdNotifier(path, environment.get("WATCHDOG_USEC", ""))
    systemd.notify("READY=1")
    ping_task = asyncio.create_task(systemd.send_watchdog_pings())
    try:
        yield SystemdDisplay(display, systemd)
    finally:
        systemd.notify("STOPPING=1")
        ping_task.cancel()
