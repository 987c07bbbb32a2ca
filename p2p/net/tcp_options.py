"""Sets TCP options that tune a connection, and that a Python or a kernel may lack.

Python has only the constants of the system that it was built on, and conda's is built on a very old one. The numbers
are part of the kernel's ABI, so they work there too.
"""

import errno
import logging
import socket
import sys
from enum import IntEnum
from functools import cache

IS_MACOS = sys.platform == "darwin"

logger = logging.getLogger(__name__)


class TcpOption(IntEnum):
    """Options of netinet/tcp.h."""

    KEEPIDLE = getattr(socket, "TCP_KEEPIDLE", 0x10 if IS_MACOS else 4)  # macOS calls it TCP_KEEPALIVE
    KEEPINTVL = getattr(socket, "TCP_KEEPINTVL", 0x101 if IS_MACOS else 5)
    KEEPCNT = getattr(socket, "TCP_KEEPCNT", 0x102 if IS_MACOS else 6)
    NOTSENT_LOWAT = getattr(socket, "TCP_NOTSENT_LOWAT", 0x201 if IS_MACOS else 25)


def set_tcp_option(connection: socket.socket, option: TcpOption, value: int) -> None:
    """Set an option, or warn once if the kernel lacks it, as sandboxes that emulate Linux may."""
    try:
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
    except OSError as error:
        if error.errno in {errno.ENOPROTOOPT, errno.EOPNOTSUPP}:
            _warn_unsupported_once(option)
        else:  # macOS refuses options after a reset by the peer, which the next read reports
            logger.debug("cannot set TCP_%s: %s", option.name, error)


@cache
def _warn_unsupported_once(option: TcpOption) -> None:
    logger.warning("this system does not support TCP_%s, so slow or idle connections may be dropped", option.name)
