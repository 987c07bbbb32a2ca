"""Shuts down the rented machine on which this runs, with the key that the provider has put into its container.

    env | python3 own_machine.py

The source of this file is sent to the machine with its order. It needs nothing but Python, so it also works where
RingRift could not be installed. A process that exits does not stop a machine, which costs money until its provider is
told.
"""

import json
import sys
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

URLS = {"vast": "https://console.vast.ai", "runpod": "https://api.runpod.io/v2"}
URL = "RENTAL_URL"  # variable with another address of the provider
KEY = "RENTAL_KEY"  # variable with the key, if it no longer has the provider's name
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
    url = urlsplit(environment.get(URL) or URLS[provider])
    faults = []
    for method, path, body in CALLS[provider]:
        connect = HTTPSConnection if url.scheme == "https" else HTTPConnection
        connection = connect(url.netloc, timeout=TIMEOUT_S)
        content = None if body is None else json.dumps(body)
        try:
            headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json", "User-Agent": USER_AGENT}
            connection.request(method, url.path + path.format(machine), content, headers)
            response = connection.getresponse()
            refused = b'"success":false' in response.read(RESPONSE_BYTES).replace(b" ", b"")
            if response.status in (200, 204) and not refused:
                return ""
            faults.append(f"{method}: status {response.status}")
        except (OSError, HTTPException) as error:
            faults.append(f"{method}: {type(error).__name__}")
        finally:
            connection.close()
    return ", ".join(faults)


if __name__ == "__main__":
    sys.exit(self_destruct(dict(line.split("=", 1) for line in sys.stdin.read().splitlines() if "=" in line)))
