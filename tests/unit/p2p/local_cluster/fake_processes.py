"""Child processes that exist only in the event loop, for tests on virtual time."""

import asyncio
import signal


class FakeProcess:
    """Runs until `exit` is called, or for `stop_s` after SIGTERM."""

    def __init__(self, pid, command, environment):
        self.pid = pid
        self.command = command
        self.environment = environment
        self.stop_s = 2.0
        self.stdout = asyncio.StreamReader()
        self.returncode = None
        self.started_at = asyncio.get_running_loop().time()
        self.ended_at = None
        self._ended = asyncio.Event()

    def exit(self, code, output=b""):
        if self.returncode is None:
            self.returncode = code
            self.ended_at = asyncio.get_running_loop().time()
            self._ended.set()
            asyncio.get_running_loop().call_soon(self._flush, output)  # output may arrive after the exit

    def _flush(self, output):
        self.stdout.feed_data(output)
        self.stdout.feed_eof()

    def send_signal(self, number):
        assert (number, self.returncode) == (signal.SIGTERM, None)
        asyncio.get_running_loop().call_later(self.stop_s, self.exit, 0)

    async def wait(self):
        await self._ended.wait()
        return self.returncode


def loop_monotonic():
    """The loop's time, with an arbitrary origin as in `time.monotonic`."""
    return 5000.0 + asyncio.get_running_loop().time()
