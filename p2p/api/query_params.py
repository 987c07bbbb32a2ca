"""Parsers of the query parameters that several routes share."""

from aiohttp import web

from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import get_query_param
from ringrift_core.config.input_coercion import match_choice
from ringrift_core.game.config_key import ConfigKey


def parse_game_param(request: web.Request) -> str | None:
    """Return the query parameter `game`, or None if it is absent.

    Raises RulesError if it is not a configuration.
    """
    text = get_query_param(request, "game")
    return None if text is None else str(ConfigKey.parse_typed(text))


def parse_choice_param(request: web.Request, name: str, choices: tuple[str, ...]) -> str | None:
    """Return a query parameter, or None if it is absent.

    Raises RequestError if it is not one of `choices`.
    """
    if (text := get_query_param(request, name)) is None:
        return None
    if (choice := match_choice(text, choices)) is None:
        raise RequestError(f"query parameter {name} is {text[:40]!r}; use one of {', '.join(choices)}")
    return choice
