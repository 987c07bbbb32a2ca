"""A webhook receiver on loopback."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SECRET = "a-secret-path"


class WebhookReceiver(ThreadingHTTPServer):
    """Records each payload and sends `response`; None hangs."""

    def __init__(self, response: bytes | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/{SECRET}"
        self.response, self.payloads, self.closing = response, [], threading.Event()

    @property
    def texts(self) -> list[str]:
        """The text of each payload."""
        return [payload["text"] for payload in self.payloads]


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        if self.server.response is None:
            self.server.closing.wait()
            return
        self.server.payloads.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.wfile.write(self.server.response)


@contextmanager
def running_receiver(response: bytes | None = b"HTTP/1.0 204 No Content\r\n\r\n") -> Iterator[WebhookReceiver]:
    """Run a receiver until the block ends."""
    with WebhookReceiver(response) as receiver:
        threading.Thread(target=receiver.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield receiver
        finally:
            receiver.closing.set()
            receiver.shutdown()
