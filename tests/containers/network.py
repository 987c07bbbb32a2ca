"""A pod network: a bridge and a DNS server. The calling process must have its own network and mount namespaces."""

import itertools
import socket
import struct
import subprocess
import threading
from pathlib import Path

SUBNET = "198.51.100"
GATEWAY = f"{SUBNET}.1"
NXDOMAIN = 3
TYPE_A = b"\0\1"


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)


class PodNetwork:
    """Attaches namespaces to the bridge. `records` are the DNS names; with `is_dns_down`, queries time out."""

    def __init__(self):
        self.records = {}
        self.is_dns_down = False
        self._numbers = itertools.count(10)
        Path("/run/netns").mkdir(exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run/netns"], check=True)
        ip("link set lo up")
        ip("link add pods address 02:00:00:00:00:01 up type bridge")
        ip(f"address add {GATEWAY}/24 dev pods")
        self._dns = socket.socket(type=socket.SOCK_DGRAM)
        self._dns.bind((GATEWAY, 53))
        threading.Thread(target=self._serve_dns, daemon=True).start()

    def attach(self, address=None):
        """Create a namespace, by default with an unused address; return its name and address."""
        number = next(self._numbers)
        name, address = f"pod{number}", address or f"{SUBNET}.{number}"
        ip(f"netns add {name}")
        ip(f"link add {name} master pods up type veth peer name eth0 netns {name}")
        ip(f"-n {name} link set eth0 address 02:00:{socket.inet_aton(address).hex(':')} up")  # keeps ARP caches valid
        ip(f"-n {name} link set lo up")
        ip(f"-n {name} address add {address}/24 dev eth0")
        return name, address

    def detach(self, name):
        ip(f"link delete {name}")
        ip(f"netns delete {name}")

    def _serve_dns(self):
        while True:
            query, client = self._dns.recvfrom(512)
            if not self.is_dns_down:
                self._dns.sendto(self._build_response(query), client)

    def _build_response(self, query):
        """RFC 1035, section 4.1."""
        labels, offset = [], 12
        while length := query[offset]:
            labels.append(query[offset + 1 : offset + 1 + length].decode())
            offset += 1 + length
        address, record = self.records.get(".".join(labels)), b""
        if address and query[offset + 1 : offset + 3] == TYPE_A:
            record = struct.pack("!HHHIH", 0xC00C, 1, 1, 30, 4) + socket.inet_aton(address)
        header = struct.pack("!5H", 0x8580 | (0 if address else NXDOMAIN), 1, bool(record), 0, 0)
        return query[:2] + header + query[12 : offset + 5] + record
