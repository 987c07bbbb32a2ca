"""Removes secrets and terminal control sequences from text that leaves a node; pure."""

import re
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import quote

from pydantic import BaseModel, SecretStr

MASK = "***"
# Secrets that a node recognizes without knowing them; the first group of each pattern stays
CREDENTIAL_PATTERNS = (
    re.compile(r"(\brrv?1\.)[\w.-]{16,}"),  # join tokens and read-only tokens
    re.compile(r"(\bBearer |\bAuthorization: Basic )[\w.~+/=-]{8,}", re.IGNORECASE),
    re.compile(r"(://)[^\s/@]{1,256}(?=@)"),
    re.compile(
        r"""((?:token|secret|password|(?:api|access|secret|private)[_-]?key)"""
        r"""(?:=|["']: ?|: (?=\S{16}))["']?)[^\s"'&]+""",
        re.IGNORECASE,
    ),
)
COLOUR = re.compile(r"\x1b\[[0-9;]{0,32}m")


def compile_secrets_pattern(secrets: Iterable[str]) -> re.Pattern[str] | None:
    """A pattern that finds the secrets, also as Python's repr and URLs write them; None if there are none."""
    variants = {it for secret in secrets if secret for it in (secret, repr(secret)[1:-1], quote(secret, safe=""))}
    return re.compile("|".join(map(re.escape, sorted(variants, key=len, reverse=True)))) if variants else None


def list_secret_settings(settings: object) -> Iterator[str]:
    """The values of all secret fields in a tree of settings."""
    if isinstance(settings, SecretStr):
        yield settings.get_secret_value()
    elif isinstance(settings, BaseModel | Mapping):
        yield from list_secret_settings(tuple(dict(settings).values()))
    elif isinstance(settings, tuple | list):
        for value in settings:
            yield from list_secret_settings(value)


def make_printable(line: str) -> str:
    """Drop colours, and replace all other control characters by `?`."""
    if line.isprintable():
        return line
    return "".join(char if char.isprintable() else "?" for char in COLOUR.sub("", line))


def redact_lines(lines: Iterable[str], secrets: Iterable[str]) -> tuple[str, ...]:
    """Printable lines in which the given secrets, and whatever looks like a credential, are masked."""
    known = compile_secrets_pattern(secrets)

    def redact(line: str) -> str:
        line = make_printable(line)
        if known is not None:
            line = known.sub(MASK, line)
        for pattern in CREDENTIAL_PATTERNS:
            line = pattern.sub(rf"\1{MASK}", line)
        return line

    return tuple(map(redact, lines))


def redact_text(text: str, secrets: Iterable[str] = ()) -> str:
    """As `redact_lines`, joined into one line. Shorten it only afterwards, since half a secret is not recognized."""
    return " ".join(redact_lines(text.expandtabs(1).splitlines(), secrets))
