"""Turns every exception into an error response: a status and `{"error": {"code", "message", "details"}}`.

The middleware is one of the few places that may catch every `Exception`; tests/tidy/test_structure.py lists them.
"""

import json
import logging
from collections.abc import Awaitable, Callable, Mapping

from aiohttp import web
from pydantic import BaseModel, ValidationError

from managers.state.ports import BusyError
from p2p.transport.client.errors import Details
from p2p.transport.client.errors import RequestError as RequestError  # noqa: PLC0414 - for handlers
from ringrift_core.config.input_coercion import coerce_fields
from ringrift_core.errors import InvariantError, RingriftError, RulesError, StorageError

DETAILS_MAX = 10
NODE_PATHS = ("/cluster/", "/blobs/")  # bodies on these paths come from nodes, and are parsed strictly
CLIENT_GONE = 499  # status in the metrics for requests whose client disconnected before the response
CODES = {
    400: "bad_request", 403: "forbidden", 404: "not_found", 405: "method_not_allowed", 409: "conflict",
    413: "too_large", 500: "internal", 503: "unavailable",
}  # fmt: skip

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

logger = logging.getLogger(__name__)


def error_response(status: int, message: str, details: Details = (), code: str = "") -> web.Response:
    """Return an error response."""
    json_details = dict(details) if isinstance(details, Mapping) else list(details)
    error = {"code": code or CODES.get(status, "error"), "message": message, "details": json_details}
    return web.json_response({"error": error}, status=status)


@web.middleware
async def error_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Turn every exception into an error response. Unexpected ones are logged with their traceback."""
    try:
        return await handler(request)
    except web.HTTPException as error:
        response = error_response(error.status, error.reason)
        if "Allow" in error.headers:
            response.headers["Allow"] = error.headers["Allow"]
        return response
    except RequestError as error:
        return error_response(error.status, str(error), error.details, error.code)
    except BusyError as error:
        return error_response(503, str(error), code="busy")
    except RulesError as error:
        return error_response(400, str(error))
    except (StorageError, TimeoutError) as error:
        return error_response(503, str(error) or "no answer in time")
    except Exception as error:
        if isinstance(error, ConnectionError) and _is_client_disconnected(request):
            return web.Response(status=CLIENT_GONE)  # nobody receives it; it is for the metrics
        logger.exception("%s %s failed", request.method, request.path)
        is_user_facing = isinstance(error, RingriftError) and not isinstance(error, InvariantError)
        return error_response(500, str(error) if is_user_facing else "internal error: see logs/coordination.log")


def _is_client_disconnected(request: web.Request) -> bool:
    return request.transport is None or request.transport.is_closing()


async def parse_request_body[Model: BaseModel](request: web.Request, model: type[Model]) -> Model:
    """Parse a request's body as JSON, whatever its content type. An empty body counts as {}.

    Raises RequestError if the body is invalid.
    """
    return parse_json_body(await request.read(), model, lenient=not request.path.startswith(NODE_PATHS))


def parse_json_body[Model: BaseModel](content: bytes, model: type[Model], *, lenient: bool = False) -> Model:
    """Parse a JSON body that was read already, or raise RequestError.

    With `lenient`, values are first coerced from the forms in which people write them.
    """
    try:
        fields = json.loads(content or b"{}")
        if lenient:
            fields = coerce_fields({} if fields is None else fields, model)
        return model.model_validate(fields)
    except ValidationError as error:
        errors = error.errors(include_url=False, include_input=False)[:DETAILS_MAX]
        details = tuple(f"{'.'.join(map(str, problem['loc'])) or 'body'}: {problem['msg']}" for problem in errors)
        raise RequestError("the request body has invalid fields", 400, details) from None
    except ValueError, RecursionError:
        raise RequestError("the request body is not valid JSON") from None
