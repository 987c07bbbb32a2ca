"""Replicates one log of opaque byte strings, the bodies, among the voters: PySyncObj without I/O, driven by ticks.

The core (raft/node.py and what it imports) does not interpret bodies or snapshots, opens no socket and reads no clock of its
own; raft/pysyncobj_patch.py installs the clock and the source of randomness. In names, a `dump` is a snapshot of the state, and
a `base` is a dump with the log position that it covers. The raft process (process/runner.py, process/voter_connections.py, process/secure_channel.py) runs the
core; raft_consensus.py applies its results in the control process. engine_switch.py
switches a node between kinds of consensus.

Open first: raft/node.py, raft/effects.py, raft_consensus.py.
"""

import _socket
import socket
import sys
from types import ModuleType

# PySyncObj's win_inet_pton, which nothing here uses, replaces `socket.inet_ntop` on import by a function for Windows:
# everything that shows an IPv6 address would break.
sys.modules.setdefault("pysyncobj.win_inet_pton", ModuleType("pysyncobj.win_inet_pton"))
socket.inet_ntop = _socket.inet_ntop
