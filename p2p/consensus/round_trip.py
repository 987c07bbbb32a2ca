"""Reads the round-trip time of a TCP connection from the kernel, whose figure a busy process does not inflate."""

import asyncio
import socket
import struct
import sys

TCP_INFO_FIELDS = {  # socket option, offset of a 32-bit field in its result, seconds per unit
    "linux": (11, 148, 1e-6),  # TCP_INFO, tcpi_min_rtt
    "darwin": (0x106, 44, 1e-3),  # TCP_CONNECTION_INFO, tcpi_srtt
}
INFO_BYTES = 256
NOT_MEASURED = 0xFFFF_FFFF


def read_round_trip_s(transport: asyncio.BaseTransport) -> float | None:
    """The round-trip time of a connection; None if the system does not report one."""
    connection = transport.get_extra_info("socket")
    if connection is None or sys.platform not in TCP_INFO_FIELDS:
        return None
    option, offset, unit_s = TCP_INFO_FIELDS[sys.platform]
    try:
        (value,) = struct.unpack_from("I", connection.getsockopt(socket.IPPROTO_TCP, option, INFO_BYTES), offset)
    except (OSError, struct.error):
        return None
    return None if value == NOT_MEASURED else int(value) * unit_s
