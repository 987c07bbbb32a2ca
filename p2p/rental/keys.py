"""The keys with which a node rents machines, from the environment."""

from collections.abc import Mapping

from config.environment import read_secret
from p2p.net.credentials import SecretToken

KEYS = {"vast": "VAST_API_KEY", "runpod": "RUNPOD_API_KEY"}  # variables, by provider


def keys_of(environment: Mapping[str, str]) -> dict[str, SecretToken]:
    """The keys for providers that are set; ConfigError if one cannot be a key."""
    found = ((name, variable, read_secret(variable, environment)) for name, variable in KEYS.items())
    return {name: SecretToken(text, variable) for name, variable, text in found if text is not None}
