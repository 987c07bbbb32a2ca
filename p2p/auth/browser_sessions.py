"""Browser sessions: a user exchanges a token for a cookie. Pure: time and random bytes are arguments.

Only the hash of a cookie's value is kept, so that reading the node's memory does not give access to a session. Nothing
is stored on disk: a restart ends all sessions.
"""

import hashlib
from collections import OrderedDict
from dataclasses import dataclass

from p2p.auth.node_key import decode_base64url, encode_base64url
from p2p.auth.token_credentials import AccessGrant

SESSIONS_MAX = 64  # the limit is per principal, so that observers cannot push out the sessions of admins
TTL_S = 12 * 3600.0
NAME_BYTES = 32
COOKIE = "ringrift_session"


@dataclass(frozen=True, slots=True)
class _Session:
    grant: AccessGrant
    end_s: float


class BrowserSessions:
    """The open sessions; `now` is monotonic time in seconds."""

    def __init__(self, sessions_max: int = SESSIONS_MAX, ttl_s: float = TTL_S) -> None:
        self._sessions_max = sessions_max
        self._ttl_s = ttl_s
        self._sessions: OrderedDict[bytes, _Session] = OrderedDict()  # the oldest first

    def create(self, grant: AccessGrant, session_id: bytes, now: float) -> str:
        """Open a session from 32 random bytes, and return the value of its cookie.

        If the principal has too many sessions, its oldest one ends.
        """
        if len(session_id) != NAME_BYTES:
            raise ValueError(f"a session needs {NAME_BYTES} random bytes, not {len(session_id)}")
        principal_sessions = [
            key for key, session in self._sessions.items() if session.grant.principal is grant.principal
        ]
        if len(principal_sessions) >= self._sessions_max:
            del self._sessions[principal_sessions[0]]
        self._sessions[_hash_session_id(session_id)] = _Session(grant, now + self._ttl_s)
        return encode_base64url(session_id)

    def authenticate(self, name: str, now: float) -> AccessGrant | None:
        """Return what the session with the cookie value `name` allows, or None if it has ended or never existed."""
        key = _cookie_to_session_hash(name)
        session = None if key is None else self._sessions.get(key)
        if session is None or key is None:
            return None
        if now >= session.end_s or not session.grant.is_valid():
            del self._sessions[key]
            return None
        return session.grant

    def revoke(self, name: str) -> bool:
        """End a session. Returns False if there is none."""
        key = _cookie_to_session_hash(name)
        return key is not None and self._sessions.pop(key, None) is not None

    def __len__(self) -> int:
        return len(self._sessions)


def cookie_name(port: int) -> str:
    """Return the name of the cookie for the node on a port. Browsers share cookies between the ports of a host."""
    return f"{COOKIE}_{port}"


def _cookie_to_session_hash(name: str) -> bytes | None:
    if len(name) > 2 * NAME_BYTES:
        return None
    try:
        return _hash_session_id(decode_base64url(name))
    except ValueError:
        return None


def _hash_session_id(session_id: bytes) -> bytes:
    return hashlib.sha256(session_id).digest()
