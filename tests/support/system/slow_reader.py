"""A client that reads a response at a steady speed, over a real socket."""

import socket
import ssl
import time
from contextlib import closing, suppress

from tests.support.system.waiting import DEADLINE_S

RECEIVED_BYTES = 1 << 15  # that the kernel may take ahead of the client
PART_BYTES = 1 << 14


def read_slowly(port: int, trust: ssl.SSLContext | None, bytes_s: float, on_progress=lambda _seconds: None) -> int:
    """How many bytes of the answer to `GET /` come, with its headers; over TLS where `trust` is given."""
    plain = socket.socket()
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVED_BYTES)
    plain.settimeout(DEADLINE_S)
    plain.connect(("127.0.0.1", port))
    with closing(plain if trust is None else trust.wrap_socket(plain, server_hostname="localhost")) as reader:
        reader.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        began_s, taken = time.monotonic(), 0
        with suppress(OSError):  # a server that ends the connection too early
            while part := reader.recv(PART_BYTES):
                taken += len(part)
                on_progress(taken / bytes_s)
                time.sleep(max(0.0, began_s + taken / bytes_s - time.monotonic()))
    return taken
