"""The keys with which a node rents machines, from the environment."""

from collections.abc import Mapping

from p2p.auth.token_credentials import SecretToken
from ringrift_core.config.environment import read_secret

API_KEY_VARIABLES = {"vast": "VAST_API_KEY", "runpod": "RUNPOD_API_KEY"}  # variables, by provider


def read_api_keys(environment: Mapping[str, str]) -> dict[str, SecretToken]:
    """Return the API keys that are set, by provider. Raise ConfigError for a malformed one."""
    secrets = ((name, variable, read_secret(variable, environment)) for name, variable in API_KEY_VARIABLES.items())
    advice = "copy the whole key from the provider's console"
    return {name: SecretToken(text, variable, advice) for name, variable, text in secrets if text is not None}
