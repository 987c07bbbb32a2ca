"""Replicates one log of opaque byte strings, the payloads, among the voters and from them to all other nodes.

raft/ is PySyncObj without I/O, driven by ticks: it does not interpret payloads or snapshots, opens no socket and reads
no clock of its own (raft/pysyncobj_patch.py installs the clock and the source of randomness). A log starts from its
base snapshot, `base` in names: the state with the log position that it covers. process/ runs raft/ in the raft process;
voter_replica.py applies its results in the control process. nonvoter/ copies the state from a voter. engine_switch.py
switches a node between kinds of consensus.

Open first: raft/node.py, raft/effects.py, voter_replica.py.
"""

import _socket
import socket
import sys
from types import ModuleType

# PySyncObj's win_inet_pton, which nothing here uses, replaces `socket.inet_ntop` on import by a function for Windows:
# everything that shows an IPv6 address would break.
sys.modules.setdefault("pysyncobj.win_inet_pton", ModuleType("pysyncobj.win_inet_pton"))
socket.inet_ntop = _socket.inet_ntop
