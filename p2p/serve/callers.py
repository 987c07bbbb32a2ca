"""Who may call the server, and how much: the file of tokens, and the limits of each caller."""

import hashlib
import re
from collections import Counter, OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from p2p.auth.credentials import CHARS_MAX, CHARS_MIN, is_well_formed_token
from p2p.auth.private_files import read_private_file
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.refusal_log import RateLimitBucket
from ringrift_core.config.environment import ConfigError, strip_quotes
from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import StorageError

FILE_BYTES_MAX = 1 << 20
LINE = re.compile(r"([A-Za-z0-9][A-Za-z0-9._-]{0,63})\s+(\S+)")
CALLERS_MAX = 10_000  # whose rate is remembered, the latest
BURST_S = 2.0  # a caller may burst this many seconds' worth of requests


class CallerTokens:
    """The names of callers by their tokens. Only digests are kept and compared."""

    def __init__(self, path: Path) -> None:
        """Read a file with a name and a token on each line; ConfigError names the wrong line, but never a token."""
        try:
            text = decode_text(read_private_file(path, FILE_BYTES_MAX), str(path))
        except (StorageError, ValueError) as error:
            raise ConfigError(f"--tokens: {error}") from error
        if not text.strip():  # as while it is being rewritten
            raise ConfigError(f"{path} is empty; add a line with a name and a token, or a # comment to admit nobody")
        self._names: dict[bytes, str] = {}
        for number, line in enumerate(text.split("\n"), 1):
            if not (content := line.partition("#")[0].strip()):
                continue
            found = LINE.fullmatch(content)
            if found is None or not is_well_formed_token(token := strip_quotes(found[2])):
                raise ConfigError(
                    f"{path}:{number}: expected a name, a space and a token of {CHARS_MIN} to {CHARS_MAX} letters, "
                    "digits and -._~+/="
                )
            if self._names.setdefault(_hash_token(token), found[1]) != found[1]:
                raise ConfigError(f"{path}:{number}: another caller has the same token; give each caller its own")

    def find_caller(self, token: str) -> str | None:
        """The caller that a token belongs to; None for an unknown token."""
        return self._names.get(_hash_token(token))


class CallerRateLimiter:
    """Limits the open requests and the rate of each caller."""

    def __init__(self, open_max: int, per_s: float | None) -> None:
        """`per_s` None: any rate."""
        self._open_max = open_max
        self._per_s = per_s
        self._open: Counter[str] = Counter()
        self._buckets: OrderedDict[str, RateLimitBucket] = OrderedDict()  # the latest caller last

    @contextmanager
    def admit_request(self, caller: str, now: float) -> Iterator[None]:
        """Count a request as open during the block; RequestError with status 429 if the caller is over a limit."""
        if self._open[caller] >= self._open_max:
            raise _rate_limit_error(
                f"you have reached the limit of {self._open_max} concurrent requests; wait for them to finish"
            )
        if self._per_s is not None and not self._get_rate_bucket(caller, self._per_s, now).try_acquire(now):
            raise _rate_limit_error(f"rate limit exceeded: you may send {self._per_s:g} requests per second")
        self._open[caller] += 1
        try:
            yield
        finally:
            self._open[caller] -= 1
            if not self._open[caller]:
                del self._open[caller]

    def _get_rate_bucket(self, caller: str, per_s: float, now: float) -> RateLimitBucket:
        burst = max(1.0, BURST_S * per_s)
        bucket = self._buckets.setdefault(caller, RateLimitBucket(burst, per_s, burst, now))
        self._buckets.move_to_end(caller)
        if len(self._buckets) > CALLERS_MAX:
            self._buckets.popitem(last=False)
        return bucket


def _rate_limit_error(message: str) -> RequestError:
    return RequestError(message, 429, code="too_many_requests")


def _hash_token(token: str) -> bytes:
    return hashlib.sha256(token.encode()).digest()
