"""Shuts down the rented machine on which this runs, with the key that the provider has put into its container.

    env | python3 own_machine.py          at once
    env | python3 own_machine.py watch    at its deadline: this is the machine's watchdog

The source of this file is sent to the machine with its order. It needs nothing but Python, so it also works where
RingRift could not be installed. A process that exits does not stop a machine, which costs money until its provider is
told.
"""

import json
import os
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

URLS = {"vast": "https://console.vast.ai", "runpod": "https://api.runpod.io/v2"}
URL = "RENTAL_URL"  # variable with another address of the provider
KEY = "RENTAL_KEY"  # variable with the key, if it no longer has the provider's name
FIRST_SECONDS = "RENTAL_FIRST_SECONDS"  # variable: the time from the first start to the first deadline
DEADLINE_FILE = "RENTAL_DEADLINE_FILE"  # variable: where the node and the watchdog share the deadline
WATCH_S = 1.0
RETRY_S = 15.0  # a shutdown is repeated at this interval, because providers accept some without carrying them out
USER_AGENT = "ringrift"  # Runpod is reported to refuse requests without this header
TIMEOUT_S = 30.0
RESPONSE_BYTES = 1 << 16
IDENTITIES = {  # variables with the id of this machine and the key for it, by provider
    "vast": ("CONTAINER_ID", "CONTAINER_API_KEY"),
    "runpod": ("RUNPOD_POD_ID", "RUNPOD_API_KEY"),
}
CALLS = {  # the first one ends all costs; the second one is for keys that may not do that, and leaves those of the disk
    "vast": (
        ("DELETE", "/api/v0/instances/{}/", None),
        ("PUT", "/api/v0/instances/{}/", {"state": "stopped"}),
    ),
    "runpod": (("DELETE", "/pods/{}", None), ("POST", "/pods/{}/action", {"action": "stop"})),
}


class Deadline:
    """When this machine shuts down. A file keeps it across restarts, as a time on the machine's own clock.

    A running process follows the monotonic clock from the moment it has read a new time, so that setting the machine's
    clock moves nothing.
    """

    def __init__(self, path: Path, first_s: float) -> None:
        """`first_s` applies only if no deadline is stored yet."""
        self._path = path
        self._stored = 0.0
        self._monotonic_end = time.monotonic() + first_s

    def remaining_s(self) -> float:
        """Return the seconds until the deadline. While the file is unusable, the last known deadline applies."""
        with suppress(OSError, ValueError):
            if not self._path.exists():
                self.store(self._monotonic_end - time.monotonic())
            stored = float(self._path.read_text(encoding="ascii"))
            if stored != self._stored:
                self._stored = stored
                self._monotonic_end = time.monotonic() + stored - time.time()  # noqa: TID251
        return self._monotonic_end - time.monotonic()

    def store(self, remaining_s: float) -> None:
        """Move the deadline to this many seconds from now. Raise OSError if it cannot be stored."""
        temporary = self._path.with_suffix(f".{os.getpid()}")
        with temporary.open("w", encoding="ascii") as file:
            file.write(str(time.time() + remaining_s))  # noqa: TID251
            file.flush()
            os.fsync(file.fileno())  # noqa: TID251 - this file cannot import RingRift
        temporary.replace(self._path)


def get_api_key(environment: Mapping[str, str], provider: str) -> str:
    """The key for this machine, "" if it is not one of this provider."""
    identity, key = IDENTITIES[provider]
    return (environment.get(KEY) or environment.get(key, "")) if environment.get(identity) else ""


def detect_provider(environment: Mapping[str, str]) -> str:
    """The provider of this machine, "" if it was not rented or cannot end itself."""
    return next((name for name in IDENTITIES if get_api_key(environment, name)), "")


def self_destruct(environment: Mapping[str, str]) -> str:
    """Destroy this machine, or stop it if that is refused; returns why neither worked, "" if one did."""
    provider = detect_provider(environment)
    if not provider:
        return "this machine has no API key from its provider"
    machine = environment[IDENTITIES[provider][0]]
    key = get_api_key(environment, provider)
    url = environment.get(URL) or URLS[provider]
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json", "User-Agent": USER_AGENT}
    faults = []
    for method, path, body in CALLS[provider]:
        content = None if body is None else json.dumps(body).encode()
        request = Request(url + path.format(machine), content, headers, method=method)  # noqa: S310 - from the order
        try:
            with urlopen(request, timeout=TIMEOUT_S) as response:  # noqa: S310
                if b'"success":false' not in response.read(RESPONSE_BYTES).replace(b" ", b""):
                    return ""
            faults.append(f"{method}: status {response.status}")
        except HTTPError as error:
            error.close()
            faults.append(f"{method}: status {error.code}")
        except (OSError, HTTPException) as error:
            faults.append(f"{method}: {type(getattr(error, 'reason', error)).__name__}")
    return ", ".join(faults)


def watch(environment: Mapping[str, str]) -> None:
    """Shut down this machine when its deadline has passed. This never returns."""
    deadline = Deadline(Path(environment[DEADLINE_FILE]), float(environment[FIRST_SECONDS]))
    while True:
        if deadline.remaining_s() <= 0:
            result = self_destruct(environment) or "accepted"
            sys.stderr.write(f"the deadline has passed without a renewal; shutting down this machine: {result}\n")
            time.sleep(RETRY_S)
        time.sleep(WATCH_S)


if __name__ == "__main__":
    variables = dict(line.split("=", 1) for line in sys.stdin.read().splitlines() if "=" in line)
    if sys.argv[1:] == ["watch"]:
        watch(variables)
    sys.exit(self_destruct(variables))
