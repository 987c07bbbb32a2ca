"""Describes the route table in OpenAPI 3.1. This takes some tens of milliseconds, so call it in a thread."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
from pydantic import BaseModel, ValidationError
from pydantic.json_schema import JsonSchemaMode, models_json_schema

from p2p.api.route_spec import QueryParam, Route
from p2p.api.routes import ROUTES
from p2p.api.schemas.responses import OpenApiResponse
from p2p.auth.principals import EVERYBODY

TITLE = "RingRift node"
SCHEMAS = "#/components/schemas/{model}"
ERROR_SCHEMA: dict[str, object] = {
    "type": "object",
    "required": ["error"],
    "properties": {
        "error": {
            "type": "object",
            "required": ["code", "message", "details"],
            "properties": {
                "code": {"type": "string"},
                "message": {"type": "string"},
                "details": {"type": ["array", "object"]},
            },
        }
    },
}


def openapi_json(routes: Sequence[Route] = ROUTES, title: str = TITLE, url: str | None = None) -> str:
    """Return the OpenAPI description as JSON."""
    return msgspec.json.encode(build_openapi(routes, title, url), order="sorted").decode()


def build_openapi(routes: Sequence[Route] = ROUTES, title: str = TITLE, url: str | None = None) -> dict[str, object]:
    """Return the OpenAPI description. Without a `url`, the routes are relative to where the description is served."""
    models = _collect_schema_models(routes)
    inputs: list[tuple[type[BaseModel], JsonSchemaMode]] = [(model, "validation") for model in models]
    _, schemas = models_json_schema(inputs, ref_template=SCHEMAS)

    paths: dict[str, dict[str, object]] = {}
    for route in routes:
        paths.setdefault(route.pattern, {})[route.method.lower()] = _describe_operation(route)

    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": "1"},
        "servers": [{"url": "." if url is None else url.removesuffix("/")}],
        "paths": paths,
        "components": {
            "schemas": {**schemas.get("$defs", {}), "Error": ERROR_SCHEMA},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _collect_schema_models(routes: Sequence[Route]) -> list[type[BaseModel]]:
    models = []
    for route in routes:
        models += [route.body, route.response]
        models += [model for _, model in route.others]
    return list(dict.fromkeys(model for model in models if model is not None and model is not OpenApiResponse))


def _describe_operation(route: Route) -> dict[str, object]:
    operation: dict[str, Any] = {
        "summary": route.summary,
        "operationId": _operation_id(route),
        "parameters": [*_path_parameters(route), *map(_describe_query_param, route.queries)],
        "responses": {
            **_describe_responses(route),
            "default": {
                "description": "an error",
                "content": {"application/json": {"schema": {"$ref": SCHEMAS.format(model="Error")}}},
            },
        },
        "security": [] if route.principals == EVERYBODY else [{"token": []}],
        "x-principals": sorted(route.principals),
    }
    if route.body is not None:
        content = _describe_media_type(route.body)
        operation["requestBody"] = {"content": content, "required": _is_body_required(route.body)}
    elif route.binary:
        operation["requestBody"] = {"content": {"application/octet-stream": {}}, "required": True}
    return operation


def _operation_id(route: Route) -> str:
    """Return a unique id for a route, even if another path differs only by a trailing slash."""
    name = re.sub("[^a-z0-9]+", "_", f"{route.method} {route.pattern}".lower()).strip("_")
    return f"{name}_slash" if route.pattern != "/" and route.pattern.endswith("/") else name


def _is_body_required(body: type[BaseModel]) -> bool:
    """Return whether a request must have a body. Handlers read a missing body as `{}`, which may be valid."""
    try:
        body.model_validate({})
    except ValidationError:
        return True
    return False


def _describe_responses(route: Route) -> dict[str, object]:
    """Return the responses by status. Responses with the same status are combined with `anyOf`."""
    contents_by_status: dict[int, list[dict[str, Any]]] = {route.status: [_describe_media_type(route.response)]}
    for status, model in route.others:
        contents_by_status.setdefault(status, []).append(_describe_media_type(model))
    return {
        str(status): {"description": "success", "content": _combine_as_any_of(contents)}
        for status, contents in contents_by_status.items()
    }


def _combine_as_any_of(contents: list[dict[str, Any]]) -> dict[str, Any]:
    if len(contents) == 1:
        return contents[0]
    return {"application/json": {"schema": {"anyOf": [content["application/json"]["schema"] for content in contents]}}}


def _describe_media_type(model: type[BaseModel] | None) -> dict[str, Any]:
    if model is None:
        return {"text/plain": {"schema": {"type": "string"}}}
    if model is OpenApiResponse:
        return {"application/json": {"schema": {"type": "object"}}}
    return {"application/json": {"schema": {"$ref": SCHEMAS.format(model=model.__name__)}}}


def _path_parameters(route: Route) -> Iterator[dict[str, object]]:
    for name in re.findall(r"\{(\w+)\}", route.pattern):
        yield {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}


def _describe_query_param(query: QueryParam) -> dict[str, object]:
    kind = "integer" if query.number else "string"
    return {"name": query.name, "in": "query", "description": query.meaning, "schema": {"type": kind}}
